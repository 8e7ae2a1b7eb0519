package ha

import (
	"fmt"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"

	"redoubt/dfs"
	"redoubt/internal/namenode/journal"
)

// stableStore implements raft.StableStore for a peer's ID, current term and vote. Each update
// atomically replaces one file per name directory, so a vote's term and candidate stay together.
type stableStore struct {
	rep  *journal.ReplicatedLog
	exit func(error) // ends raft's goroutine on a write error, before raft can panic

	// cached is a copy of state that new connections can read without taking mu. A write to a hung
	// disk could hold mu indefinitely.
	cached atomic.Pointer[hardState]

	mu    sync.Mutex
	state hardState
	// pendingVoteTerm buffers a vote's term until raft sets the candidate of that vote.
	pendingVoteTerm uint64
}

// hardState is the content of the hard state file.
type hardState struct {
	ID        string // Raft server ID: the name and a random suffix
	Term      uint64
	VotedTerm uint64
	VotedFor  string
	// State is "" for a normal peer, stateFounding for one that has yet to save its group's first
	// image, stateJoining for one that is new to the Raft group, or stateRecovering for one that may
	// have lost acknowledged entries. Only a normal peer votes.
	State string
	// Group is the Raft group's random ID; see also newSuccessorID. It is empty if an old version
	// started the group, or if the peer has lost its hard state and not yet rejoined.
	Group string
}

const (
	stateFounding   = "founding"
	stateJoining    = "joining"
	stateRecovering = "recovering"
)

func (s *hardState) String() string {
	return fmt.Sprintf("id=%s\nterm=%d\nvotedTerm=%d\nvotedFor=%s\nstate=%s\ngroup=%s\n",
		s.ID, s.Term, s.VotedTerm, s.VotedFor, s.State, s.Group)
}

func parseHardState(text string) (state hardState, err error) {
	for line := range strings.Lines(text) {
		key, value, _ := strings.Cut(strings.TrimSuffix(line, "\n"), "=")
		var parseErr error
		switch key {
		case "id":
			state.ID = value
		case "term":
			state.Term, parseErr = strconv.ParseUint(value, 10, 64)
		case "votedTerm":
			state.VotedTerm, parseErr = strconv.ParseUint(value, 10, 64)
		case "votedFor":
			state.VotedFor = value
		case "state":
			state.State = value
		case "group":
			state.Group = value
		}
		if parseErr != nil {
			return state, dfs.Errorf(dfs.Corrupt, "ha: the Raft hard state has the unexpected content %q", line)
		}
	}

	if state.ID == "" {
		return state, dfs.Errorf(dfs.Corrupt, "ha: the Raft hard state has no peer id")
	}
	return state, nil
}

// updateHardState applies modify to the hard state and persists the result.
func (s *stableStore) updateHardState(modify func(*hardState)) error {
	s.mu.Lock()
	defer s.mu.Unlock()

	updated := s.state
	modify(&updated)
	if updated == s.state {
		return nil
	}

	if err := s.rep.SaveHardState(updated.String()); err != nil {
		return err
	}
	s.state = updated
	s.cached.Store(&updated)
	return nil
}

// groupID returns the ID of the Raft group, or "" if it is unknown.
func (s *stableStore) groupID() string {
	if state := s.cached.Load(); state != nil {
		return state.Group
	}
	return ""
}

func (s *stableStore) currentHardState() hardState {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.state
}

// keyVotedTerm is raft's key for the term of its last vote. The only other values that it stores
// are the current term and the candidate that it voted for.
const keyVotedTerm = "LastVoteTerm"

// SetUint64 implements raft.StableStore. raft sets a vote's term before its candidate, so the term
// is buffered until Set writes both.
func (s *stableStore) SetUint64(key []byte, value uint64) error {
	if string(key) == keyVotedTerm {
		s.mu.Lock()
		defer s.mu.Unlock()
		s.pendingVoteTerm = value
		return nil
	}

	err := s.updateHardState(func(p *hardState) { p.Term = value })
	if err != nil {
		s.exit(err)
	}
	return err
}

// Set persists a vote. It fails while the peer is joining or recovering, which prevents voting.
func (s *stableStore) Set(_, candidate []byte) error {
	s.mu.Lock()
	term, state := s.pendingVoteTerm, s.state.State
	s.mu.Unlock()
	if state != "" {
		return fmt.Errorf("ha: this peer does not vote while it is %s", state)
	}
	return s.updateHardState(func(p *hardState) { p.VotedTerm, p.VotedFor = term, string(candidate) })
}

// Get returns nil if the peer has never voted, and otherwise a candidate that matches no request.
// raft identifies a candidate by its address, and would repeat the vote for any peer that has that
// address now.
func (s *stableStore) Get([]byte) ([]byte, error) {
	if s.currentHardState().VotedFor != "" {
		return []byte("another candidate"), nil
	}
	return nil, nil
}

// GetUint64 returns the term of the last vote for keyVotedTerm, and otherwise the current term.
func (s *stableStore) GetUint64(key []byte) (uint64, error) {
	state := s.currentHardState()
	if string(key) == keyVotedTerm {
		return state.VotedTerm, nil
	}
	return state.Term, nil
}
