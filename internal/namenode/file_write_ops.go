package namenode

import (
	"cmp"
	"context"
	"errors"
	"net/netip"
	"strconv"

	"redoubt/dfs"
	"redoubt/internal/namenode/blockmanager"
	"redoubt/internal/namenode/namespace"
	"redoubt/internal/namenode/namespace/op"
	"redoubt/internal/namenode/permission"
	"redoubt/internal/namenode/zones"
	"redoubt/internal/protocol"
	"redoubt/internal/protocol/blockrecovery"
	"redoubt/internal/security/token"
)

// Create creates a file and grants its lease to req.Holder.
func (n *NameNode) Create(
	ctx context.Context, c *protocol.Caller, req *protocol.CreateRequest,
) (*dfs.FileStatus, error) {
	r, err := n.beginRequest(c)
	if err != nil {
		return nil, err
	}
	defer n.endRequest(r)

	policy, err := n.validateCreateRequest(req)
	if err != nil {
		return nil, err
	}

	prepare := func(r *request) (op.Op, error) { return r.prepareCreateLocked(req, policy) }
	result, err := r.runMutationWithKMSLookup(ctx, n.zones.NextFileEDEK, func() (any, error) {
		return n.mutateFileResolvingConflicts(ctx, r, opCreate, req.Path, "CREATE_FILE", req.Holder, prepare)
	})
	created, _ := result.(*op.CreateResult)
	if err == nil && created == nil {
		err = unexpectedResultError("create")
	}
	if err != nil {
		r.addAuditEntry(err, opCreate.name, req.Path, "", nil)
		return nil, err
	}

	if created.Status.BlockSize == 0 {
		// This is a retry, and the file has been deleted since the first call. Report success; the
		// writer finds out when it adds its first block.
		status := &created.Status
		status.BlockSize = req.BlockSize
		status.Replication = req.Replication
		status.Mode = req.Mode & dfs.ModeMask
		status.ModTime = r.startTimeMillis()
		status.Owner = r.who.User
	}
	if r.key.value != "" || created.Retried {
		n.nsMu.RLock()
		r.addEncryptionInfoLocked(req.Path, &created.Status)
		n.nsMu.RUnlock()
	}

	if !r.cached {
		n.leases.renewals.RecordOpen(req.Holder, r.now)
	}
	r.addAuditEntry(nil, opCreate.name, req.Path, "", &created.Status)
	return &created.Status, nil
}

// validateCreateRequest validates the parts of a create request that do not depend on the
// namespace, and returns the storage policy ID.
func (n *NameNode) validateCreateRequest(req *protocol.CreateRequest) (policy uint8, err error) {
	limits := &n.cfg.Files
	if err := validateNewInodePath("create", req.Path); err != nil {
		return 0, err
	}
	if req.BlockSize < limits.MinBlockSize {
		return 0, &dfs.Error{
			Kind: dfs.Other,
			Path: req.Path,
			Msg: "Specified block size is less than configured minimum value " +
				"(dfs.namenode.fs-limits.min-block-size): " +
				strconv.FormatInt(req.BlockSize, 10) + " < " + strconv.FormatInt(limits.MinBlockSize, 10),
		}
	}
	if req.Holder == "" {
		return 0, &dfs.Error{Kind: dfs.IllegalArgument, Path: req.Path, Msg: "create without a client name"}
	}
	if err := checkNameLength("client", req.Holder); err != nil {
		return 0, err
	}

	if req.StoragePolicy != "" {
		named, ok := dfs.PolicyByName(req.StoragePolicy)
		if !ok {
			return 0, &dfs.Error{
				Kind: dfs.IllegalArgument,
				Path: req.Path,
				Msg:  "Cannot find a block policy with the name " + req.StoragePolicy,
			}
		}
		if err := n.checkRAID5PolicyAllowed(named, req.Path); err != nil {
			return 0, err
		}
		policy = named.ID
	}
	if req.Flags&protocol.CreateFlagLazyPersist != 0 {
		policy = dfs.PolicyLazyPersist
	}
	return policy, nil
}

