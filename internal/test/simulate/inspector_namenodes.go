package simulate

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strconv"

	"redoubt/dfs"
	"redoubt/editlog"
	"redoubt/fsimage"
	"redoubt/internal/namenode/journal"
	"redoubt/internal/namenode/namespace"
	"redoubt/vfs"
)

// hardState is a Raft peer's persistent term and vote, as read from its vote file.
type hardState struct {
	sequence  uint64 // identifies the newest copy among the name directories
	id        string
	term      uint64
	votedTerm uint64
	votedFor  string
	state     string // set while the peer may not vote because it is joining or recovering
}

// nameDirView caches what a name directory durably holds. It is valid until the disk changes.
type nameDirView struct {
	version   diskVersion
	lastTxID  dfs.TxID // the last transaction in the edit log or an fsimage
	hardState hardState

	disk      vfs.FS
	dir       string
	imageTxID dfs.TxID          // of the newest image
	entries   []entryID         // the Raft entries of the segments read so far
	unread    []editlog.Segment // the other segments
}

// readNameDir reads what a power failure would leave of a name directory. Files that cannot be read
// count as missing.
func readNameDir(d *Disk) *nameDirView {
	v := &nameDirView{version: d.version()}
	disk := d.CloneDurable()
	dir := d.Dir + "/current"
	v.disk, v.dir = disk, dir
	if images, _ := fsimage.ListImages(disk, dir); len(images) > 0 {
		v.imageTxID, v.lastTxID = images[0].TxID, images[0].TxID
	}
	segments, _ := editlog.ListSegments(disk, dir)
	for _, segment := range segments {
		if segment.InProgress {
			segment.Last = v.readSegment(segment)
		} else {
			v.unread = append(v.unread, segment)
		}
		v.lastTxID = max(v.lastTxID, segment.Last)
	}
	text, _ := vfs.ReadFile(disk, dir+"/vote", maxFileSize)
	vote := parseProperties(text)
	number := func(key string) uint64 {
		n, _ := strconv.ParseUint(vote[key], 10, 64)
		return n
	}
	v.hardState = hardState{
		sequence:  number("sequence"),
		id:        vote["id"],
		term:      number("term"),
		votedTerm: number("votedTerm"),
		votedFor:  vote["votedFor"],
		state:     vote["state"],
	}
	return v
}

// readSegment adds a segment's Raft entries to v.entries, and returns its last readable
// transaction, or 0 if there is none.
func (v *nameDirView) readSegment(segment editlog.Segment) (last dfs.TxID) {
	r, err := editlog.OpenReader(v.disk, v.dir, segment, nil)
	if err != nil {
		return 0
	}
	defer r.Close()
	for {
		records, err := r.Next()
		if err != nil {
			return last
		}
		if records.Count > 0 {
			last = records.Last()
		}
		if e := records.Entry; e != nil {
			v.entries = append(v.entries, entryID{e.Index, e.Term})
		}
	}
}

// hasEntry reports whether the log has a Raft entry, or else an image covers it. Term 0 matches any
// term.
func (v *nameDirView) hasEntry(want entryID) bool {
	hasIndex := func(e entryID) bool { return e.index == want.index }
	for !slices.ContainsFunc(v.entries, hasIndex) {
		if len(v.unread) == 0 {
			return v.readImageIndex() >= want.index
		}
		last := len(v.unread) - 1
		v.readSegment(v.unread[last])
		v.unread = v.unread[:last]
	}
	return want.term == 0 || slices.Contains(v.entries, want)
}

// readImageIndex returns the Raft index of the newest image, or 0 if it cannot be read.
func (v *nameDirView) readImageIndex() uint64 {
	image, err := fsimage.Open(v.disk, v.dir, fsimage.ImageFileName(v.imageTxID), nil)
	if err != nil {
		return 0
	}
	defer image.Close()
	var position journal.RaftPosition
	if image.Chunks(journal.GroupSection, position.Decode) != nil {
		return 0
	}
	return position.Index
}

// viewNameDir returns an up-to-date view of one of the node's name directories.
func (s *nodeState) viewNameDir(d *Disk) *nameDirView {
	if v := s.nameDirs[d]; v == nil || v.version != d.version() {
		s.nameDirs[d] = readNameDir(d)
	}
	return s.nameDirs[d]
}

// readNameDirsLocked returns the newest durable transaction and hard state of a NameNode. A
// transaction counts only if every name directory that has had no fault has it.
func (in *Inspector) readNameDirsLocked(n *Node) (last dfs.TxID, newest hardState) {
	state := in.nodeStateLocked(n)
	var lasts, required []dfs.TxID
	for _, d := range n.Disks {
		v := state.viewNameDir(d)
		lasts = append(lasts, v.lastTxID)
		if !state.failedDisks[d] {
			required = append(required, v.lastTxID)
		}
		if v.hardState.sequence > newest.sequence {
			newest = v.hardState
		}
	}
	if len(required) == 0 {
		return slices.Max(lasts), newest
	}
	return slices.Min(required), newest
}

