// Package killtest runs the namenode, datanode and fs programs under load, kills them with SIGKILL,
// and checks that no acknowledged change is lost. Package workload provides the load and the
// checks. Unlike fs crashtest, these tests follow scripts, and also cover name directories,
// JournalNodes and the death of all servers at once. The package contains only tests.
package killtest