// prepareCreateLocked validates a create and returns its edit, which grants a lease to req.Holder.
func (r *request) prepareCreateLocked(req *protocol.CreateRequest, policy uint8) (op.Op, error) {
	edit, err := r.newCreateOpLocked(req, policy)
	if err != nil {
		return nil, err
	}
	r.renewLeaseBeforeGrant(req.Holder)
	return edit, nil
}

// newCreateOpLocked is prepareCreateLocked without the renewal of the lease.
func (r *request) newCreateOpLocked(req *protocol.CreateRequest, policy uint8) (*op.Create, error) {
	access := permission.RequiredAccess{Ancestor: dfs.Write, Create: true}
	if err := r.resolveAndCheckAccessLocked(req.Path, access); err != nil {
		return nil, err
	}
	walk := &r.walk
	if len(walk.Names) > 0 && walk.Names[0] == reservedName {
		return nil, &dfs.Error{Kind: dfs.InvalidPath, Path: req.Path, Msg: "Invalid path name " + req.Path}
	}

	edit := &op.Create{
		Mode:         r.chooseModeLocked(req.Mode, req.Unmasked, req.HasUnmasked),
		Unmasked:     req.Unmasked & dfs.ModeMask,
		HasUnmasked:  req.HasUnmasked && !r.n.cfg.Attrs.MaskInherited,
		Owner:        r.who.User,
		Holder:       req.Holder,
		Machine:      r.clientMachine(),
		Flags:        req.Flags,
		CreateParent: req.CreateParent,
		Replication:  req.Replication,
		BlockSize:    req.BlockSize,
		Policy:       policy,
	}
	if err := r.checkCreatePathLocked(req); err != nil {
		return nil, err
	}

	// The edit names the deepest ancestor that exists, and the path from there.
	depth := min(len(walk.Inodes), len(walk.Names))
	edit.Parent, edit.Names = walk.Inodes[depth-1].ID, walk.Names[depth-1:]

	if policy == dfs.PolicyUnspecified {
		inherited, ok := dfs.PolicyByID(r.n.ns.EffectiveStoragePolicy(edit.Parent))
		if ok && inherited.OnCreate {
			edit.Policy = inherited.ID
		}
	}

	var err error
	edit.ECPolicy, err = r.n.chooseECPolicyLocked(req, edit.Parent)
	if err == nil && edit.ECPolicy == 0 {
		err = r.n.validateReplicationFactor(req.Path, req.Replication)
	}
	if err != nil {
		return nil, err
	}

	if old := walk.Last(); old != nil {
		edit.Existing = old.ID
		err = r.checkOverwriteAllowedLocked(old, req)
	} else {
		err = cmp.Or(r.checkObjectLimitLocked(), r.validateNewPathComponents(walk, req.Path))
	}
	if err != nil {
		return nil, err
	}

	key, err := r.newFileEDEKLocked(req)
	edit.Head = r.newAtMostOnceOpHeader(r.pathPermissionsHash(walk, len(walk.Inodes)))
	edit.Key = []byte(key)
	return edit, err
}

// renewLeaseBeforeGrant renews holder's lease before the edit that opens a file is applied.
// Otherwise another client could see the open file first and treat its lease as expired.
func (r *request) renewLeaseBeforeGrant(holder string) {
	r.n.leases.renewals.RecordOpen(holder, r.now)
}

// checkCreatePathLocked makes the checks of a create's resolved path that HDFS makes before it
// looks at the file's other attributes.
func (r *request) checkCreatePathLocked(req *protocol.CreateRequest) error {
	walk := &r.walk
	switch old := walk.Last(); {
	case old != nil && old.IsDir():
		return &dfs.Error{Kind: dfs.AlreadyExists, Path: req.Path, Msg: req.Path + " already exists as a directory"}
	case old != nil && req.Flags&protocol.CreateFlagOverwrite != 0:
		return r.who.CheckPermission(walk, permission.RequiredAccess{Target: dfs.Write})
	case walk.Parent() == nil && !req.CreateParent:
		return parentNotFoundError(walk)
	case old == nil && req.Flags&protocol.CreateFlagCreate == 0:
		return &dfs.Error{
			Kind: dfs.NotFound,
			Path: req.Path,
			Msg:  "Can't overwrite non-existent " + req.Path + " for client " + r.clientMachine(),
		}
	}
	return nil
}

