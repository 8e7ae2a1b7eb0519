package redundancy

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"
	"time"

	"redoubt/dfs"
	"redoubt/internal/lab/redundancy/result"
)

// measureNodeFailure stops one or more machines together and measures the effects. With --full it
// also measures the repair after the loss of one node or of a rack.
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

	victimUUIDs := bc.dataNodeUUIDs(victims)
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
		if err := bc.declareDead(ctx, victimUUIDs); err != nil {
			return err
		}
		res.Repair.Detect = time.Since(failedAt).Seconds()

		if err := bc.measureNodeRecovery(ctx, survivors, bytesBefore, res); err != nil {
			return err
		}
	}

	bc.reportStep("restarting the lost nodes")
	return forEachMachine(victims, func(m *machine) error {
		m.link.Reconnect()
		return bc.cluster.DataNodeHandle(m.index).Start(ctx)
	})
}

// dataNodeUUIDs returns the IDs by which the NameNode knows the DataNodes of running machines.
func (bc *benchCluster) dataNodeUUIDs(machines []*machine) (uuids []string) {
	for _, m := range machines {
		uuids = append(uuids, bc.cluster.DataNode(m.index).DataNode().ID().UUID)
	}
	return uuids
}

// declareDead waits until the given DataNodes have been silent for Config.DeadAfter, and has the
// NameNode declare them dead. All machines share the host's disk, which can stall for longer than
// that, so an ordinary timeout would add healthy DataNodes to the fault.
func (bc *benchCluster) declareDead(ctx context.Context, uuids []string) error {
	nameNode := bc.cluster.NameNode()
	isVictim := func(id dfs.DataNodeID) bool { return slices.Contains(uuids, id.UUID) }

	err := bc.waitFor(ctx, "the loss to be detected", func() (bool, string) {
		silent := 0
		for _, node := range nameNode.DataNodeStates() {
			if node.Stale && isVictim(node.Info.DataNodeID) {
				silent++
			}
		}
		return silent == len(uuids), fmt.Sprintf("%d of %d nodes are stale", silent, len(uuids))
	})
	if err == nil {
		nameNode.ExpireDataNodes(isVictim)
	}
	return err
}

// measureNodeRecovery measures the repair on the surviving machines and, after a single node
// failure, also writes. bytesBefore is what the survivors stored before the fault.
func (bc *benchCluster) measureNodeRecovery(
	ctx context.Context,
	survivors []*machine,
	bytesBefore int64,
	res *result.FaultResult,
) error {
	// No client reads meanwhile, because the counters can't tell its traffic from that of the repair.
	err := bc.measureRepair(ctx, collectDisks(survivors), bytesBefore, false, res)
	if err != nil || res.Fault == result.Rack {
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
