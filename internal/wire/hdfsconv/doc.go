// Package hdfsconv converts between HDFS's protobuf messages and the types of package dfs, like
// PBHelper in HDFS. All packages that speak HDFS's protocols use it, so that a field means the same
// in each.
//
// Functions ending in FromProto convert a message to a dfs type, and those ending in ToProto
// convert the other way. Messages may share memory with the arguments. They have every field that
// HDFS requires, even if it is zero.
package hdfsconv
