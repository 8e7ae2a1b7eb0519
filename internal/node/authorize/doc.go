// Package authorize decides which RPC connections are allowed. It implements two Hadoop mechanisms,
// with the same settings and error messages. Service level authorization (the ACLs in
// hadoop-policy.xml) controls which users and hosts may use each protocol. hadoop.proxyuser.*
// controls which users may impersonate which others, and from which hosts.
//
// By default every user may use every protocol, and no user may impersonate another.
package authorize
