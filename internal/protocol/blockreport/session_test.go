package blockreport

import (
	"testing"

	"github.com/stretchr/testify/require"

	"redoubt/dfs"
	"redoubt/internal/protocol"
)

// These tests cover what the model leaves out: several blocks and volumes, and full queues.

// newSession returns a Session whose full report has been acknowledged as number 1.
func newSession() *Session {
	s := new(Session)
	s.Register()
	s.Acknowledge(s.NextReport(), 1)
	return s
}

func (s *Session) changeBlocks(first, count int) {
	for i := range count {
		s.AddEvent(protocol.ReplicaEvent{Kind: protocol.EventDeleted, Block: dfs.Block{ID: dfs.BlockID(first + i)}})
	}
}

func TestEventsDescribeThePresentState(t *testing.T) {
	b, newer := dfs.Block{ID: 1, GenStamp: 1, Length: 1}, dfs.Block{ID: 1, GenStamp: 2, Length: 1}
	type events = []protocol.ReplicaEvent
	on := func(storage string, kind protocol.EventKind) protocol.ReplicaEvent {
		return protocol.ReplicaEvent{Kind: kind, Storage: storage, Block: b}
	}
	receiving, received, finalized := on("a", protocol.EventReceiving), on("a", protocol.EventReceived), on("a", protocol.EventFinalized)
	deleted, verified, corrupt := on("a", protocol.EventDeleted), on("a", protocol.EventVerified), on("a", protocol.EventCorrupt)
	absent := protocol.ReplicaEvent{Kind: protocol.EventDeleted, Block: dfs.Block{ID: 1}}
	hinted := protocol.ReplicaEvent{Kind: protocol.EventReceived, Storage: "a", Block: b, DeleteHint: "source"}
	healthy := Replica{protocol.Replica{Block: b}, "a"}
	for name, c := range map[string]struct {
		history events
		present Replica
		want    events
	}{
		"written":           {events{receiving, hinted}, healthy, events{hinted}},
		"reopened":          {events{received, verified}, Replica{protocol.Replica{Block: b, State: dfs.ReplicaRWR}, "a"}, events{receiving}},
		"lost":              {events{received}, Replica{}, events{absent}},
		"begun and lost":    {events{receiving, received}, Replica{}, events{receiving, absent}},
		"deleted twice":     {events{deleted, received, deleted}, Replica{}, events{deleted, absent}},
		"replaced":          {events{corrupt, deleted, received}, healthy, events{deleted, received}},
		"missed and copied": {events{absent, received}, healthy, events{absent, received}},
		"moved":             {events{on("b", protocol.EventDeleted), received}, healthy, events{received, on("b", protocol.EventDeleted)}},
		"moved back":        {events{deleted, on("b", protocol.EventDeleted), received}, healthy, events{deleted, received, on("b", protocol.EventDeleted)}},
		"verified":          {events{corrupt, verified}, healthy, events{finalized, verified}},
		"corrupt":           {events{hinted, verified}, Replica{protocol.Replica{Block: b, Corrupt: true}, "a"}, events{finalized, corrupt}},
		"another volume's":  {events{received, verified}, Replica{protocol.Replica{Block: b}, "b"}, events{on("b", protocol.EventFinalized)}},
		"another version": {
			events{received, verified}, Replica{protocol.Replica{Block: newer}, "a"},
			events{{Kind: protocol.EventFinalized, Storage: "a", Block: newer}},
		},
	} {
		s := newSession()
		for _, e := range c.history {
			s.AddEvent(e)
		}
		r := s.NextReport()
		require.Equal(t, c.want, r.BuildEvents(func(dfs.BlockID) Replica { return c.present }), name)
	}
}

func TestOutcomesFollowTheChanges(t *testing.T) {
	s := newSession()
	parity := new(protocol.ReconstructionResult)
	s.AddParityResult(parity)
	s.AddSuspect(Suspect{})
	for range maxOutcomesPerReport + 1 {
		s.AddResult(protocol.CommandResult{})
	}
	s.AddEvent(protocol.ReplicaEvent{Kind: protocol.EventNotCopied})
	s.changeBlocks(1, maxChangesPerReport+1)
	s.Unregister()
	require.Equal(t, None, s.NextReport().Kind)
	s.Register()
	type summary struct {
		kind                      Kind
		events, results, suspects int
		hasBacklog, isUpToDate    bool
	}
	for _, want := range []summary{
		{kind: Full, hasBacklog: true},
		{kind: Incremental, events: 2 * maxChangesPerReport, hasBacklog: true},
		{kind: Incremental, events: 3, results: maxOutcomesPerReport},
		{kind: Incremental, results: 1, isUpToDate: true},
		{kind: BadBlocks, suspects: 1, isUpToDate: true},
		{kind: Parity, isUpToDate: true},
		{kind: None, isUpToDate: true},
	} {
		r := s.NextReport()
		events := r.BuildEvents(func(dfs.BlockID) Replica { return Replica{} })
		require.Equal(t, want, summary{r.Kind, len(events), len(r.Results), len(r.Suspects), s.HasBacklog(), s.IsUpToDate()})
		require.Equal(t, r.Kind == Parity, r.ParityResult == parity)
		s.Acknowledge(r, 2)
	}
	s.AddEvent(protocol.ReplicaEvent{Kind: protocol.EventNotCopied})
	require.Equal(t, Incremental, s.NextReport().Kind)
}

