package namenode

import (
	"context"
	"slices"
	"strconv"
	"strings"
	"sync"
	"time"

	"redoubt/dfs"
	"redoubt/internal/namenode/namespace"
	"redoubt/internal/namenode/namespace/op"
	"redoubt/internal/protocol"
	"redoubt/internal/wire/control"
)

// restorePointLRU tracks the restore points that were created because a user asked for the
// namespace as of a given time or transaction.
type restorePointLRU struct {
	mu   sync.Mutex
	list []requestedPoint // requested restore points, most recently used last
}

type requestedPoint struct {
	txid dfs.TxID
	used time.Time
}

// Limits on the number and idle time of restore points created on demand for a time or txid.
const (
	maxRequestedPoints = 64
	requestedPointTTL  = 10 * time.Minute
)

// discardUndoLog drops all undo records. It is called when the namespace has been replaced.
func (m *restorePointManager) discardUndoLog() {
	m.windowStart = m.ns.HistoryWindowStart()
	m.undoLog.ResetToImageTxID(m.ns.LastAppliedTxID())
}

// storeUndoRecord saves the previous state of the inodes that a transaction has just changed, so
// that it can be rolled back. The caller must hold the namespace lock.
func (m *restorePointManager) storeUndoRecord(txid dfs.TxID) {
	begin := m.ns.HistoryWindowStart()
	if begin == 0 {
		m.windowStart = 0
		return
	}
	if begin != m.windowStart {
		if m.windowStart == 0 {
			m.undoLog.DiscardEventsThroughTxID(txid - 1)
		}
		m.undoLog.AllowDeletingFilesBefore(begin)
		m.windowStart = begin
	}
	m.rec = m.ns.AppendUndoRecord(m.rec[:0])
	m.undoLog.Add(txid, m.rec)
}

// markUsedAndEvictExpired marks the on-demand restore point at txid, unless 0, as just used. It
// removes and returns those that have been idle too long or exceed the limit on their number.
func (l *restorePointLRU) markUsedAndEvictExpired(txid dfs.TxID, now time.Time) (expired []dfs.TxID) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if txid != 0 {
		l.list = slices.DeleteFunc(l.list, func(a requestedPoint) bool { return a.txid == txid })
		l.list = append(l.list, requestedPoint{txid, now})
	}
	for len(l.list) > 0 && (len(l.list) > maxRequestedPoints || now.Sub(l.list[0].used) > requestedPointTTL) {
		expired = append(expired, l.list[0].txid)
		l.list = slices.Delete(l.list, 0, 1)
	}
	return expired
}

// findOrCreateRestorePoint returns the restore point that req selects by name, time or transaction
// ID. For a time or transaction, it creates the restore point if necessary.
func (m *restorePointManager) findOrCreateRestorePoint(ctx context.Context, req *control.RollbackRequest) (p protocol.RestorePoint, err error) {
	m.nsMu.RLock()
	points := m.ns.RestorePoints()
	begin := m.ns.HistoryWindowStart()
	last := m.ns.LastAppliedTxID()
	err = m.host.checkAcceptsMutations()
	m.nsMu.RUnlock()
	if err != nil {
		return p, err
	}
	for _, p := range points {
		if p.Name == req.Name {
			return p, nil
		}
	}
	if req.Name != "" {
		return p, namespace.NoRestorePointError(req.Name)
	}
	for _, q := range points {
		if (req.TxID != 0 && q.TxID <= req.TxID) || (req.TxID == 0 && q.Time <= req.Time) {
			p = q
		}
	}
	switch {
	case p.Name == "":
		return p, &dfs.Error{Kind: dfs.Other, Msg: "There is no restore point that old. fs dfsadmin -restorePoint list shows all restore points."}
	case req.TxID > last:
		return p, dfs.Errorf(dfs.IllegalArgument, "The last transaction is %d.", last)
	case begin == 0 || p.TxID < begin:
		return p, historyUnavailableError(p)
	}
	txid, when := req.TxID, p.Time
	if txid == 0 {
		if txid, when, err = m.txidAtTime(p, req.Time); err != nil {
			return p, err
		}
	}
	return m.createRestorePointAtTxID(ctx, p, txid, when)
}

// historyUnavailableError returns the error for a time at which the namespace's state is no longer
// known. It names the nearest earlier restore point, p. The error is not NotFound, because clients
// would show that only as "no such file".
func historyUnavailableError(p protocol.RestorePoint) error {
	return dfs.Errorf(dfs.Other, "There is no history for that time: there was no history window, another NameNode "+
		"has the history, or the disk was full. The last restore point before it is %s of %s, transaction %d.",
		p.Name, time.UnixMilli(p.Time).Format(time.DateTime), p.TxID)
}

// txidAtTime returns the ID and time of the last transaction at or before the Unix time ms. It
// searches forward from restore point p.
func (m *restorePointManager) txidAtTime(p protocol.RestorePoint, ms int64) (txid dfs.TxID, when int64, err error) {
	txid, when = p.TxID, p.Time
	first, _ := m.undoLog.Read(p.TxID+1, func(tx dfs.TxID, rec []byte) bool {
		if len(rec) == 0 {
			return true
		}
		at, _, bad := namespace.DecodeUndoRecord(rec, nil)
		if err = bad; err != nil || at > ms {
			return false
		}
		txid, when = tx, at
		return true
	})
	if first > p.TxID+1 {
		err = historyUnavailableError(p)
	}
	return txid, when, err
}

