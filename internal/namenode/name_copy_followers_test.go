package namenode

import (
	"fmt"
	"net/netip"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"redoubt/dfs"
	"redoubt/internal/protocol"
)

var holderTime = time.Unix(1_000_000, 0)

// parseHolders reads descriptions such as "a:copy,remote b:follower". A copy ends at transaction 10
// and is complete at holderTime, unless a further word says otherwise.
func parseHolders(text string) (holders []*nameCopyHolder) {
	for description := range strings.FieldsSeq(text) {
		uuid, words, _ := strings.Cut(description, ":")
		h := &nameCopyHolder{uuid: uuid}
		for word := range strings.SplitSeq(words, ",") {
			switch word {
			case "copy":
				h.report.HasCopy, h.report.Position.TxID = true, 10
				h.isContinued, h.completeAt = true, holderTime
			case "diverged":
				h.report.HasCopy = true
			case "stale":
				h.completeAt = holderTime.Add(-time.Second)
			case "shorter":
				h.report.Position.TxID = 9
			case "follower":
				h.isFollower = true
			case "remote":
				h.isRemote = true
			}
		}
		holders = append(holders, h)
	}
	return holders
}

func TestChooseFollowers(t *testing.T) {
	for _, tt := range []struct {
		name, candidates string
		wanted           int
		want             string
	}{
		{"none wanted", "a:copy,remote", 0, ""},
		{"too few candidates", "b a", 3, "ab"},
		{"lowest UUIDs", "c b a", 2, "ab"},
		{"a first copy is not interrupted", "b:follower a", 1, "b"},
		{"an existing copy saves a first one", "a:follower b:copy", 1, "b"},
		{"a returning copy displaces none", "b:copy,follower a:copy", 1, "b"},
		{"another host displaces the last", "a:copy,follower b:copy,follower c:remote", 2, "ac"},
		{"one other host is enough", "a:copy,follower b:copy,follower,remote c:copy,remote", 2, "ab"},
		{"the only other host stays", "a:follower,remote b:copy", 1, "a"},
	} {
		got := ""
		for _, h := range chooseFollowers(parseHolders(tt.candidates), tt.wanted) {
			got += h.uuid
		}
		require.Equal(t, tt.want, got, tt.name)
	}
}

func TestDecideNameCopyCommand(t *testing.T) {
	const (
		keep, follow     = protocol.NameCopyKeep, protocol.NameCopyFollow
		setAside, remove = protocol.NameCopySetAside, protocol.NameCopyDelete
	)
	for _, tt := range []struct {
		name, holder, followers string
		wanted                  int
		phase                   nameCopyPhase
		action                  protocol.NameCopyAction
		mayExpire               bool
	}{
		{"follower", "x:follower", "x", 2, nameCopiesSettled, follow, false},
		{"follower during startup", "x:copy,follower", "x:copy", 1, nameCopiesStarting, follow, false},
		{"only DataNode", "x:copy,follower", "x:copy", 3, nameCopiesSettled, follow, true},
		{"bystander", "x", "a:copy b:copy", 2, nameCopiesSettled, keep, true},
		{"replaced", "x:copy", "a:copy b:copy", 2, nameCopiesSettled, remove, true},
		{"replaced during startup", "x:copy", "a:copy b:copy", 2, nameCopiesStarting, keep, false},
		{"no successor", "x:copy", "", 2, nameCopiesSettled, keep, false},
		{"too few successors", "x:copy", "a:copy", 2, nameCopiesSettled, keep, true},
		{"unfinished successor", "x:copy", "a:copy b", 2, nameCopiesSettled, keep, false},
		{"stale successor", "x:copy", "a:copy b:copy,stale", 2, nameCopiesSettled, keep, false},
		{"shorter successor", "x:copy", "a:copy b:copy,shorter", 2, nameCopiesSettled, keep, true},
		{"only copy on another host", "x:copy,remote", "a:copy b:copy", 2, nameCopiesSettled, keep, true},
		{"second copy on another host", "x:copy,remote", "a:copy b:copy,remote", 2, nameCopiesSettled, remove, true},
		{"another history", "x:diverged", "a:copy b:copy", 2, nameCopiesSettled, setAside, true},
		{"another history at the first start", "x:diverged", "", 2, nameCopiesFirstStart, keep, false},
		{"another history during startup", "x:diverged", "", 2, nameCopiesStarting, keep, false},
		{"another history while fenced", "x:diverged", "", 2, nameCopiesFrozen, keep, false},
		{"off", "x:copy,remote", "", 0, nameCopiesSettled, remove, true},
		{"off, with another history", "x:diverged", "", 0, nameCopiesSettled, setAside, true},
		{"off, on a standby", "x:diverged", "", 0, nameCopiesFrozen, keep, false},
	} {
		holder, followers := parseHolders(tt.holder)[0], parseHolders(tt.followers)
		got := decideNameCopyCommand(holder, followers, tt.wanted, tt.phase, holderTime)
		require.Equal(t, protocol.NameCopyCommand{Action: tt.action, MayExpire: tt.mayExpire}, got, tt.name)
	}
}

