// Package protocol defines the types that servers and their front ends exchange, and that no
// application needs: DataNode commands and reports, the arguments of NameNode calls, inotify events
// and block health. Package dfs has the types that clients see, and package wire encodes both.
//
// Unless stated otherwise, lengths are in bytes and times are in milliseconds since the Unix epoch.
package protocol
