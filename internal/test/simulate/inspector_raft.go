package simulate

import (
	"hash/crc32"
	"maps"
	"path"
	"slices"

	"github.com/hashicorp/raft"

	"redoubt/editlog"
	"redoubt/fsimage"
	"redoubt/internal/test/faultfs"
	"redoubt/vfs"
)

// The checks in this file compare what a Raft peer tells the others with what its disks hold.

// entryID identifies a Raft log entry.
type entryID struct{ index, term uint64 }

// ballot identifies the one vote that a Raft server has in a term.
type ballot struct {
	serverID string
	term     uint64
}

// raftHistory is what the inspector has learned from the messages between Raft peers.
type raftHistory struct {
	commitIndex uint64             // the highest that a leader has announced
	checksums   map[entryID]uint32 // of each entry's data
	votes       map[ballot]*Node
	// committed holds, for each peer, the last entry that it has had and known to be committed. The
	// term is that of the leader who said so.
	committed  map[*Node]entryID
	probeCount int           // number of term probes answered so far
	lastProbe  map[*Node]int // the value of probeCount at each peer's last answer
}

func newRaftHistory() raftHistory {
	return raftHistory{
		checksums: map[entryID]uint32{},
		votes:     map[ballot]*Node{},
		committed: map[*Node]entryID{},
		lastProbe: map[*Node]int{},
	}
}

// checkRaftRPCLocked checks the response of a Raft peer, before it is sent.
func (in *Inspector) checkRaftRPCLocked(call RPC) {
	switch req := call.Request.(type) {
	case *raft.AppendEntriesRequest:
		in.checkLeaderLogLocked(call.Caller, req)
		if call.Response.(*raft.AppendEntriesResponse).Success {
			in.checkAppendLocked(call.Server, req)
		}
	case *raft.InstallSnapshotRequest:
		if call.Response.(*raft.InstallSnapshotResponse).Success {
			in.checkAckLocked(call.Server, req.Term, entryID{req.LastLogIndex, req.LastLogTerm})
		}
	case *raft.RequestVoteRequest:
		if call.Response.(*raft.RequestVoteResponse).Granted {
			in.checkVoteLocked(call.Server, call.Caller, req)
		}
	case termProbe:
		const probesPerRead = 15
		in.raft.probeCount++
		in.raft.lastProbe[call.Server] = in.raft.probeCount
		if in.raft.probeCount%probesPerRead == 0 {
			in.c.goroutines.Go(func() { in.checkReadConfirmation(call.Caller) })
		}
	}
}

// checkLeaderLogLocked checks that an index and a term identify an entry's data, and that a leader
// commits only entries that it has synced: Raft counts it toward the majority.
func (in *Inspector) checkLeaderLogLocked(leader *Node, req *raft.AppendEntriesRequest) {
	for _, e := range req.Entries {
		id, sum := entryID{e.Index, e.Term}, crc32.ChecksumIEEE(e.Data)
		if earlier, ok := in.raft.checksums[id]; ok && earlier != sum {
			in.addViolationLocked(checkRaftLog, "%v sends other data than before as %+v", leader, id)
		}
		in.raft.checksums[id] = sum
	}
	if index := req.LeaderCommitIndex; index > in.raft.commitIndex {
		in.raft.commitIndex = index
		if in.lacksEntryLocked(leader, entryID{index: index}) {
			in.addViolationLocked(checkRaftLog, "%v commits entry %d before its sync", leader, index)
		}
	}
}

func (in *Inspector) checkAppendLocked(follower *Node, req *raft.AppendEntriesRequest) {
	count := len(req.Entries)
	if count > 0 {
		last := req.Entries[count-1]
		in.checkAckLocked(follower, req.Term, entryID{last.Index, last.Term})
	}
	index := min(req.LeaderCommitIndex, req.PrevLogEntry+uint64(count))
	if index > in.raft.committed[follower].index {
		in.raft.committed[follower] = entryID{index, req.Term}
	}
}

// checkAckLocked checks that a follower has synced the term and the entry that it acknowledges.
func (in *Inspector) checkAckLocked(follower *Node, term uint64, e entryID) {
	if in.nodeStateLocked(follower).damaged {
		return
	}
	in.counts[checkRaftLog]++
	// The leader of a later term may already have replaced the entry.
	_, hard := in.readNameDirsLocked(follower)
	if hard.term < term || hard.term == term && in.lacksEntryLocked(follower, e) {
		in.addViolationLocked(checkRaftLog, "%v acknowledges what it has not synced: entry %+v in "+
			"term %d, with hard state %+v", follower, e, term, hard)
	}
}

