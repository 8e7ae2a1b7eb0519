// Package inflate tests that no single request can make a server allocate much memory. It inflates
// every string and list of every request type that the servers have registered, and sends the
// result to a real cluster. It also checks that the largest legitimate requests still pass.
package inflate
