// Package securitypb has the protobuf messages of tokens, encryption zones and the data transfer
// handshake. The .pb.go files are generated and committed, like those of package hdfspb.
//
// Every field is declared optional, so the callers check for those that HDFS requires.
package securitypb

//go:generate go run -C ../../tools ./protos ../.. internal/security/securitypb