// checkOverwriteAllowedLocked returns an error unless req asks to overwrite the existing file old.
func (r *request) checkOverwriteAllowedLocked(old *namespace.Inode, req *protocol.CreateRequest) error {
	if req.Flags&protocol.CreateFlagOverwrite != 0 {
		return nil
	}
	if old.UnderConstruction {
		if err := r.leaseConflictErrorLocked(old, req.Path, "CREATE_FILE", req.Holder); err != nil {
			return err
		}
	}
	return &dfs.Error{
		Kind: dfs.AlreadyExists,
		Path: req.Path,
		Msg:  req.Path + " for client " + r.clientMachine() + " already exists",
	}
}

// Append reopens a file and grants its lease to holder. It returns the last block, or nil if that
// is full or absent. If the block has no locations, the client must start a new block. The status
// may have a lower replication than the file; see degraded_pipeline.go.
func (n *NameNode) Append(
	ctx context.Context, c *protocol.Caller, path, holder string, flags uint32,
) (*dfs.LocatedBlock, *dfs.FileStatus, error) {
	r, err := n.beginRequest(c)
	if err != nil {
		return nil, nil, err
	}
	defer n.endRequest(r)

	if holder == "" {
		return nil, nil, &dfs.Error{Kind: dfs.IllegalArgument, Path: path, Msg: "append without a client name"}
	}
	if err := checkNameLength("client", holder); err != nil {
		return nil, nil, err
	}

	hasWaited := false
	prepare := func(r *request) (op.Op, error) {
		return r.prepareAppendLocked(path, holder, flags, hasWaited)
	}
	result, err := n.mutateFileResolvingConflicts(ctx, r, opAppend, path, "APPEND_FILE", holder, prepare)
	if dfs.Is(err, dfs.Retriable) {
		r.waitForLastBlockReplicas(ctx, path, holder)
		hasWaited = true
		result, err = n.mutateFileResolvingConflicts(ctx, r, opAppend, path, "APPEND_FILE", holder, prepare)
	}
	r.auditWithStatus(err, opAppend.name, path)
	if err != nil {
		return nil, nil, err
	}

	appended, ok := result.(*op.AppendResult)
	if !ok {
		return nil, nil, unexpectedResultError("append")
	}
	if appended.Status.BlockSize == 0 { // the file was deleted between the first call and its retry
		return nil, nil, &dfs.Error{
			Kind: dfs.NotFound,
			Path: path,
			Msg:  "Failed to append to file " + path + ": it was deleted concurrently",
		}
	}
	if !r.cached {
		n.leases.renewals.RecordOpen(holder, r.now)
	}

	var plan blockmanager.AppendPlan
	if appended.Last != nil {
		plan = n.planAppend(ctx, appended, flags)
	}

	n.nsMu.RLock()
	defer n.nsMu.RUnlock()
	r.addEncryptionInfoLocked(path, &appended.Status)
	if appended.Last == nil {
		last, ok := n.ns.LastBlock(appended.Status.ID)
		if flags&protocol.CreateFlagNewBlock == 0 || !ok {
			return nil, &appended.Status, nil
		}
		// Return the last block without locations: the client only passes it back to AddBlock.
		located := &dfs.LocatedBlock{Block: last.Block, PoolID: n.cluster.PoolID, Offset: last.Offset}
		return located, &appended.Status, nil
	}

	if !r.cached {
		n.blocks.RecordOpeningCall(appended.Last.ID, c.ID)
	}
	located := r.locateBlockLocked(new(locationArena), *appended.Last)
	located.Locs = plan.Locs

	// Check access before issuing a write token, because a result from the retry cache has skipped
	// the permission checks.
	if err := r.checkBlockWriteAccessLocked(appended.Status.ID); err != nil {
		return nil, nil, err
	}

	status := appended.Status
	if flags&protocol.CreateFlagTrueReplication == 0 {
		status.Replication = min(status.Replication, uint16(plan.Replication))
	}
	padding := n.computePaddingLocked(appended.Status.ID, located.ID)
	located.Offset -= padding
	located.Length += padding
	return r.attachPaddedBlockToken(&located, token.ModeWrite, padding), &status, nil
}

