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
func (bc *benchCluster) measureNodeFailure(
	ctx context.Context,
	fault result.Fault,
	res *result.FaultResult,
) error {
	dist, err := bc.fetchDataDistribution(ctx, bc.allFileNumbers())
	if err != nil {
		return err
	}
	victims, untested := bc.chooseVictimNodes(fault, dist, bc.newVictimSelectionRand(fault))
	res.Untested = untested
	if untested != "" {
		return nil
	}

	err = bc.recordFailedComponents(res, collectDisks(victims), machineNames(victims)...)
	if err != nil || res.Untested != "" {
		return err
	}
	if err := bc.predictLoss(ctx, res, collectDisks(victims)); err != nil {
		return err
	}

	survivors := slices.DeleteFunc(slices.Clone(bc.nodes), func(m *machine) bool {
		return slices.Contains(victims, m)
	})
	bytesBefore, err := bc.storedBytesOnNodes(survivors)
	if err != nil {
		return err
	}

	failedAt := time.Now()
	err = forEachMachine(victims, func(m *machine) error {
		m.link.Disconnect()
		return bc.cluster.DataNodeHandle(m.index).Stop()
	})
	if err != nil {
		return err
	}

	if err := bc.measureDegradedRead(ctx, res); err != nil {
		return err
	}
	if bc.cfg.Setup.Full && (fault == result.Node || fault == result.Rack) {
		if err := bc.measureNodeRecovery(ctx, survivors, bytesBefore, failedAt, res); err != nil {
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
func (bc *benchCluster) measureNodeRecovery(
	ctx context.Context,
	survivors []*machine,
	bytesBefore int64,
	failedAt time.Time,
	res *result.FaultResult,
) error {
	err := bc.waitFor(ctx, "the loss to be detected", func() (bool, string) {
		nodes := bc.blockStats().Nodes
		return nodes.Live == len(survivors), fmt.Sprintf("%d nodes are alive", nodes.Live)
	})
	if err != nil {
		return err
	}
	res.Repair.Detect = time.Since(failedAt).Seconds()

	isRack := res.Fault == result.Rack
	err = bc.measureRepair(ctx, collectDisks(survivors), bytesBefore, isRack, res)
	if err != nil || isRack {
		return err
	}

	if len(survivors) == 0 || bc.layout.Striped && len(survivors) < bc.layout.Data {
		res.Note = appendNote(res.Note, "too few nodes were left to write")
		return nil
	}
	return bc.measureDegradedWrite(ctx, res)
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
