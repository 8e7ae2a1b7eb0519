// Package hdfspb has the protobuf messages of HDFS's protocols: Hadoop RPC's headers,
// ClientProtocol and related protocols, ClientDatanodeProtocol, and the data transfer protocol.
// The .pb.go files are generated from the .proto files and committed, so a build needs no protoc.
//
// The messages are proto2, because HDFS requires fields on the wire even when they are
// zero: Go fields are pointers and encoders must set every required one. MarshalVT and
// UnmarshalVT are the fast encoder and decoder. Both report a missing required field.
//
// The messages are registered in the protobuf package redoubt.hdfs, not hadoop.hdfs, so that a
// program can also link another HDFS client's generated code without a registry conflict.
package hdfspb

//go:generate go run -C ../../tools ./protos ../.. internal/wire/hdfspb