// prepareAppendLocked validates an append and decides whether it starts a new block. hasWaited is
// set if the last block's replicas have had their time to be reported.
func (r *request) prepareAppendLocked(
	path, holder string, flags uint32, hasWaited bool,
) (op.Op, error) {
	access := permission.RequiredAccess{Target: dfs.Write, FileOnly: true}
	if err := r.resolveAndCheckAccessLocked(path, access); err != nil {
		return nil, err
	}

	file := r.walk.Last()
	if file == nil {
		return nil, &dfs.Error{
			Kind: dfs.NotFound,
			Path: path,
			Msg:  "Failed to append to non-existent file " + path + " for client " + r.clientMachine(),
		}
	}
	if !file.IsFile() {
		return nil, &dfs.Error{
			Kind: dfs.AlreadyExists,
			Path: path,
			Msg:  "Cannot append to directory " + path + "; already exists as a directory.",
		}
	}
	if file.EC != nil && flags&protocol.CreateFlagNewBlock == 0 {
		return nil, namespace.ErrStripedAppend()
	}
	if file.UnderConstruction {
		return nil, r.leaseConflictErrorLocked(file, path, "APPEND_FILE", holder)
	}

	zone := zones.FindZone(r.n.ns, r.walk.Inodes)
	needsKey := zone.ID != 0 && !isReservedRawPath(path)
	if needsKey && zone.FileEncryptionInfo(r.n.ns, file.ID) == nil {
		return nil, dfs.Errorf(dfs.Other, "Cannot append to %s: it is in an encryption zone but has no key, "+
			"so the bytes would not be encrypted.", path)
	}

	last, hasLast := r.n.ns.LastBlock(file.ID)
	isRequested := flags&protocol.CreateFlagNewBlock != 0
	isMisaligned := hasLast && !r.n.canAppendAtOffsetLocked(file, last, holder)
	isUnfinished := hasWaited && r.n.mayStallOnUnfinishedReplica(last.ID, holder)
	newBlock := isRequested || isMisaligned || isUnfinished || r.n.ns.SnapshotRequiresAppendToNewBlock(file.ID)

	var pipeline []blockrecovery.Member
	if !newBlock {
		if err := r.checkLastBlockReplicatedLocked(file, path, holder); err != nil {
			return nil, err
		}
		pipeline = r.n.listReopenedPipelineLocked(file.ID, file.Length)
	}

	r.renewLeaseBeforeGrant(holder)
	return &op.Append{
		Head:     r.newAtMostOnceOpHeader(r.pathPermissionsHash(&r.walk, len(r.walk.Inodes))),
		File:     file.ID,
		Holder:   holder,
		Machine:  r.clientMachine(),
		NewBlock: newBlock,
		Pipeline: pipeline,
	}, nil
}

// mayStallOnUnfinishedReplica reports whether holder must not reopen a complete block, because one
// of its replicas may never have been finalized.
//
// If a DataNode crashes, colinmarc/hdfs closes the file without recovering the pipeline, so the
// DataNodes downstream keep unfinished replicas with the block's generation stamp. The NameNode
// can't tell those from replicas whose reports are late. A writer that recovers its pipeline would
// drop such a DataNode from an append. Others would fail, and each attempt would postpone the
// repair. Nor can the NameNode leave the replica out: those writers keep the generation stamp, so
// it would pass for a witness of the append.
func (n *NameNode) mayStallOnUnfinishedReplica(block dfs.BlockID, holder string) bool {
	return !recoversPipeline(holder) && n.blocks.AwaitsPipelineReports(block)
}

