package namenode

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"strings"
	"time"

	"redoubt/dfs"
	"redoubt/internal/namenode/blockmanager"
	"redoubt/internal/namenode/namespace"
	"redoubt/internal/namenode/namespace/op"
	"redoubt/internal/namenode/permission"
	"redoubt/internal/namenode/zones"
	"redoubt/internal/protocol"
	"redoubt/internal/protocol/blockrecovery"
)

// FileInfo returns the status of path, or nil if it does not exist. As in HDFS, a path below a file
// yields nil for the superuser and a "not a directory" error for other users.
func (n *NameNode) FileInfo(c *protocol.Caller, path string, followLink bool) (*dfs.FileStatus, error) {
	r, err := n.beginRequest(c)
	if err != nil {
		return nil, err
	}
	defer n.endRequest(r)

	status := new(dfs.FileStatus)
	n.nsMu.RLock()
	found, err := r.fileStatusLocked(path, status)
	n.nsMu.RUnlock()
	r.addAuditEntry(err, "getfileinfo", path, "", nil)
	if err != nil || !found {
		return nil, err
	}
	return status, nil
}

// fileStatusLocked stores the status of path in status and reports whether the path exists.
func (r *request) fileStatusLocked(path string, status *dfs.FileStatus) (found bool, err error) {
	if err := r.resolveAndCheckAccessLocked(path, permission.RequiredAccess{}); err != nil {
		if (dfs.Is(err, dfs.Permission) && r.who.IsSuperuser) || dfs.Is(err, dfs.NotFound) {
			return false, nil
		}
		return false, err
	}

	ino := r.walk.Last()
	if ino == nil {
		if isReservedRoot(r.walk.Names) {
			*status = reservedDirStatus()
			return true, nil
		}
		return false, nil
	}

	*status = r.n.ns.Status(ino)
	zones.FindZone(r.n.ns, r.walk.Inodes).AddEncryptionInfoToStatus(r.n.ns, status, isReservedRawPath(path))
	status.ID = status.ID.WithoutSnapshot()
	if ino.UnderConstruction {
		cut, _ := r.n.leases.recoveries.FileRecoveryStatus(ino.ID)
		status.Length += cut
	}
	return true, nil
}

// LocatedFileInfo is FileInfo with the file's block locations. If open is set, the caller is going
// to read the file, and the call has the checks, block tokens and effects of BlockLocations.
func (n *NameNode) LocatedFileInfo(c *protocol.Caller, path string, open bool) (*dfs.ListEntry, error) {
	r, err := n.beginRequest(c)
	if err != nil {
		return nil, err
	}
	defer n.endRequest(r)

	n.nsMu.RLock()
	entry, file, err := r.locatedFileStatusLocked(path, open)
	n.nsMu.RUnlock()

	auditCmd := "getfileinfo"
	if open {
		auditCmd = "open"
	}
	r.addAuditEntry(err, auditCmd, path, "", nil)
	if err != nil {
		return nil, err
	}

	if open && entry != nil && entry.Blocks != nil {
		n.updateAccessTime(r, file)
		r.attachReadTokens(entry.Blocks)
	}
	return entry, nil
}

// locatedFileStatusLocked returns a path's status, or nil if it does not exist. For a file, it also
// returns the inode.
func (r *request) locatedFileStatusLocked(
	path string, open bool,
) (entry *dfs.ListEntry, file namespace.Inode, err error) {
	entry = new(dfs.ListEntry)
	if found, err := r.fileStatusLocked(path, &entry.FileStatus); err != nil || !found {
		return nil, file, err
	}

	ino := r.walk.Last()
	switch {
	case ino == nil || !ino.IsFile():
		return entry, file, nil
	case open:
		entry.Blocks, file, err = r.blockLocationsLocked(path, 0, dfs.MaxFileLength)
		return entry, file, err
	}

	entry.Blocks = r.locateBlocksLocked(new(locationArena), ino, 0, dfs.MaxFileLength)
	entry.Blocks.Encryption = entry.Encryption
	return entry, *ino, r.checkObserverKnowsBlockLocations(path, entry.Blocks)
}

