package redundancy

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"
	"time"

	"redoubt/internal/lab/redundancy/result"
)

// measureNodeFailure stops one or more machines together and measures the effects. With --full it
// also measures the repair: on an idle cluster for one node, and under read load for a rack.
func (bc *benchCluster) measureNodeFailure(ctx context.Context, f result.Fault, r *result.FaultResult) error {
	h, err := bc.fetchDataDistribution(ctx, bc.allFileNumbers())
	if err != nil {
		return err
	}
	victims, untested := bc.chooseVictimNodes(f, h, bc.newVictimSelectionRand(f))
	r.Untested = untested
	if untested != "" {
		return nil
	}
	if err := bc.recordFailedComponents(r, collectDisks(victims), machineNames(victims)...); err != nil || r.Untested != "" {
		return err
	}
	if err := bc.predictLoss(ctx, r, collectDisks(victims)); err != nil {
		return err
	}
	survivors := slices.DeleteFunc(slices.Clone(bc.nodes), func(m *machine) bool {
		return slices.Contains(victims, m)
	})
	bytesBefore, err := bc.storedBytesOnNodes(survivors)
	if err != nil {
		return err
	}
	begin := time.Now()
	if err := forEachMachine(victims, func(m *machine) error {
		m.link.Disconnect()
		return bc.cluster.DataNodeHandle(m.index).Stop()
	}); err != nil {
		return err
	}
	if err := bc.measureDegradedRead(ctx, r); err != nil {
		return err
	}
	if bc.cfg.Setup.Full && (f == result.Node || f == result.Rack) {
		if err := bc.measureNodeRecovery(ctx, survivors, bytesBefore, begin, r); err != nil {
			return err
		}
	}
	bc.reportStep("restarting the lost nodes")
	return forEachMachine(victims, func(m *machine) error {
		m.link.Reconnect()
		return bc.cluster.DataNodeHandle(m.index).Start(ctx)
	})
}

// measureNodeRecovery measures detection and repair on the surviving machines and, after a single
// node failure, also writes. bytesBefore is what the survivors stored before the fault.
func (bc *benchCluster) measureNodeRecovery(ctx context.Context, survivors []*machine, bytesBefore int64, failedAt time.Time, r *result.FaultResult) error {
	err := bc.waitFor(ctx, "the loss to be detected", func() (bool, string) {
		n := bc.blockStats().Nodes
		return n.Live == len(survivors), fmt.Sprintf("%d nodes are alive", n.Live)
	})
	if err != nil {
		return err
	}
	r.Repair.Detect = time.Since(failedAt).Seconds()
	if err := bc.measureRepair(ctx, collectDisks(survivors), bytesBefore, r.Fault == result.Rack, r); err != nil || r.Fault == result.Rack {
		return err
	}
	if len(survivors) == 0 || bc.layout.Striped && len(survivors) < bc.layout.Data {
		r.Note = appendNote(r.Note, "too few nodes were left to write")
		return nil
	}
	return bc.measureDegradedWrite(ctx, r)
}

// forEachMachine calls do concurrently for all machines and joins the errors.
func forEachMachine(machines []*machine, do func(*machine) error) error {
	errs := make([]error, len(machines))
	var wg sync.WaitGroup
	for i, m := range machines {
		wg.Go(func() { errs[i] = do(m) })
	}
	wg.Wait()
	return errors.Join(errs...)
}