// waitForLastBlockReplicas waits at most Files.AddBlockWait for a file's last block to be ready for
// an append. Reports may be in flight, and many clients do not retry an append.
func (r *request) waitForLastBlockReplicas(ctx context.Context, path, holder string) {
	var last op.BlockInfo
	isReplicated := func() (bool, error) {
		if err := r.resolvePathLocked(&r.walk, path); err != nil {
			return false, err
		}
		file, err := requireFileInode(&r.walk, path)
		if err != nil {
			return false, err
		}
		last, _ = r.n.ns.LastBlock(file.ID)
		return r.checkLastBlockReplicatedLocked(file, path, holder) == nil, nil
	}
	awaitedBlocks := func() []dfs.Block { return []dfs.Block{last.Block} }

	// The caller's next attempt finds any error.
	_, _ = r.n.waitForReplicas(ctx, isReplicated, awaitedBlocks)
}

// checkLastBlockReplicatedLocked returns a Retriable error if the block to append to has no known
// replica, or may have one that holder can't extend. Just after startup or failover it requires
// full replication while a block report is outstanding, because appended data would miss the
// replicas that are not reported yet.
func (r *request) checkLastBlockReplicatedLocked(file *namespace.Inode, path, holder string) error {
	n := r.n
	last, ok := n.ns.LastBlock(file.ID)
	startsNewBlock := !ok || last.Length >= file.BlockSize || last.Group != 0
	if startsNewBlock {
		return nil
	}

	locs, corrupt := n.blocks.LocateReplicas(nil, last.ID, netip.Addr{})
	want := 1
	isNewlyActive := r.now.Sub(n.active.activeSince()) < reportGracePeriod
	if isNewlyActive && n.blocks.ExpectsFullReport() {
		_, live := n.blocks.SafeModeCounts()
		replication := replicationForNewBlock(n.ns.EffectiveStoragePolicy(file.ID), file.Replication)
		want = max(1, min(replication, live))
	}

	// Count the expected replicas too, whose reports may be in flight.
	hasEnough := !corrupt && len(locs)+len(n.blocks.ExpectedLocations(last.ID)) >= want
	if hasEnough && !n.mayStallOnUnfinishedReplica(last.ID, holder) {
		return nil
	}
	return &dfs.Error{
		Kind: dfs.Retriable,
		Path: path,
		Msg: "append: lastBlock=" + last.Block.String() + " of src=" + path +
			" is not sufficiently replicated yet.",
	}
}

// Truncate shortens a file to length. It returns false if the DataNodes must first truncate the
// last block. The NameNode holds the lease meanwhile, which ensures that the recovery finishes.
func (n *NameNode) Truncate(
	ctx context.Context, c *protocol.Caller, path string, length int64, holder string,
) (bool, error) {
	if length < 0 {
		return false, &dfs.Error{
			Kind: dfs.IllegalArgument,
			Path: path,
			Msg:  "Cannot truncate to a negative file size: " + strconv.FormatInt(length, 10) + ".",
		}
	}
	r, err := n.beginRequest(c)
	if err != nil {
		return false, err
	}
	defer n.endRequest(r)

	inProgress := false // whether a truncate to this length has already begun
	prepare := func(r *request) (op.Op, error) {
		edit, err := r.prepareTruncateLocked(path, length, holder)
		inProgress = edit == nil && err == nil
		return edit, err
	}
	result, err := n.mutateFileResolvingConflicts(ctx, r, opTruncate, path, "TRUNCATE_FILE", holder, prepare)
	r.auditWithStatus(err, opTruncate.name, path)
	if err != nil || inProgress {
		return false, err
	}

	truncated, ok := result.(*op.TruncateResult)
	if !ok {
		return false, unexpectedResultError("truncate")
	}
	// A retried truncate has already scheduled its block recovery.
	if !truncated.Done && truncated.GenStamp != 0 {
		n.leases.scheduleTruncateRecovery(truncated)
	}
	return truncated.Done, nil
}