// BlockLocations returns the locations of the blocks that overlap the byte range. It updates the
// file's access time if that is older than the configured precision.
func (n *NameNode) BlockLocations(
	c *protocol.Caller, path string, offset, length int64,
) (*dfs.LocatedBlocks, error) {
	if offset < 0 || length < 0 {
		return nil, &dfs.Error{
			Kind: dfs.IllegalArgument,
			Path: path,
			Msg:  "Negative offset or length is not supported. File: " + path,
		}
	}
	r, err := n.beginRequest(c)
	if err != nil {
		return nil, err
	}
	defer n.endRequest(r)

	n.nsMu.RLock()
	located, ino, err := r.blockLocationsLocked(path, offset, length)
	n.nsMu.RUnlock()
	r.addAuditEntry(err, "open", path, "", nil)
	if err != nil {
		return nil, err
	}

	n.updateAccessTime(r, ino)
	r.attachReadTokens(located)
	return located, nil
}

func (r *request) blockLocationsLocked(
	path string, offset, length int64,
) (*dfs.LocatedBlocks, namespace.Inode, error) {
	access := permission.RequiredAccess{Target: dfs.Read, FileOnly: true}
	if err := r.resolveAndCheckAccessLocked(path, access); err != nil {
		return nil, namespace.Inode{}, err
	}
	file, err := requireFileInode(&r.walk, path)
	if err != nil {
		return nil, namespace.Inode{}, err
	}

	if r.who.IsSuperuser && r.n.isUnreadableBySuperuserLocked(file) {
		return nil, namespace.Inode{}, &dfs.Error{
			Kind: dfs.Permission,
			Path: path,
			Msg: "Access is denied for " + r.who.User +
				" since the superuser is not allowed to perform this operation.",
		}
	}

	located := r.locateBlocksLocked(new(locationArena), file, offset, length)
	if file.HasXAttrs && !isReservedRawPath(path) {
		located.Encryption = zones.FindZone(r.n.ns, r.walk.Inodes).FileEncryptionInfo(r.n.ns, file.ID)
	}
	if located.Encryption != nil && length != colinmarcWholeFile {
		if err := r.rejectClientWithoutZones(path); err != nil {
			return nil, namespace.Inode{}, err
		}
	}

	if err := r.checkObserverKnowsBlockLocations(path, located); err != nil {
		return nil, namespace.Inode{}, err
	}
	if r.n.IsServingAsObserver() && r.needsAccessTimeUpdate(file) {
		return nil, namespace.Inode{}, &dfs.Error{
			Kind: dfs.ActiveOnly,
			Path: path,
			Msg:  "An observer can't update the access time of " + path,
		}
	}
	return located, *file, r.checkBlockLocationsKnown(path, located)
}

// listsAllDataNodes reports whether addrs is not empty, and b has a location at each of them.
func listsAllDataNodes(b *dfs.LocatedBlock, addrs []string) bool {
	for _, addr := range addrs {
		if !slices.ContainsFunc(b.Locs, func(l dfs.ReplicaLoc) bool { return l.Node.TransferAddr() == addr }) {
			return false
		}
	}
	return len(addrs) > 0
}

// reportGracePeriod is how long after startup or failover the NameNode still expects reports for
// blocks under construction.
const reportGracePeriod = 30 * time.Second

// checkBlockLocationsKnown returns a SafeMode error if the DataNodes with a file's blocks might not
// have reported yet. A complete block group needs as many locations as it has data units.
//
// If a replicated block under construction has no replica, a client takes it for empty. That is
// therefore an error as long as a member of its pipeline may have flushed bytes, unless the client
// is told where that member is. It then waits for the member, which may only be late.
func (r *request) checkBlockLocationsKnown(path string, located *dfs.LocatedBlocks) error {
	n := r.n
	startup := n.safeMode.IsStartupSafeMode()
	unlocated := false
	if located.ECPolicy == nil && located.Last != nil && !located.LastComplete {
		last, _ := n.ns.Block(located.Last.ID)
		evidence := n.leases.collectEvidenceLocked(last)
		awaitsReports := startup || r.now.Sub(n.active.activeSince()) < reportGracePeriod
		readerWouldWait := listsAllDataNodes(located.Last, evidence.Awaited) && !evidence.MayDenyReplica
		unlocated = evidence.IsUnlocated() && (awaitsReports || !readerWouldWait)
		if unlocated && !awaitsReports {
			return &dfs.Error{
				Kind: dfs.Other,
				Path: path,
				Msg: "Cannot obtain block length for " + last.Block.String() + " of " + path +
					": no DataNode of its pipeline has reported a replica. " +
					"Waiting for " + describeAwaitedMembers(evidence) + ".",
			}
		}
	}

	for i := range located.Blocks {
		b := &located.Blocks[i]
		unlocated = unlocated || (startup && !hasReadableLocations(b, located.ECPolicy) && !b.Corrupt)
	}

	if !unlocated {
		return nil
	}
	return n.safeMode.NewAwaitingReportsError(path,
		"Zero blocklocations for "+path+". Name node is in safe mode.\n"+
			"Its DataNodes have not reported yet. Safe mode ends automatically once they have.")
}

