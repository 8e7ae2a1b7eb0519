package namenode

import (
	"cmp"

	"redoubt/dfs"
	"redoubt/internal/namenode/namespace/op"
)

// Limits on what one request can make the NameNode log, keep in memory or search under a lock.
// Paths, extended attributes and tokens have their own. None is checked on replay.
const (
	// maxEditSize limits an encoded edit, so that no request can delay the others for long. Every
	// request within the limits of its fields fits.
	maxEditSize      = 1 << 20
	maxConcatSources = 1 << 16
	maxExcludedNodes = 1 << 14
	// A reportBadBlocks call names at most maxReportedReplicas, of which the first few are logged.
	maxReportedReplicas = 1 << 14
	maxLoggedReplicas   = 4
)

// checkNameLength returns an error if the name of a user, group or client is too long.
func checkNameLength(what, name string) error {
	if len(name) <= dfs.MaxNameLength {
		return nil
	}
	return dfs.Errorf(dfs.IllegalArgument, "The %s name %.32q... has %d bytes, but the limit is %d.",
		what, name, len(name), dfs.MaxNameLength)
}

// checkListLength returns an error if a list in a request has more than limit elements.
func checkListLength(what string, length, limit int) error {
	if length <= limit {
		return nil
	}
	return dfs.Errorf(dfs.IllegalArgument, "The request has %d %s, but the limit is %d.",
		length, what, limit)
}

// checkPlacementHints returns an error if a writer excludes or favors too many DataNodes.
func checkPlacementHints(exclude []dfs.DataNodeID, favored []string) error {
	return cmp.Or(checkListLength("excluded DataNodes", len(exclude), maxExcludedNodes),
		checkListLength("favored DataNodes", len(favored), dfs.MaxReplication))
}

// checkPipelineLength returns an error if a writer names more DataNodes than a block can have.
func checkPipelineLength(length int) error {
	return checkListLength("DataNodes in its pipeline", length, dfs.MaxReplication)
}

// maxPipelineIDLength is the limit in bytes for a UUID, address or storage ID in a pipeline.
const maxPipelineIDLength = 128

// checkPipeline returns an error if a pipeline, which is logged and kept, is too large.
func checkPipeline(nodes []dfs.DataNodeID, storages []string) error {
	longest := 0
	for _, id := range nodes {
		longest = max(longest, len(id.UUID), len(id.TransferAddr()))
	}
	for _, id := range storages {
		longest = max(longest, len(id))
	}
	return cmp.Or(checkPipelineLength(len(nodes)),
		checkListLength("bytes in an ID or address of its pipeline", longest, maxPipelineIDLength))
}

// checkPrincipalNames returns an error if an edit assigns a user or group name that is too long.
func checkPrincipalNames(o op.Op) (err error) {
	switch o := o.(type) {
	case *op.SetAttr:
		err = cmp.Or(checkNameLength("owner", o.Owner), checkNameLength("group", o.Group))
	case *op.SetACL:
		for _, e := range o.Entries {
			err = cmp.Or(err, checkNameLength("ACL entry's", e.Name))
		}
	}
	return err
}

// checkEditSize returns an error if an edit's record is too large. A Recall is exempt, because it
// holds earlier states of the namespace instead of a client's input.
func checkEditSize(o op.Op, rec []byte) error {
	if len(rec) <= maxEditSize || o.Kind() == op.KindRecall {
		return nil
	}
	return dfs.Errorf(dfs.IllegalArgument,
		"The request needs a %s edit of %d bytes, but the limit is %d. Use shorter names or lists.",
		o.Kind(), len(rec), maxEditSize)
}