// prepareTruncateLocked validates a truncate. It returns no edit if a truncate to the same length
// has already begun.
func (r *request) prepareTruncateLocked(path string, length int64, holder string) (op.Op, error) {
	n := r.n
	if err := r.resolveAndCheckAccessLocked(path, permission.RequiredAccess{Target: dfs.Write}); err != nil {
		return nil, err
	}
	file, err := requireFileInode(&r.walk, path)
	if err != nil {
		return nil, err
	}

	// Skip lease recovery for an open striped file, because striped files can't be truncated
	// anyway.
	if file.UnderConstruction && file.EC == nil {
		if open, ok := n.ns.LookupOpenFile(file.ID); ok && open.TruncateLength == length {
			return nil, nil
		}
		return nil, r.leaseConflictErrorLocked(file, path, "TRUNCATE_FILE", holder)
	}
	if err := n.rejectTruncateOfLostGroupMemberLocked(file.ID, length); err != nil {
		return nil, err
	}

	return &op.Truncate{
		Head:     r.newAtMostOnceOpHeader(r.pathPermissionsHash(&r.walk, len(r.walk.Inodes))),
		File:     file.ID,
		Length:   length,
		Holder:   recoveryHolder,
		Machine:  r.clientMachine(),
		Pipeline: n.listReopenedPipelineLocked(file.ID, length),
	}, nil
}

// mutateFileResolvingConflicts is like mutateNamespace, but a writer whose lease has passed the
// soft limit first loses the file. If the file cannot be closed immediately, block recovery starts
// and the caller must retry. action names the call in error messages, such as CREATE_FILE.
func (n *NameNode) mutateFileResolvingConflicts(
	ctx context.Context, r *request, call operation, path, action, holder string, prepare prepareFunc,
) (any, error) {
	for {
		result, err := n.mutateNamespace(ctx, r, call, path, prepare)
		var expired *softLimitExpiredError
		if !errors.As(err, &expired) {
			return result, err
		}

		closed, err := n.leases.releaseLease(ctx, expired.file, expired.holder)
		if dfs.Is(err, dfs.NotFound) {
			continue // the file was deleted meanwhile, and the path may name another
		}
		if err != nil {
			return nil, err
		}
		if !closed {
			return nil, newLeaseConflictError(dfs.RecoveryInProgress, action, path, holder, r.clientMachine(),
				"because lease recovery is in progress. Try again later.")
		}
	}
}

// softLimitExpiredError signals internally that a lease has passed its soft limit.
type softLimitExpiredError struct {
	file   dfs.InodeID
	holder string
}

func (e *softLimitExpiredError) Error() string { return "namenode: the writer's lease has expired" }

// leaseConflictErrorLocked returns the error that explains why holder cannot open the already open
// file f. It is a *softLimitExpiredError if the old lease can be released.
func (r *request) leaseConflictErrorLocked(f *namespace.Inode, path, action, holder string) error {
	open, ok := r.n.ns.LookupOpenFile(f.ID)
	if !ok {
		return newLeaseConflictError(dfs.BeingCreated, action, path, holder, r.clientMachine(),
			"because the file is under construction but no leases found.")
	}

	_, recovering := r.n.leases.recoveries.FileRecoveryStatus(f.ID)
	switch {
	case recovering || open.Holder == recoveryHolder:
		return newLeaseConflictError(dfs.RecoveryInProgress, action, path, holder, r.clientMachine(),
			"because another recovery is in progress by "+open.Holder+" on "+open.Machine)
	case open.Holder == holder:
		return newLeaseConflictError(dfs.BeingCreated, action, path, holder, r.clientMachine(),
			"because "+holder+" is already the current lease holder.")
	case r.n.leases.renewals.IsSoftExpired(open.Holder, r.now):
		return &softLimitExpiredError{f.ID, open.Holder}
	}
	return newLeaseConflictError(dfs.BeingCreated, action, path, holder, r.clientMachine(),
		"because this file lease is currently owned by "+open.Holder+" on "+open.Machine)
}

func newLeaseConflictError(kind dfs.Kind, action, path, holder, clientMachine, reason string) error {
	return &dfs.Error{
		Kind: kind,
		Path: path,
		Msg:  "Failed to " + action + " " + path + " for " + holder + " on " + clientMachine + " " + reason,
	}
}