func TestWhatHappensDuringAReportNeedsAnotherOne(t *testing.T) {
	s := newSession()
	s.AcceptRequest(1)
	r := s.NextReport()
	s.AcceptRequest(2)
	require.True(t, s.HasBacklog())
	s.Acknowledge(r, 2)
	require.Equal(t, Report{Kind: Full, Request: 2, fullReports: 1}, s.NextReport())
	s.Register() // perhaps with a restarted NameNode, which counts from the start
	require.Zero(t, s.NextReport().Request)

	s = newSession()
	s.changeBlocks(1, 2)
	r = s.NextReport()
	s.changeBlocks(1, 1)
	s.Acknowledge(r, 2)
	require.Equal(t, []dfs.BlockID{1}, s.queue)
}

func TestForgottenChangesCallForARegistration(t *testing.T) {
	s := newSession()
	s.changeBlocks(1, maxPending)
	require.True(t, s.IsRegistered())
	r := s.NextReport()
	s.changeBlocks(maxPending+1, 1)
	require.False(t, s.IsRegistered())
	s.Acknowledge(r, 2)
	require.Equal(t, []dfs.BlockID{maxPending + 1}, s.queue)
	require.True(t, s.RefusesDeletion(1, 2))

	for range maxPending + 1 {
		s.AddResult(protocol.CommandResult{})
	}
	require.Len(t, s.results, maxPending)
}

func TestDeletionMustKnowTheLastReportOfItsReplica(t *testing.T) {
	acknowledgeAll := func(s *Session) {
		for !s.IsUpToDate() {
			s.Acknowledge(s.NextReport(), 5)
		}
	}
	for name, c := range map[string]struct {
		prepare func(*Session)
		first   uint64 // the lowest LastReport that is obeyed; 9 stands for none
	}{
		"another block has changed": {func(s *Session) { s.changeBlocks(2, 1) }, 1},
		"the change is pending":     {func(s *Session) { s.changeBlocks(1, 1) }, 9},
		"the change is reported":    {func(s *Session) { s.changeBlocks(1, 1); acknowledgeAll(s) }, 5},
		"a full report is pending":  {(*Session).RequestFullReport, 9},
		"a full report is done":     {func(s *Session) { s.RequestFullReport(); acknowledgeAll(s) }, 5},
		"the change is forgotten": {func(s *Session) {
			s.changeBlocks(1, maxPending)
			acknowledgeAll(s)
			s.changeBlocks(maxPending+1, 1)
			acknowledgeAll(s)
			require.Len(t, s.reportedIn, 1)
		}, 5},
	} {
		for _, lastReport := range []uint64{c.first - 1, min(c.first, 8)} {
			s := newSession()
			c.prepare(s)
			refuses := s.RefusesDeletion(1, lastReport)
			require.Equal(t, lastReport < c.first, refuses, name)
			require.Equal(t, refuses, s.changes[1] != nil, "a refusal is reported")
		}
	}
}

func TestOrderAdmitsNoOvertakenCall(t *testing.T) {
	var o Order
	require.NoError(t, o.AdmitRegistration(Order{1, 5}))
	require.True(t, dfs.Is(o.AdmitReport(Order{1, 4}), dfs.Conflict))
	require.NoError(t, o.AdmitReport(Order{1, 7}))
	require.NoError(t, o.AdmitReport(Order{1, 7}), "the next part")
	require.True(t, dfs.Is(o.AdmitRegistration(Order{1, 6}), dfs.Conflict))
	require.True(t, dfs.Is(o.AdmitReport(Order{2, 8}), dfs.UnregisteredDataNode))
	require.NoError(t, o.AdmitRegistration(Order{2, 1}))
	require.Equal(t, Order{2, 1}, o)
}
