// Package interop tests Redoubt with third-party clients: Hadoop's shell and benchmarks, the Go
// client colinmarc/hdfs, and the Rust client hdfs-native through its Python wheel. It is a separate
// module, so that Redoubt does not inherit their dependencies.
//
// The tests share one harness, and so one package. A file's name begins with its subject:
//
//	app        engines and table formats; their programs are in apps/
//	benchmark  measurements of startup, footprint, failover and security
//	client     client libraries and protocols; their programs are in java/ and goclient/
//	console    the web console, in a browser
//	docs       the commands of the documentation
//	external   clients that can reach only the NameNode's external port
//	fault      the same faults on Hadoop and on Redoubt
//	ha         failover and Raft membership
//	hadoop     Hadoop's constants, default settings and results of random operations
//	harness    the clusters, hosts and disks that the tests start
//	migration  the import of Hadoop's files, and clusters with servers of both kinds
//	package    the released packages and the GitHub Action
//	security   Kerberos, TLS, encryption and access control
//	striped    erasure coding
//	suite      other projects' test suites; their selections are in suites/
//	tool       Hadoop's command-line tools
//
// Hadoop's own tests sleep a lot, so the tests that run them do so in parallel at the end
// (t.Parallel).
package interop