// maxPastPointAttempts limits the attempts to create a restore point for a past transaction, which
// concurrent edits can make fail.
const maxPastPointAttempts = 20

// createRestorePointAtTxID creates a restore point as of txid, given the preceding restore point p.
func (m *restorePointManager) createRestorePointAtTxID(
	ctx context.Context,
	p protocol.RestorePoint,
	txid dfs.TxID,
	timeMillis int64,
) (protocol.RestorePoint, error) {
	if p.TxID == txid && p.Auto {
		return p, nil
	}
	if err := m.safeMode.RejectIfInSafeMode("look up transaction "+strconv.FormatUint(uint64(txid), 10), "", time.Now()); err != nil {
		return p, err // safe mode forbids creating a restore point
	}
	for range maxPastPointAttempts {
		m.nsMu.RLock()
		until := m.ns.NextRestorePointTxID(txid)
		rollbacks := m.ns.RollbacksAfter(until)
		m.nsMu.RUnlock()
		if until == 0 {
			if err := m.proposeRestorePointOp(ctx, &op.DirSnapshot{Action: op.SnapshotCreate, Flags: op.SnapshotInHistoryWindow}); err != nil {
				return p, err
			}
			continue
		}
		o, err := m.buildRestorePointOpFromUndoLog(p, txid, timeMillis, until, rollbacks)
		if err != nil {
			return p, err
		}
		o.Head = op.Head{Time: m.host.NowMillis()}
		result, err := m.host.Propose(ctx, o)
		if dfs.Is(err, dfs.Conflict) {
			continue
		}
		d, ok := result.(*op.SnapshotResult)
		if err != nil || !ok {
			return p, err
		}
		for _, old := range m.requested.markUsedAndEvictExpired(txid, time.Now()) {
			m.deleteRestorePoint(ctx, "@"+strconv.FormatUint(uint64(old), 10))
		}
		return protocol.RestorePoint{Name: d.Name, Time: o.When, TxID: txid, Auto: true}, nil
	}
	return p, &dfs.Error{Kind: dfs.Retriable, Msg: "Restore points keep changing. Try again."}
}

// buildRestorePointOpFromUndoLog returns the edit that creates a restore point for the past
// transaction txid. It derives that state from the undo records of later transactions.
func (m *restorePointManager) buildRestorePointOpFromUndoLog(
	p protocol.RestorePoint,
	txid dfs.TxID,
	timeMillis int64,
	nextPointTxID dfs.TxID,
	rollbacks []dfs.TxID,
) (*op.Recall, error) {
	c, size := namespace.NewUndoCollector(txid, timeMillis, nextPointTxID), 0
	var err error
	first, last := m.undoLog.Read(txid+1, func(tx dfs.TxID, rec []byte) bool {
		if tx <= nextPointTxID {
			size += len(rec)
			err = c.AddUndoRecord(rec)
		}
		return err == nil && tx < nextPointTxID && size < dfs.MaxRecord/2
	})
	for _, turn := range rollbacks {
		if err == nil {
			m.undoLog.Read(turn, func(_ dfs.TxID, rec []byte) bool {
				size += len(rec)
				err = c.AddRollback(turn, rec)
				return false
			})
		}
	}
	switch {
	case err != nil:
		return nil, err
	case first > txid+1 || (last < nextPointTxID && size < dfs.MaxRecord/2):
		return nil, historyUnavailableError(p)
	case size >= dfs.MaxRecord/2:
		return nil, dfs.Errorf(
			dfs.Other,
			"Too much has changed between transaction %d and the next restore point, %d. The last one before is %s.",
			txid,
			nextPointTxID,
			p.Name,
		)
	}
	return c.RetroactiveRestorePointOp(), nil
}

// resolveRestorePointNameLocked maps a time or transaction, such as @18.00, @90m or @4711, to a
// restore point's name, and returns other names unchanged. It may release the namespace lock to
// create the restore point, so call it before reading the namespace.
func (m *restorePointManager) resolveRestorePointNameLocked(name string, requestTime time.Time, forMutation bool) (string, error) {
	if slices.ContainsFunc(m.ns.RestorePoints(), func(p protocol.RestorePoint) bool { return p.Name == name }) {
		return name, nil
	}
	req := &control.RollbackRequest{}
	now, text := m.host.wallTime(requestTime).In(m.zone), name[1:]
	when, ok := protocol.ParseTime(text, now)
	if !ok {
		when, ok = protocol.ParseTime(strings.ReplaceAll(text, ".", ":"), now)
	}
	if txid, err := strconv.ParseUint(text, 10, 64); err == nil {
		req.TxID = dfs.TxID(txid)
	} else if !ok {
		return name, nil
	}
	req.Time = when.UnixMilli()
	if forMutation {
		// Past states are read-only and this mutation will be rejected, so don't create a restore
		// point.
		return name, nil
	}
	m.nsMu.RUnlock()
	defer m.nsMu.RLock()
	p, err := m.findOrCreateRestorePoint(context.Background(), req)
	return p.Name, err
}