// isUnreadableBySuperuserLocked reports whether f has the extended attribute that denies the
// superuser access to its contents.
func (n *NameNode) isUnreadableBySuperuserLocked(f *namespace.Inode) bool {
	if !f.HasXAttrs {
		return false
	}
	return slices.ContainsFunc(n.ns.XAttrs(f.ID), func(xattr dfs.XAttr) bool {
		return xattr.FullName() == protocol.UnreadableBySuperuser
	})
}

// updateAccessTime writes an edit with f's new access time, without waiting for the commit. It does
// nothing if the stored time is within the configured precision.
func (n *NameNode) updateAccessTime(r *request, f namespace.Inode) {
	if !r.needsAccessTimeUpdate(&f) || n.safeMode.IsOn() || n.failed.Load() != nil ||
		n.active.checkAcceptsMutations() != nil || n.isLogSpaceExhausted() {
		return
	}

	edit := &op.SetAttr{
		Head:       op.Head{Time: r.startTimeMillis()},
		Target:     f.ID,
		Mask:       op.AttrAccessTime,
		AccessTime: r.startTimeMillis(),
	}
	if err := n.journal.Post(op.Encode(nil, edit)); err != nil {
		n.log.Debug("cannot log an access time", "file", f.ID, "err", err)
	}
}

// needsAccessTimeUpdate reports whether f's access time is older than the configured precision.
func (r *request) needsAccessTimeUpdate(f *namespace.Inode) bool {
	precision := r.n.cfg.Files.AccessTimePrecision
	return precision >= 0 && !f.ID.InSnapshot() && r.startTimeMillis() > f.AccessTime+precision.Milliseconds()
}

// locationArena is the memory of located blocks. A listing reuses it, which saves six allocations
// per file. Growing a slice leaves earlier results in its old array, where they stay valid.
type locationArena struct {
	files  []dfs.LocatedBlocks
	blocks []dfs.LocatedBlock
	locs   []dfs.ReplicaLoc
}

// reset invalidates all located blocks in the arena.
func (a *locationArena) reset() { *a = locationArena{a.files[:0], a.blocks[:0], a.locs[:0]} }

