package namenode

import (
	"context"
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"

	"redoubt/dfs"
	"redoubt/internal/namenode/journal"
	"redoubt/internal/namenode/namespace"
	"redoubt/internal/namenode/namespace/op"
	"redoubt/internal/protocol/feature"
)

// After a loss of edits, their transaction IDs are issued again. A subscriber that resumes after one
// of them would skip new events, and keep the effects of the lost ones. Subscribers therefore see
// each ID plus an offset, which jumps wherever edits may have been lost. A position among those edits
// then belongs to no range of IDs, and that is reported as a gap:
//
//	transaction   ... 40  41 | 42    43    ...
//	event ID      ... 40  41 | 9042  9043  ...     after 41 comes 9042; after 42 comes a gap

// eventOffsetsKey is the cluster setting that holds the eventOffsets, each as FIRST:OFFSET, with
// spaces between them. It is absent until the first jump.
const eventOffsetsKey = "redoubt.events.offsets"

const (
	// eventIDsPerMilli exceeds the rate of edits, and keeps the IDs below 2^53, as JSON needs.
	eventIDsPerMilli = 1 << 10
	// minEventOffsetJump applies if the clock has gone back.
	minEventOffsetJump = 1 << 32
	// maxEventOffsets limits the setting. A subscriber that has slept through more starts gets a gap.
	maxEventOffsets = 100
)

// eventOffset applies to the transactions from firstTxID on, until the next one begins.
type eventOffset struct{ firstTxID, offset dfs.TxID }

// eventOffsets is never empty, and ascends in both fields. Earlier transactions have no event IDs.
type eventOffsets []eventOffset

func readEventOffsetsLocked(ns *namespace.State) (offsets eventOffsets) {
	text, _ := ns.ClusterSetting(eventOffsetsKey)
	for field := range strings.FieldsSeq(text) {
		var o eventOffset
		if _, err := fmt.Sscanf(field, "%d:%d", &o.firstTxID, &o.offset); err == nil {
			offsets = append(offsets, o)
		}
	}
	if len(offsets) == 0 {
		return eventOffsets{{}}
	}
	return offsets
}

func (n *NameNode) readEventOffsets() (offsets eventOffsets, lastTxID dfs.TxID) {
	n.nsMu.RLock()
	defer n.nsMu.RUnlock()
	return readEventOffsetsLocked(n.ns), n.ns.LastAppliedTxID()
}

func (offsets eventOffsets) encode() string {
	fields := make([]string, len(offsets))
	for i, o := range offsets {
		fields[i] = fmt.Sprintf("%d:%d", o.firstTxID, o.offset)
	}
	return strings.Join(fields, " ")
}

// toEventID returns the ID under which subscribers see a transaction.
func (offsets eventOffsets) toEventID(txid dfs.TxID) dfs.TxID {
	for _, o := range slices.Backward(offsets) {
		if o.firstTxID <= txid {
			return txid + o.offset
		}
	}
	return txid
}

// toTxID returns the transaction with which a subscriber goes on if it asks for an event ID. isGap
// reports that its position, the ID before that, is not the transaction before txid.
func (offsets eventOffsets) toTxID(id dfs.TxID) (txid dfs.TxID, isGap bool) {
	next := slices.IndexFunc(offsets, func(o eventOffset) bool { return o.firstTxID+o.offset > id })
	switch {
	case next < 0:
		return id - offsets[len(offsets)-1].offset, false
	case next > 0 && id-offsets[next-1].offset <= offsets[next].firstTxID:
		return id - offsets[next-1].offset, false
	}
	return offsets[next].firstTxID, true
}

// announceLostEdits makes all subscribers see a gap.
func (n *NameNode) announceLostEdits(ctx context.Context) error {
	return n.addEventOffset(ctx, n.LastTxID()+1, 1)
}

// addEventOffset assigns a new offset to the transactions from firstTxID on, and retains keep
// offsets in all. The new one follows the clock, because lost edits may have raised the old one too.
func (n *NameNode) addEventOffset(ctx context.Context, firstTxID dfs.TxID, keep int) error {
	if n.FeatureLevel() < feature.EventOffsets {
		return nil
	}

	offsets, _ := n.readEventOffsets()
	old, now := offsets[len(offsets)-1].offset, n.NowMillis()
	offset := dfs.TxID(max(now, 0)) * eventIDsPerMilli
	if offset <= old {
		offset = old + minEventOffsetJump + dfs.TxID(rand.Uint32())
	}

	offsets = append(offsets, eventOffset{firstTxID, offset})
	offsets = offsets[max(0, len(offsets)-keep):]
	_, err := n.Propose(ctx, &op.Cluster{Head: op.Head{Time: now}, Key: eventOffsetsKey, Value: offsets.encode()})
	return err
}

// moveEventIDsAtStart announces the loss of edits if "namenode recover" has run. No DataNode need
// have seen what that has lost. For the same reason, a single NameNode cannot rule out that its name
// directory has come back with old contents, so each of its starts gets a new offset if it has
// subscribers. firstTxID is the first transaction of this start.
//
// An offline tool leaves both to the next start. Its checkpoint would hide the edit in an fsimage,
// and a second recovery would then count it as a user's change.
func (n *NameNode) moveEventIDsAtStart(ctx context.Context, firstTxID dfs.TxID) error {
	dirs := slices.Concat(n.cfg.NameDirs, n.cfg.Durable.EditsDirs)
	wasRecovered := n.cfg.Durable.LeaveGroup || !n.cfg.Durable.Offline && journal.WasRecovered(n.cfg.FS, dirs)
	if !wasRecovered {
		if n.IsStandalone() && !n.cfg.Durable.Offline && n.inotify.enabled.Load() {
			return n.addEventOffset(ctx, firstTxID, maxEventOffsets)
		}
		return nil
	}

	if err := n.announceLostEdits(ctx); err != nil {
		return err
	}
	if err := journal.ForgetRecovery(n.cfg.FS, dirs); err != nil {
		n.log.Warn("cannot remove the marker of a recovery; inotify clients may be told of another gap", "err", err)
	}
	return nil
}