// findMajorityLocked returns the NameNodes whose last durable transaction and Raft hard state
// satisfy match, and whether they are a majority. Peers that have lost data or are rejoining are
// always included, because they may have satisfied match before.
func (in *Inspector) findMajorityLocked(match func(dfs.TxID, hardState) bool) ([]string, bool) {
	var names []string
	for _, n := range in.c.NameNodes {
		last, hard := in.readNameDirsLocked(n)
		isExcused := len(in.c.NameNodes) > 1 && (in.nodeStateLocked(n).damaged || hard.state != "")
		if isExcused || match(last, hard) {
			names = append(names, n.Name)
		}
	}
	return names, 2*len(names) > len(in.c.NameNodes)
}

// CheckDurableEdits checks that every edit that a NameNode has ever applied would survive if every
// machine lost power now. Call it at the acknowledgement of a namespace change.
func (in *Inspector) CheckDurableEdits() {
	if in.c.rollingBack.Load() { // the directories are being replaced
		return
	}
	nn := in.lastActiveNameNode()
	applied := nn.LastTxID()
	if len(in.c.NameNodes[0].Disks) > 1 && nn != in.c.NameNode() {
		// A dead process, which acknowledges nothing, may go on without the name directory that it
		// had not synced yet.
		applied = 0
	}
	in.withLock(func() {
		in.counts[checkDurableEdits]++
		in.committed = max(in.committed, applied)
		names, ok := in.findMajorityLocked(func(last dfs.TxID, _ hardState) bool {
			return last >= in.committed
		})
		if !ok {
			in.addViolationLocked(checkDurableEdits, "transaction %d was applied, but is durable only "+
				"on %v of %d NameNodes", in.committed, names, len(in.c.NameNodes))
		}
	})
}

// recordActiveNameNode does nothing unless n has just become active. It then checks that n has all
// committed edits and enough votes, and directs the Inspector's later queries to n.
func (in *Inspector) recordActiveNameNode(n *Node) {
	nn := n.NameNode()
	if nn == nil || nn.State() != dfs.HAActive || nn.ClusterInfo() != in.cluster {
		return
	}
	term := nn.ActiveTerm()
	var isNew bool
	var committed dfs.TxID
	in.withLock(func() {
		isNew = term > in.activeTerm || nn.IsStandalone() && nn != in.active
		committed = in.committed
		if isNew {
			in.active = nn
			in.activeTerm = term
		}
	})
	if !isNew {
		return
	}
	applied := nn.LastTxID()
	in.withLock(func() {
		if applied < committed {
			in.addViolationLocked(checkDurableEdits, "%s became active at transaction %d, after %d had "+
				"been applied", n.Name, applied, committed)
		}
		if term > 0 {
			in.checkVotesLocked(n, term)
		}
	})
}

// checkVotesLocked checks that a majority of the peers has durably voted for a new leader.
func (in *Inspector) checkVotesLocked(leader *Node, term uint64) {
	in.counts[checkOneActive]++
	_, own := in.readNameDirsLocked(leader)
	names, ok := in.findMajorityLocked(func(_ dfs.TxID, hard hardState) bool {
		isVote := hard.votedTerm == term && (own.votedTerm != term || hard.votedFor == own.votedFor)
		return hard.term >= term && (isVote || hard.votedTerm > term)
	})

	// A rollback founds a new group, which has a single voter until the others have joined it.
	mayLeadAlone := in.c.rollingBack.Load() && slices.Contains(names, leader.Name)
	if !ok && !mayLeadAlone {
		in.addViolationLocked(checkHardState, "%s leads in term %d with the durable votes of only %v",
			leader.Name, term, names)
	}
}

// auditNameNodes checks the invariants, the digest and the hard state of each NameNode.
func (in *Inspector) auditNameNodes() {
	for _, n := range in.c.NameNodes {
		var term uint64
		if nn := n.NameNode(); nn != nil && nn.ClusterInfo() == in.cluster {
			role, _ := nn.Role()
			term = role.Term
			err := nn.CheckInvariants()
			txid, digest := nn.NamespaceDigest()
			// Skip a NameNode that has died or failed, as it may have loaded only part of an
			// fsimage.
			if n.NameNode() == nn && nn.Err() == nil {
				in.withLock(func() { in.checkNamespaceLocked(n, txid, digest, err) })
				in.auditGenStamps(n, nn)
			}
		}
		if len(in.c.NameNodes) > 1 {
			in.withLock(func() { in.checkHardStateLocked(n, term) })
		}
	}
}