// lacksEntryLocked reports whether a power failure would leave n without an entry, although no
// fault has destroyed it. Term 0 matches any term.
func (in *Inspector) lacksEntryLocked(n *Node, e entryID) bool {
	state := in.nodeStateLocked(n)
	lacking := slices.DeleteFunc(slices.Clone(n.Disks), func(d *Disk) bool { return state.viewNameDir(d).hasEntry(e) })
	isWorking := func(d *Disk) bool { return !state.failedDisks[d] }
	return !state.damaged && (len(lacking) == len(n.Disks) || slices.ContainsFunc(lacking, isWorking))
}

// checkVoteLocked checks a vote that is being granted.
func (in *Inspector) checkVoteLocked(voter, candidate *Node, req *raft.RequestVoteRequest) {
	in.counts[checkRaftVote]++
	_, hard := in.readNameDirsLocked(voter)
	earlier := in.raft.votes[ballot{hard.id, req.Term}]
	in.raft.votes[ballot{hard.id, req.Term}] = candidate
	committed := in.raft.committed[voter]
	var problem string
	switch {
	case earlier == candidate:
		return
	case earlier != nil:
		problem = "twice"
	case hard.state == "recovering" || hard.state == "joining":
		problem = "before it has caught up"
	case hard.votedTerm < req.Term && !in.nodeStateLocked(voter).hasLostState:
		problem = "without a sync"
	case committed.term < req.Term && req.LastLogIndex < committed.index:
		problem = "against a committed entry"
	default:
		return
	}
	in.addViolationLocked(checkRaftVote, "%v votes %s: for %v in term %d, with hard state %+v",
		voter, problem, candidate, req.Term, hard)
}

// checkReadConfirmation begins a read while the response to an earlier term probe is in flight. It
// checks that the leader waits for a majority to answer after the read has begun.
func (in *Inspector) checkReadConfirmation(leader *Node) {
	var began int
	in.withLock(func() { began = in.raft.probeCount })
	nn := leader.NameNode()
	if nn == nil || nn.ConfirmActive(in.c.ctx) != nil {
		return
	}
	in.withLock(func() {
		in.counts[checkRaftRead]++
		probes := slices.Collect(maps.Values(in.raft.lastProbe))
		peers := countFunc(probes, func(last int) bool { return last > began })
		if peers < len(in.c.NameNodes)/2 {
			in.addViolationLocked(checkRaftRead, "%v confirms a read with %d peers", leader, peers)
		}
	})
}

// checkSegmentRemoval checks that a NameNode purges no edits that one of its images needs. Startup
// falls back to an older image if the newest is corrupt.
func (in *Inspector) checkSegmentRemoval(d *Disk, op faultfs.Op) {
	if op.Kind != faultfs.Remove || !in.c.isNameNode(d.Node) {
		return
	}
	dir, name := path.Dir(op.Name), path.Base(op.Name)
	in.withLock(func() {
		state := in.nodeStateLocked(d.Node)
		if op.Name == vfs.TempFileName(dir+"/fsimage_", 1) {
			state.receivedImage = true
		}
		segments, _ := editlog.ListSegments(d.Current(), dir) // a lost disk has none
		i := slices.IndexFunc(segments, func(s editlog.Segment) bool { return s.Name == name })
		if i < 0 || segments[i].InProgress || state.wasDamaged {
			return
		}
		removed := segments[i]
		if countFunc(segments, func(s editlog.Segment) bool { return s.First == removed.First }) > 1 {
			return // another copy replaces it
		}
		in.counts[checkPurge]++
		images, _ := fsimage.ListImages(d.Current(), dir)
		if state.viewNameDir(d).imageTxID < removed.Last {
			in.addViolationLocked(checkPurge, "%v removes %s, which no durable image covers", d, name)
		}
		for _, image := range images {
			// The leader's image replaces the whole log, and then the older images.
			if image.TxID < removed.Last && !state.receivedImage {
				in.addViolationLocked(checkPurge, "%v removes %s, which %s needs", d, name, image.Name)
			}
		}
	})
}