// Complete closes a file and reports whether it did. The last blocks must have reached minimum
// replication. Complete waits briefly for that, because many clients do not retry after false.
func (n *NameNode) Complete(
	ctx context.Context, c *protocol.Caller, path, holder string, last *dfs.Block, file dfs.InodeID,
) (bool, error) {
	r, err := n.beginRequest(c)
	if err != nil {
		return false, err
	}
	defer n.endRequest(r)
	return n.completeFile(ctx, r, path, holder, last, file)
}

func (n *NameNode) completeFile(
	ctx context.Context, r *request, path, holder string, last *dfs.Block, file dfs.InodeID,
) (bool, error) {
	edit := &op.Close{Head: r.newIdempotentOpHeader(0), Holder: holder}
	var waitFor [2]dfs.Block
	var isClosed bool

	// isReady validates the call, fills in the edit, and reports whether the last blocks have
	// reached minimum replication. waitForReplicas calls it under the namespace read lock.
	isReady := func() (bool, error) {
		if err := n.safeMode.RejectIfInSafeMode("complete file", path, r.now); err != nil {
			return false, err
		}
		ino, err := r.resolveOpenFileLocked(path, file, holder)
		if err != nil {
			return false, err
		}
		stored, _ := n.ns.LastBlock(ino.ID)
		if last == nil { // colinmarc/hdfs names the block only in its first attempt
			last = n.blocks.LookupPendingClose(stored.ID)
		}

		isClosed = !ino.UnderConstruction
		edit.File, edit.Last = ino.ID, dfs.Block{}
		if last != nil {
			edit.Last = n.removePaddingLocked(ino.ID, *last)
		}
		if err := n.ns.Precheck(edit); err != nil {
			return false, err
		}
		if err := r.checkCompleteLocked(&ino, holder, last); err != nil {
			return false, err
		}

		if last == nil { // name the block, so that the edit fails if an addBlock overtakes it
			edit.Last = stored.Block
		}
		return n.hasMinReplicationLocked(n.collectIncompleteBlocksLocked(waitFor[:0], ino.ID, last)), nil
	}
	awaitedBlocks := func() []dfs.Block { return n.collectIncompleteBlocksLocked(nil, edit.File, last) }

	for {
		term := n.ActiveTerm()
		ok, err := n.waitForReplicas(ctx, isReady, awaitedBlocks)
		if !ok && err == nil && last != nil {
			n.recordPendingClose(edit.File, *last)
		}
		if !ok || err != nil {
			return false, err
		}
		if isClosed { // a retry logs no edit, which could close an append that overtakes it
			err := n.ConfirmTerm(ctx, term)
			return err == nil, err
		}

		edit.Time = n.NowMillis()
		result, err := n.Propose(ctx, edit)
		change, _ := result.(*op.BlockChange)
		wasOvertaken := change != nil && !change.Changed // by a close that may have had another length
		if !wasOvertaken && !dfs.Is(err, dfs.Conflict) {
			return err == nil, err
		}
	}
}

// recordPendingClose remembers the block that a file's writer has finished, for its next complete.
func (n *NameNode) recordPendingClose(file dfs.InodeID, finished dfs.Block) {
	n.nsMu.RLock()
	defer n.nsMu.RUnlock()
	if last, ok := n.ns.LastBlock(file); ok && last.ID == finished.ID {
		n.blocks.RecordPendingClose(finished)
	}
}

// resolveOpenFileLocked returns the file that a writer's call refers to. It prefers the inode ID,
// because the file may have been renamed. IDs are easy to guess, so it checks access before any
// error can reveal the file's name.
func (r *request) resolveOpenFileLocked(path string, file dfs.InodeID, holder string) (namespace.Inode, error) {
	if file != 0 {
		if f, ok := r.n.ns.Inode(file); ok {
			return f, r.checkWriterLocked(f.ID, holder)
		}
	} else {
		if err := r.resolvePathLocked(&r.walk, path); err != nil {
			return namespace.Inode{}, err
		}
		if f := r.walk.Last(); f != nil {
			return *f, r.checkWriterLocked(f.ID, holder)
		}
	}

	leaseText := "Holder " + holder + " does not have any open files."
	if count := r.n.ns.LeaseCount(holder); count > 0 {
		leaseText = "[Lease.  Holder: " + holder + ", pending creates: " + strconv.Itoa(count) + "]"
	}
	return namespace.Inode{}, &dfs.Error{
		Kind: dfs.NotFound,
		Path: path,
		Msg:  "File does not exist: " + path + " (inode " + strconv.FormatUint(uint64(file), 10) + ") " + leaseText,
	}
}