func TestCopyIsCurrentUnderContinuousLoad(t *testing.T) {
	const heartbeat = 3 * time.Second
	now, history := holderTime, &protocol.NameManifest{TxID: 1000}
	tracker := newNameCopyTracker(1, heartbeat, func(string) bool { return true }, now)
	isCurrentAt := func(txid dfs.TxID) bool {
		now, history.TxID = now.Add(heartbeat), history.TxID+300
		report := protocol.NameCopyReport{CanFollow: true, HasCopy: true, Position: protocol.LogPosition{TxID: txid}}
		beat := &nameCopyHeartbeat{uuid: "a", report: report}
		return tracker.recordHeartbeat(beat, history, nameCopiesSettled, now).MayExpire
	}

	// The copy is always a second behind. Its first report cannot show that.
	require.False(t, isCurrentAt(history.TxID+200))
	for range 20 {
		require.True(t, isCurrentAt(history.TxID+200))
	}

	// A copy that grows more slowly than the log falls behind.
	txid := history.TxID
	for range 10 {
		txid++
		isCurrentAt(txid)
	}
	require.False(t, isCurrentAt(txid))
}

func TestCopyTrackerDoesNotGrowWithCluster(t *testing.T) {
	const dataNodes, wanted = 10_000, 3
	lookups := 0
	tracker := newNameCopyTracker(wanted, time.Second, func(string) bool { lookups++; return true }, holderTime)

	for i := range dataNodes {
		beat := &nameCopyHeartbeat{uuid: fmt.Sprint(dataNodes - i), report: protocol.NameCopyReport{CanFollow: true}}
		command := tracker.recordHeartbeat(beat, nil, nameCopiesSettled, holderTime)
		require.Equal(t, i < wanted, command.Action == protocol.NameCopyFollow)
	}
	require.Len(t, tracker.holders, wanted)
	require.LessOrEqual(t, lookups, dataNodes*(wanted+1))
}

func TestFollowerIsKnownByUUIDAndAddress(t *testing.T) {
	own, other := netip.MustParseAddr("192.0.2.1"), netip.MustParseAddr("192.0.2.2")
	tracker := newNameCopyTracker(1, time.Second, func(string) bool { return true }, holderTime)
	beat := &nameCopyHeartbeat{uuid: "a", caller: own, report: protocol.NameCopyReport{CanFollow: true}}
	tracker.recordHeartbeat(beat, nil, nameCopiesSettled, holderTime)

	require.True(t, tracker.isFollowerAt("a", own))
	require.False(t, tracker.isFollowerAt("a", other))
	require.False(t, tracker.isFollowerAt("b", own))

	beat.report.Err = "disk full"
	tracker.recordHeartbeat(beat, nil, nameCopiesSettled, holderTime)
	require.False(t, tracker.isFollowerAt("a", own))
}