// locateBlocksLocked returns the located blocks of a file that overlap a byte range. For an open
// file, FileLength excludes the block under construction, which is returned in Last.
func (r *request) locateBlocksLocked(
	arena *locationArena, file *namespace.Inode, offset, length int64,
) *dfs.LocatedBlocks {
	ns := r.n.ns
	arena.files = append(arena.files, dfs.LocatedBlocks{
		UnderConstruction: file.UnderConstruction,
		FileLength:        file.Length,
		ECPolicy:          file.EC,
	})
	located := &arena.files[len(arena.files)-1]
	last, hasBlocks := ns.LastBlock(file.ID)
	if !hasBlocks {
		return located // as in HDFS, an empty file's last block is not "complete"
	}

	// A block under truncate recovery already has its new length. Report the block as complete, so
	// that readers do not ask the DataNodes for its old, longer length.
	located.LastComplete = last.State == protocol.BlockCompleted || last.State == protocol.BlockUnderRecovery ||
		file.ID.InSnapshot()
	lastLength := last.Length
	if newer := r.n.listOnlyNewerReplicasLocked(last); len(newer) > 0 && !located.LastComplete {
		// No DataNode would tell the length of a newer version. It exceeds the logged one, unless the
		// block was truncated, which the reader must then notice.
		lastLength, located.LastComplete = max(last.Length, newer[0].Length), true
	} else if !located.LastComplete {
		lastLength, located.LastComplete = r.n.proveLengthWithoutWitnessLocked(last)
	} else if last.State == protocol.BlockUnderConstruction { // in a snapshot
		lastLength, _ = r.n.proveLengthWithoutWitnessLocked(last)
		lastLength = min(lastLength, last.Length)
	}
	located.FileLength -= last.Length
	if located.LastComplete {
		located.FileLength += lastLength
	}

	length = max(length, 1) // even for an empty byte range, HDFS returns the block at the offset
	if length > dfs.MaxFileLength-offset {
		length = dfs.MaxFileLength - offset
	}
	var buf [4]op.BlockInfo
	first := len(arena.blocks)
	for _, b := range ns.Blocks(buf[:0], file.ID, offset, length) {
		// A block under construction may have no length in the edit log yet. HDFS still lists it,
		// unless the range starts at the end of a non-empty file.
		isEmptyOpenBlock := b.ID == last.ID && !located.LastComplete && b.Length == 0
		if isEmptyOpenBlock && b.Offset > 0 && offset >= b.Offset {
			continue
		}
		hasShrunk := b.ID == last.ID && lastLength < b.Length
		if hasShrunk && max(offset-b.Offset, 0) >= lastLength {
			continue // a crash has destroyed this range
		}

		arena.blocks = append(arena.blocks, r.locateBlockLocked(arena, b))
		located.Blocks = slices.Clip(arena.blocks[first:])
		if b == last {
			located.Last = &located.Blocks[len(located.Blocks)-1]
		}
	}

	if located.Last == nil {
		lastBlock := r.locateBlockLocked(arena, last)
		located.Last = &lastBlock
		overlapsRange := offset < last.Offset+lastLength && offset+length > last.Offset
		if overlapsRange && lastLength > last.Length {
			arena.blocks = append(arena.blocks, lastBlock) // the range lies beyond the logged length
			located.Blocks = slices.Clip(arena.blocks[first:])
			located.Last = &located.Blocks[len(located.Blocks)-1]
		}
	}
	if lastLength != last.Length {
		located.Last.Length = lastLength
	}

	switch {
	case located.LastComplete || last.State != protocol.BlockUnderConstruction:
	case last.EC != nil:
		omitSuspectLocations(located.Last)
	default:
		r.n.chooseMembersToAskLocked(located.Last, last)
	}
	return located
}

// chooseMembersToAskLocked sets the locations of a replicated block under construction to those
// that a reader must ask for its length.
//
// A reader takes the block for empty if every location denies having a replica, and otherwise fails
// unless one tells the length. So it must also ask the members that are dead or have not
// registered, which may have flushed bytes. But if others can prove that the block is empty, it
// asks only those. A block that was never written would otherwise hide the whole file.
func (n *NameNode) chooseMembersToAskLocked(located *dfs.LocatedBlock, last op.BlockInfo) {
	open, _ := n.ns.LookupOpenFile(last.File)
	for _, member := range n.blocks.LocatePipeline(open.Pipeline) {
		isMember := func(l dfs.ReplicaLoc) bool { return l.Node.UUID == member.Node.UUID }
		if member.Node.UUID != "" && !slices.ContainsFunc(located.Locs, isMember) {
			located.Locs = append(located.Locs, member)
		}
	}
	for _, newer := range n.blocks.ListNewerReplicas(last.Block) {
		located.Locs = slices.DeleteFunc(located.Locs, func(l dfs.ReplicaLoc) bool {
			return l.Node.UUID == newer.Node.UUID && newer.GenStamp != last.GenStamp
		})
	}

	if evidence := n.leases.collectEvidenceLocked(last); evidence.SeemsUnwritten() {
		located.Locs = slices.DeleteFunc(located.Locs, func(l dfs.ReplicaLoc) bool {
			return !slices.Contains(evidence.EmptyWitnesses, l.Node.UUID)
		})
	}
}

// omitSuspectLocations removes the DataNodes that may not answer from a block group under
// construction. The group has no acknowledged bytes, but Hadoop's client asks for its length too.
func omitSuspectLocations(group *dfs.LocatedBlock) {
	for i, loc := range slices.Backward(group.Locs) {
		if loc.Suspect {
			group.Locs = slices.Delete(group.Locs, i, i+1)
			group.Indices = slices.Delete(group.Indices, i, i+1)
		}
	}
}

