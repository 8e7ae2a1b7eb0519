// Package permissions enumerates the RPC methods, HTTP routes and data transfer operations of
// running servers, and calls each without the permission that it needs. It calls those of
// ClientProtocol and WebHDFS as an owner, a group member and an unrelated user, and withholds each
// required permission in turn. They need a row in operation_table_test.go, and all others need one
// in registered_test.go.
//
// The package also tests the promises of SECURITY.md that need a whole cluster.
package permissions