// checkWriterLocked checks that the caller may write a file's blocks, and has a client name. In an
// edit, the empty name matches every lease, because that is how the NameNode closes a file.
func (r *request) checkWriterLocked(file dfs.InodeID, holder string) error {
	if err := r.checkBlockWriteAccessLocked(file); err != nil || holder != "" {
		return err
	}
	return dfs.Errorf(dfs.LeaseExpired, "A client without a name is not the lease owner of inode %d", file)
}

// collectIncompleteBlocksLocked appends the file's incomplete blocks to dst, using the length that
// the writer reported for the last block unless that is committed.
func (n *NameNode) collectIncompleteBlocksLocked(
	dst []dfs.Block, file dfs.InodeID, last *dfs.Block,
) []dfs.Block {
	if b, ok := n.ns.PenultimateBlock(file); ok && b.State != protocol.BlockCompleted {
		dst = append(dst, b.Block)
	}
	if b, ok := n.ns.LastBlock(file); ok && b.State != protocol.BlockCompleted {
		if last != nil && last.ID == b.ID && b.State != protocol.BlockCommitted {
			b.Length = n.removePaddingLocked(file, *last).Length
		}
		dst = append(dst, b.Block)
	}
	return dst
}

// hasMinReplicationLocked reports whether every block has the minimum number of finalized replicas.
func (n *NameNode) hasMinReplicationLocked(blocks []dfs.Block) bool {
	for _, b := range blocks {
		if n.blocks.CountFinalizedReplicas(b) < int(n.cfg.Files.MinReplication) {
			return false
		}
	}
	return true
}

// Fsync records the length of the block under construction, unless length is -1. All other metadata
// of the file is already durable. Clients also call it after an hflush, so the length is only a
// hint.
func (n *NameNode) Fsync(
	ctx context.Context, c *protocol.Caller, path, holder string, length int64, file dfs.InodeID,
) error {
	r, err := n.beginRequest(c)
	if err != nil {
		return err
	}
	defer n.endRequest(r)

	_, err = n.mutateNamespace(ctx, r, opFsync, path, func(r *request) (op.Op, error) {
		return r.prepareFsyncLocked(path, holder, length, file)
	})
	return err
}

// prepareFsyncLocked validates an fsync. It returns no edit unless the last block has grown beyond
// its logged length.
func (r *request) prepareFsyncLocked(path, holder string, length int64, id dfs.InodeID) (op.Op, error) {
	n := r.n
	file, err := r.resolveOpenFileLocked(path, id, holder)
	if err != nil {
		return nil, err
	}

	last, hasBlocks := n.ns.LastBlock(file.ID)
	length -= n.computePaddingLocked(file.ID, last.ID)
	// The call names no block. If the network has delayed it, its length is of an earlier one.
	if length > last.Length && r.c.ID.Precedes(n.blocks.LookupOpeningCall(last.ID)) {
		length = -1
	}

	edit := &op.UpdateBlocks{
		Head:   r.newIdempotentOpHeader(0),
		File:   file.ID,
		Holder: holder,
		Action: op.BlockLength,
		Block:  last.Block,
	}
	if length > last.Length {
		edit.Block.Length = length
	}

	// A file without blocks has nothing to update, but the caller must still hold its lease:
	// lease recovery may have dropped the block that the caller is syncing.
	open, isOpen := n.ns.LookupOpenFile(file.ID)
	holdsLease := isOpen && open.Holder == holder
	if err := n.ns.Precheck(edit); err != nil && (hasBlocks || !holdsLease) {
		return nil, err
	}
	if !hasBlocks || length <= last.Length {
		return nil, nil
	}
	return edit, nil
}