// proveLengthWithoutWitnessLocked returns the length of an open file's last block, if all members
// of its pipeline have reported and none is a witness. Only a witness tells readers a block's
// length, so the NameNode must do it then. If there is no proof either way, readers get an error.
//
// Without a proof, it returns the logged length, or 0 if no member has reported a replica. Readers
// then ask the members, whose reports may be on the way.
func (n *NameNode) proveLengthWithoutWitnessLocked(last op.BlockInfo) (length int64, ok bool) {
	if _, ok := n.ns.LookupOpenFile(last.File); !ok || last.EC != nil {
		return last.Length, false
	}
	evidence := n.leases.collectEvidenceLocked(last)
	decision := blockrecovery.Decide(evidence.Evidence)
	if evidence.HasWitness() || decision.Verdict != blockrecovery.Recover || decision.Unproven {
		return last.Length, false
	}
	return decision.Length, len(evidence.Replicas) > 0
}

// locateBlockLocked returns b with its replica locations, nearest to the caller first.
func (r *request) locateBlockLocked(arena *locationArena, b op.BlockInfo) dfs.LocatedBlock {
	located := dfs.LocatedBlock{Block: b.Block, PoolID: r.n.cluster.PoolID, Offset: b.Offset}
	if b.EC != nil {
		r.n.blocks.LocateBlockGroup(&located, b.EC, r.c.Addr)
		return located
	}

	if b.State == protocol.BlockUnderRecovery {
		// During a copy-on-truncate, readers use the source block.
		if source, ok := r.n.ns.TruncateSourceBlock(b.File); ok && r.n.ns.IsBlockFinal(source) {
			b.ID = source.ID
			b.GenStamp = source.GenStamp
			b.State = source.State
			located.Block = b.Block
		}
	}

	if b.State == protocol.BlockCompleted || b.State == protocol.BlockCommitted {
		first := len(arena.locs)
		arena.locs, located.Corrupt = r.n.blocks.LocateReplicas(arena.locs, b.ID, r.c.Addr)
		located.Locs = slices.Clip(arena.locs[first:])
		if located.Corrupt || len(located.Locs) == 0 {
			offerNewerReplicas(&located, r.n.blocks.ListNewerReplicas(b.Block))
		}
		return located
	}

	if newer := r.n.listOnlyNewerReplicasLocked(b); len(newer) > 0 {
		offerNewerReplicas(&located, newer)
		return located
	}

	located.Locs = r.n.blocks.LocateOpenBlock(b.ID)
	if len(located.Locs) == 0 { // the block manager may still see a reopened block as complete
		located.Locs, _ = r.n.blocks.LocateReplicas(nil, b.ID, r.c.Addr)
	}
	return located
}

// listOnlyNewerReplicasLocked returns the newer versions of an incomplete block, if no member of its
// pipeline has the version in the edit log.
func (n *NameNode) listOnlyNewerReplicasLocked(b op.BlockInfo) []protocol.NewerReplica {
	if b.State == protocol.BlockCompleted || b.EC != nil {
		return nil
	}

	newer := n.blocks.ListNewerReplicas(b.Block)
	if len(newer) == 0 || newer[0].GenStamp == b.GenStamp || len(n.leases.collectEvidenceLocked(b).Replicas) > 0 {
		return nil
	}
	return newer
}

// offerNewerReplicas makes the newer versions of a block that has no healthy replica available to
// readers that decline checksums.
func offerNewerReplicas(located *dfs.LocatedBlock, newer []protocol.NewerReplica) {
	if len(newer) == 0 {
		return
	}
	// Without a new generation stamp, no byte has changed. Anyone may read such a corrupt replica.
	if located.Corrupt && newer[0].GenStamp == located.GenStamp {
		return
	}

	located.GenStamp |= protocol.NewerVersionFlag
	located.Corrupt = true
	located.Locs = nil
	for _, replica := range newer {
		located.Locs = append(located.Locs, replica.ReplicaLoc)
	}
}

// ContentSummary returns the usage totals of a subtree. It releases the lock periodically, so that
// a large subtree does not block other calls.
func (n *NameNode) ContentSummary(
	ctx context.Context, c *protocol.Caller, path string,
) (*dfs.ContentSummary, error) {
	r, err := n.beginRequest(c)
	if err != nil {
		return nil, err
	}
	defer n.endRequest(r)
	summary, err := n.computeContentSummary(ctx, r, path)
	r.addAuditEntry(err, "contentSummary", path, "", nil)
	return summary, err
}

