// Package dfs defines the types in the APIs of the client and the storage packages: identifiers,
// paths, blocks, file statuses, storage policies, error kinds and limits. It does no I/O, starts no
// goroutines and imports only the standard library.
//
// Names follow HDFS. Unless stated otherwise, lengths are in bytes and times are in milliseconds
// since the Unix epoch.
package dfs
