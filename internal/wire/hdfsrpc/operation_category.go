package hdfsrpc

import (
	"slices"
	"strings"
)

// In an HA nameservice, the ClientProtocol method determines which NameNode may serve a call. HDFS
// calls this the operation category.

// IsServedInAnyHAState reports whether every NameNode serves a method (HDFS's category UNCHECKED).
// Such methods concern only the NameNode that receives them.
func IsServedInAnyHAState(method string) bool { return uncheckedMethods[method] }

var uncheckedMethods = map[string]bool{
	"getDatanodeReport":        true,
	"getDatanodeStorageReport": true,
	"getSlowDatanodeReport":    true,
	"setSafeMode":              true,
	"saveNamespace":            true,
	"restoreFailedStorage":     true,
	"refreshNodes":             true,
	"finalizeUpgrade":          true,
	"upgradeStatus":            true,
	"metaSave":                 true,
	"setBalancerBandwidth":     true,
	"getHAServiceState":        true,
}

// IsReadOnlyMethod reports whether a method is read-only, judging by HDFS's naming convention.
func IsReadOnlyMethod(method string) bool {
	return slices.ContainsFunc([]string{"get", "is", "list", "check"}, func(verb string) bool {
		return strings.HasPrefix(method, verb)
	})
}

// IsObserverRead reports whether an observer NameNode may serve an RPC method. That is true of all
// reads, except those that depend on state kept only by the active NameNode.
func IsObserverRead(method string) bool {
	return IsReadOnlyMethod(method) && !uncheckedMethods[method] && !activeOnlyMethods[method]
}

var activeOnlyMethods = map[string]bool{
	"getQuotaUsage":             true,
	"getAdditionalDatanode":     true,
	"getDelegationToken":        true,
	"getDataEncryptionKey":      true,
	"getEditsFromTxid":          true,
	"getFsStats":                true,
	"getFsReplicatedBlockStats": true,
	"getFsECBlockGroupStats":    true,
}