func (n *NameNode) computeContentSummary(
	ctx context.Context, r *request, path string,
) (*dfs.ContentSummary, error) {
	read := n.beginLongRead(ctx, r.c.User)
	defer read.end()
	n.nsMu.RLock()
	defer n.nsMu.RUnlock()

	if err := r.resolveAndCheckAccessLocked(path, permission.RequiredAccess{}); err != nil {
		return nil, err
	}
	ino := r.walk.Last()
	if ino == nil || ino.IsDotSnapshotDir() {
		return nil, fileNotFoundError(path)
	}
	counter, ok := n.ns.StartContentSummary(ino.ID)
	if !ok {
		return nil, fileNotFoundError(path)
	}

	counter.Sum.ECPolicy = ino.EC.String()
	if ino.IsDir() {
		counter.Sum.ECPolicy = string(n.ns.EffectiveECPolicyName(ino.ID))
	}
	if !r.who.IsSuperuser {
		counter.CheckDir = r.who.DirCheck(dfs.Read | dfs.Execute)
	}

	if err := cmp.Or(read.finishWalkLocked(n.ns, counter.CountMoreInodes), counter.Err()); err != nil {
		return nil, err
	}
	return &counter.Sum, nil
}

// IsFileClosed reports whether the file at path is not under construction.
func (n *NameNode) IsFileClosed(c *protocol.Caller, path string) (bool, error) {
	var closed bool
	check := func(_ *request, ino *namespace.Inode) error {
		if !ino.IsFile() {
			return &dfs.Error{Kind: dfs.NotFound, Path: path, Msg: "Path is not a file: " + path}
		}
		closed = !ino.UnderConstruction
		return nil
	}
	err := n.withInodeUnderReadLock(c, "isFileClosed", path, permission.RequiredAccess{}, check)
	return closed, err
}

// CheckAccess returns an error unless the caller has the wanted access to path.
func (n *NameNode) CheckAccess(c *protocol.Caller, path string, want dfs.Access) error {
	accept := func(*request, *namespace.Inode) error { return nil }
	err := n.withInodeUnderReadLock(c, "checkAccess", path, permission.RequiredAccess{Target: want}, accept)
	if dfs.Is(err, dfs.NotFound) {
		return &dfs.Error{Kind: dfs.NotFound, Path: path, Msg: "Path not found: " + path}
	}
	return err
}

// LinkTarget always returns an error, because symbolic links are not supported.
func (n *NameNode) LinkTarget(c *protocol.Caller, path string) (string, error) {
	reject := func(*request, *namespace.Inode) error {
		return &dfs.Error{Kind: dfs.NotLink, Path: path, Msg: "Path " + path + " is not a symbolic link"}
	}
	return "", n.withInodeUnderReadLock(c, "getLinkTarget", path, permission.RequiredAccess{}, reject)
}

// PreferredBlockSize returns a file's block size in bytes.
func (n *NameNode) PreferredBlockSize(c *protocol.Caller, path string) (size int64, err error) {
	read := func(_ *request, ino *namespace.Inode) error {
		if !ino.IsFile() {
			return &dfs.Error{Kind: dfs.NotFound, Path: path, Msg: "Path is not a file: " + path}
		}
		size = ino.BlockSize
		return nil
	}
	err = n.withInodeUnderReadLock(c, "getPreferredBlockSize", path, permission.RequiredAccess{}, read)
	return size, err
}

// StoragePolicy returns the effective storage policy of path, which may be inherited.
func (n *NameNode) StoragePolicy(c *protocol.Caller, path string) (policy dfs.Policy, err error) {
	read := func(_ *request, ino *namespace.Inode) error {
		policy, _ = dfs.PolicyByID(n.ns.EffectiveStoragePolicy(ino.ID))
		return nil
	}
	err = n.withInodeUnderReadLock(c, "getStoragePolicy", path, permission.RequiredAccess{Target: dfs.Read}, read)
	return policy, err
}