// checkNamespaceLocked records a violation if a different namespace digest was seen earlier for
// txid, or if invariantErr, the result of NameNode.CheckInvariants, is not nil.
func (in *Inspector) checkNamespaceLocked(
	n *Node, txid dfs.TxID, digest dfs.Digest, invariantErr error,
) {
	in.counts[checkInvariants]++
	if invariantErr != nil {
		in.addViolationLocked(checkInvariants, "%s: %v", n.Name, invariantErr)
	}
	if txid == 0 {
		return // a joining peer has its own empty namespace until it gets the leader's fsimage
	}
	in.counts[checkDigest]++
	if earlier, ok := in.digests[txid]; ok && earlier != digest {
		in.addViolationLocked(checkDigest, "%s has digest %x at transaction %d, which had digest %x",
			n.Name, digest, txid, earlier)
	}
	in.digests[txid] = digest
}

// checkHardStateLocked checks that a Raft peer's durable term and vote never go backward, and that
// the durable term is at least the given in-memory term.
func (in *Inspector) checkHardStateLocked(n *Node, term uint64) {
	state := in.nodeStateLocked(n)
	old := state.hardState
	_, now := in.readNameDirsLocked(n)
	state.hardState = now
	if state.hasLostState || now.state != "" {
		return
	}
	in.counts[checkHardState]++
	if now.term < term {
		in.addViolationLocked(checkHardState, "%s acts in term %d, but has only synced term %d",
			n.Name, term, now.term)
	}
	changedVote := now.votedTerm == old.votedTerm && now.votedFor != old.votedFor
	if now.id == old.id && (now.term < old.term || now.votedTerm < old.votedTerm || changedVote) {
		in.addViolationLocked(checkHardState, "%s went from %+v to %+v", n.Name, old, now)
	}
}

// CheckDigests checks that all running NameNodes have the same namespace, and that a replay of
// their name directories yields it too. Call it once DescribePendingRepairs returns nil.
func (in *Inspector) CheckDigests(ctx context.Context) {
	in.audit()
	for _, n := range in.c.NameNodes {
		nn := n.NameNode()
		if nn == nil {
			continue
		}
		txid, digest := nn.NamespaceDigest()
		// A name directory that has failed may be behind, so one that is up to date is enough.
		var errs []error
		for _, d := range n.Disks {
			err := replayNameDir(ctx, d, txid, digest)
			if err == nil {
				errs = nil
				break
			}
			errs = append(errs, fmt.Errorf("%v: %w", d, err))
		}
		in.withLock(func() {
			in.counts[checkDigest]++
			// Tolerate injected corruption of a sole name directory, which only a restart detects.
			isExcused := len(n.Disks) == 1 && in.nodeStateLocked(n).wasDamaged
			if len(errs) > 0 && !isExcused {
				in.addViolationLocked(checkDigest, "replay: %v", errors.Join(errs...))
			}
		})
	}
}

// replayNameDir loads a copy of a name directory. It returns an error unless the namespace has the
// given digest after the given transaction.
func replayNameDir(ctx context.Context, d *Disk, txid dfs.TxID, digest dfs.Digest) error {
	digests, err := replayDigests(ctx, d.CloneDurable(), d.Dir)
	if err != nil {
		return err
	}
	if got, ok := digests[txid]; !ok || got != digest {
		return fmt.Errorf("transaction %d has digest %x instead of %x; the log ends at %d",
			txid, got, digest, slices.Max(slices.Collect(maps.Keys(digests))))
	}
	return nil
}

// replayDigests loads a name directory, which it may modify. It returns the digest of the namespace
// after each transaction from the newest image on.
func replayDigests(ctx context.Context, disk vfs.FS, dir string) (map[dfs.TxID]dfs.Digest, error) {
	m := &replayMachine{
		State:   namespace.New(namespace.Options{}),
		digests: map[dfs.TxID]dfs.Digest{},
	}
	j, err := journal.Open(ctx, journal.Options{
		FS: disk, Dirs: []string{dir}, Machine: m,
		LeaveGroup: true, NoFinalCheckpoint: true, FillChunk: -1,
	})
	if err != nil {
		return nil, err
	}
	return m.digests, j.Close()
}

// replayMachine is a journal.Machine that records the digest of a namespace after each transaction.
type replayMachine struct {
	*namespace.State
	digests map[dfs.TxID]dfs.Digest
}

// Apply applies one edit and records the resulting namespace digest.
func (m *replayMachine) Apply(txid dfs.TxID, record []byte) (any, error) {
	result, err := m.State.Apply(txid, record)
	m.digests[m.LastAppliedTxID()] = m.Digest()
	return result, err
}

// Restore loads the namespace from an fsimage and records its digest.
func (m *replayMachine) Restore(src dfs.SectionSource) error {
	err := m.State.Restore(src)
	m.digests[m.LastAppliedTxID()] = m.Digest()
	return err
}

// Snapshot returns a frozen view of the namespace for a checkpoint.
func (m *replayMachine) Snapshot() journal.Snapshot {
	return replaySnapshot{m.NewCheckpointView(), m.State}
}

type replaySnapshot struct {
	*namespace.CheckpointView
	state *namespace.State
}

// Release frees the frozen view of the namespace after a checkpoint.
func (s replaySnapshot) Release() { s.state.ReleaseCheckpointView(s.CheckpointView) }
