package blockmanager

import (
	"errors"
	"fmt"
	"reflect"
	"slices"

	"redoubt/dfs"
	"redoubt/internal/namenode/planner"
	"redoubt/internal/protocol"
	"redoubt/internal/protocol/replicadigest"
)

// CheckInvariants recomputes all of the Manager's counters from its records and returns an error
// for each mismatch. Tests call it after every step.
func (m *Manager) CheckInvariants() error {
	m.mu.Lock()
	defer m.mu.Unlock()

	c := invariantChecker{m: m, slots: map[*storage]int64{}, unseen: map[*storage]int64{}}
	c.digests = make([]replicadigest.Digest, len(m.replicas.storages))

	var cursor uint64
	for range m.replicas.index.Len() {
		c.checkBlockRecord(m.replicas.nextRecord(&cursor))
	}
	for _, n := range m.replicas.freeRecords {
		if r := m.replicas.recordAt(n); *r != (blockRecord{}) {
			c.expectEqual("an unused record", *r, blockRecord{})
		}
	}

	c.expectEqual(
		"replicas, safe blocks, excess replicas, records",
		[4]int64{m.totalReplicas, m.safe, m.excess, m.replicas.used},
		[4]int64{c.total, c.safe, c.excess, c.used},
	)
	c.expectEqual("blocks by priority", m.queues.counts, c.levels)
	c.expectEqual("blocks by wait reason", m.queues.waiting, c.waiting)
	c.expectEqual("recoveries", m.recoveries, c.recoveries)
	c.checkStorageCounters()
	c.checkNodeCounters()
	return errors.Join(c.errs...)
}

// invariantChecker accumulates the counts and errors of CheckInvariants.
type invariantChecker struct {
	m                         *Manager
	errs                      []error
	levels                    [planner.NumPriorities]int64
	waiting                   [planner.NumWaitReasons]int64
	total, safe, excess, used int64
	recoveries                int64
	slots, unseen             map[*storage]int64
	digests                   []replicadigest.Digest // by storage number - 1
}

func (c *invariantChecker) expectEqual(what string, counted, found any) {
	if counted != found {
		c.errs = append(c.errs, fmt.Errorf("blockmanager: %s: counted %v, found %v", what, counted, found))
	}
}

func (c *invariantChecker) checkBlockRecord(id dfs.BlockID, record *blockRecord) {
	m := c.m
	c.used++

	seen := map[replicaSlot]bool{}
	corrupt := 0
	for _, slot := range m.replicas.appendReplicaSlots(nil, record) {
		s := m.replicas.storageOfReplica(slot)
		c.expectEqual(fmt.Sprint(id, " twice on a volume"), false, seen[slot&slotStorage])
		seen[slot&slotStorage] = true
		if s == nil {
			c.expectEqual(fmt.Sprint(id, " on a removed volume"), nil, slot)
			continue
		}

		c.slots[s]++
		c.expectEqual("index of a storage", id, s.replicas.next(id-1))
		c.total++
		if slot&slotEpoch != s.fullReport.epoch {
			c.unseen[s]++
		}
		if slot&slotExcess != 0 {
			c.excess++
		}
		if slot&slotCorrupt != 0 {
			corrupt++
		} else {
			c.digests[s.num-1].Toggle(id)
		}
	}

	c.expectEqual(fmt.Sprint(id, " corrupt"), len(m.replicas.corrupt[id]), corrupt)
	flags := []struct {
		name string
		flag uint32
		set  bool
	}{
		{"corrupt", flagCorrupt, corrupt > 0},
		{"open", flagOpen, m.open[id] != nil},
		{"pending reconstruction", flagRepair, m.repairs[id] != nil},
	}
	for _, f := range flags {
		c.expectEqual(fmt.Sprint("flag of ", id, " ", f.name), record.flags&f.flag != 0, f.set)
	}

	if reason := record.waitReason(); reason != planner.NotWaiting {
		c.waiting[reason]++
	}

	if open := m.open[id]; open != nil {
		hasDeadline := m.pending.find(protocol.CmdNone, nil, id) != nil
		c.expectEqual(fmt.Sprint(id, " has a deadline for its pipeline"), hasDeadline, open.complete)
		for _, replica := range open.replicas {
			c.expectEqual("open blocks of a storage", id, replica.storage.open.next(id-1))
		}
		if open.recoveryID != 0 {
			c.recoveries++
		}
	}

	if record.flags&flagSafe != 0 {
		c.safe++
		if meta, ok := m.src.Block(id); ok { // a block deleted from the namespace may still have a record
			c.expectEqual(fmt.Sprint("state of ", id, ", which is safe"), meta.State, protocol.BlockCompleted)
		}
	}
	if level := record.repairPriority(); level >= 0 {
		c.levels[level]++
	}

	meta, ok := m.src.Block(id)
	if ok && meta.State == protocol.BlockCompleted && m.isExactlyReplicated(record, &meta) {
		stripe, block := m.loadPlannerBlockWithMeta(id, meta, nil)
		plan := stripe.Plan(block, planner.Options{})
		empty := reflect.DeepEqual(plan, planner.Plan{Priority: planner.PriorityNone})
		c.expectEqual(fmt.Sprint(id, " needs no plan"), true, empty)
	}
}

func (c *invariantChecker) checkStorageCounters() {
	dirty := 0
	for _, s := range c.m.replicas.storages {
		if s == nil {
			continue
		}

		c.expectEqual("replicas on "+s.Report.UUID, s.blocks, c.slots[s])
		c.expectEqual("index of "+s.Report.UUID, int64(len(slices.Collect(s.replicas.all))), c.slots[s])
		for id := range s.open.all {
			hasReplica := c.m.open[id] != nil && c.m.open[id].findReplica(s) != nil
			c.expectEqual("open block of "+s.Report.UUID, true, hasReplica)
		}

		c.expectEqual("digest of "+s.Report.UUID, s.digest.healthy, c.digests[s.num-1])
		if !s.Lost {
			c.expectEqual("replicas not reported yet on "+s.Report.UUID, s.fullReport.unconfirmed, c.unseen[s])
		}
		if s.Lost || s.fullReport.sweeping {
			dirty++
		}
	}
	c.expectEqual("volumes to be swept", c.m.sweep.dirtyStorages, dirty)
}

func (c *invariantChecker) checkNodeCounters() {
	transfers := map[*node]int{}
	for _, repair := range c.m.repairs {
		transfers[repair.node]++
	}

	var removals int64
	var totals nodeTotals
	for _, n := range c.m.registry.nodes {
		share := n.computeShare()
		totals.add(&share.nodeTotals, 1)
		c.expectEqual("transfers of "+n.ID.UUID, n.Transfers, transfers[n])
		removals += int64(n.invalidations.Len())
	}

	c.expectEqual("removals", c.m.removals, removals)
	c.expectEqual("totals of the DataNodes", c.m.registry.totals, totals)

	recounted := c.m.cluster
	recounted.RecountNodes()
	c.expectEqual("DataNodes in service", true, reflect.DeepEqual(c.m.cluster, recounted))
}