// withInodeUnderReadLock resolves path, which must exist, checks the caller's access and calls fn
// with the inode under the namespace read lock. As in HDFS, .snapshot counts as missing.
func (n *NameNode) withInodeUnderReadLock(
	c *protocol.Caller,
	auditCmd, path string,
	access permission.RequiredAccess,
	fn func(r *request, ino *namespace.Inode) error,
) error {
	r, err := n.beginRequest(c)
	if err != nil {
		return err
	}
	defer n.endRequest(r)

	n.nsMu.RLock()
	defer n.nsMu.RUnlock()

	err = r.resolveAndCheckAccessLocked(path, access)
	if err == nil {
		if ino := r.walk.Last(); ino != nil && !r.walk.EndsInDotSnapshot() {
			err = fn(r, ino)
		} else {
			err = fileNotFoundError(path)
		}
	}
	r.addAuditEntry(err, auditCmd, path, "", nil)
	return err
}

// auditWithStatus writes an audit entry with the owner, group and mode of path. It takes these from
// r.resultPerms if set, to avoid a costly path lookup.
func (r *request) auditWithStatus(err error, cmd, path string) {
	if err != nil || r.n.audit == nil {
		r.addAuditEntry(err, cmd, path, "", nil)
		return
	}
	if r.resultPerms.Owner != "" {
		r.addAuditEntry(nil, cmd, path, "", &dfs.FileStatus{
			Owner: r.resultPerms.Owner,
			Group: r.resultPerms.Group,
			Mode:  r.resultPerms.Mode,
		})
		return
	}

	var status dfs.FileStatus
	r.n.nsMu.RLock()
	found, _ := r.fileStatusLocked(path, &status)
	r.n.nsMu.RUnlock()

	if found {
		r.addAuditEntry(nil, cmd, path, "", &status)
	} else {
		r.addAuditEntry(nil, cmd, path, "", nil)
	}
}

// describeAwaitedMembers names the members of a pipeline that are absent or stale. If the edit log
// names none, they can be any DataNodes.
func describeAwaitedMembers(evidence *blockmanager.RecoveryEvidence) string {
	if len(evidence.Awaited) == 0 {
		return "the block reports of all DataNodes"
	}

	text := strings.Join(evidence.Awaited, ", ")
	if evidence.MayDenyReplica { // its DataNode is live, so the address alone would be puzzling
		text += " (a data directory is missing)"
	}
	return text
}

// ReportBadBlocks schedules verification of replicas that a client found corrupt. It ignores blocks
// that the client may not read. As in HDFS, the result does not reveal whether a block exists.
func (n *NameNode) ReportBadBlocks(ctx context.Context, c *protocol.Caller, blocks []protocol.BadBlock) error {
	r, err := n.beginRequest(c)
	if err != nil {
		return err
	}
	defer n.endRequest(r)

	replicas := 0
	for _, bad := range blocks {
		replicas += max(1, len(bad.Nodes))
	}

	logged := 0
	for _, bad := range blocks {
		if err := ctx.Err(); err != nil {
			return &dfs.Error{Kind: dfs.Canceled, Err: err}
		}

		n.nsMu.RLock() // for one block at a time, because the list may be long
		if r.canAccessBlockLocked(bad.Block.ID, dfs.Read) {
			trusted := r.canAccessBlockLocked(bad.Block.ID, dfs.Write)
			for _, node := range bad.Nodes {
				logged++
				if logged <= maxLoggedReplicas {
					n.log.Warn("client reported a corrupt replica", "block", bad.Block.String(),
						"datanode", fmt.Sprintf("%.64s", node.IP), "user", c.User, "replicas", replicas)
				}
				n.blocks.ReportSuspectReplica(n.now(), bad.Block, node.UUID, trusted)
			}
		}
		n.nsMu.RUnlock()
	}
	return nil
}

// canAccessBlockLocked reports whether the caller has the wanted access to the block's file.
func (r *request) canAccessBlockLocked(id dfs.BlockID, want dfs.Access) bool {
	b, ok := r.n.ns.Block(id.Group())
	if !ok || r.who.IsSuperuser {
		return ok
	}
	if b.Kind != protocol.BlockOfFile {
		return false
	}

	r.n.health.locateFileLocked(&b)
	if r.admitPathOfInodeLocked(b.File) != nil {
		return false
	}
	path, ok := r.n.ns.Path(b.File)
	return ok && r.resolveAndCheckAccessLocked(path, permission.RequiredAccess{Target: want}) == nil
}
