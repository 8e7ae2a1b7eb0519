package namenode

import (
	"cmp"

	"redoubt/dfs"
	"redoubt/internal/fairqueue"
	"redoubt/internal/namenode/namespace/op"
)

// Package msgsize bounds a request as a whole. These limits are for what a request leaves behind,
// and for what a response repeats. Paths, extended attributes and tokens have their own limits. No
// limit is checked on replay.
const (
	// maxEditSize limits an encoded edit, so that no request can delay the others for long.
	maxEditSize = 1 << 20
	// maxLoggedReplicas is the number of replicas that are logged for a reportBadBlocks call.
	maxLoggedReplicas = 4
	// maxRepeatedBytes limits the copies of a path in one response.
	maxRepeatedBytes = 32 << 20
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

// checkRepeatedPath returns an error if a response would be too large with count copies of path.
func checkRepeatedPath(path string, count int) error {
	if int64(len(path))*int64(count) <= maxRepeatedBytes {
		return nil
	}
	return dfs.Errorf(dfs.IllegalArgument,
		"The response would repeat a path of %d bytes %d times, but the limit is %d bytes. Use a shorter path.",
		len(path), count, maxRepeatedBytes)
}

// maxLongPathCallsPerUser limits a user's calls in progress on paths that only renames can build.
// Such a path may take megabytes, and milliseconds under the namespace lock, even if an inode ID
// names it.
const maxLongPathCallsPerUser = 8

// admitLongPath counts the request against maxLongPathCallsPerUser until it ends. It fails rather
// than waits, because the caller holds the namespace lock.
func (r *request) admitLongPath() error {
	if r.longPath != nil {
		return nil
	}

	slot := &fairqueue.Request{User: r.n.longReads.longPaths.Join(r.who.User)}
	defer slot.User.Leave()
	if !slot.TryAcquire() {
		return dfs.Errorf(dfs.Retriable,
			"User %s already has %d calls in progress on paths of over %d levels or %d characters. "+
				"Try again later.",
			r.who.User, maxLongPathCallsPerUser, dfs.MaxPathDepth, dfs.MaxPathLength)
	}
	r.longPath = slot
	return nil
}

// admitPathOfInodeLocked calls admitLongPath if an inode's path may be that long.
func (r *request) admitPathOfInodeLocked(id dfs.InodeID) error {
	if r.n.ns.MayExceedPathLimits(id) {
		return r.admitLongPath()
	}
	return nil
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
