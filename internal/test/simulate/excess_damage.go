package simulate

import (
	"bytes"
	"cmp"
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"hash/crc32"
	"time"

	"redoubt/dfs"
	"redoubt/internal/protocol"
	"redoubt/internal/test/simnet"
	"redoubt/internal/wire/control"
	"redoubt/vfs"
)

func (s Shape) losesEdits() bool { return s.LoseEdits && s.NameNodes == 1 }
func (s Shape) losesBlock() bool { return s.LoseBlock && s.ArrayDisks == 0 }

// hasOtherEnding reports whether the run ends with another loss than that of the name directories.
func (s Shape) hasOtherEnding() bool { return s.LoseEdits || s.LoseBlock || s.LoseDataNodes > 0 }

// exceedTolerance ends a run with more damage than the cluster tolerates, if the plan asks for it.
// The cluster must not make it worse.
func (r *runner) exceedTolerance(ctx context.Context) {
	ctx, cancel := context.WithTimeout(ctx, hangTimeout)
	defer cancel()
	var err error
	switch s := r.plan.Shape; {
	case s.losesEdits():
		r.log.Info("PLAN: losing edits")
		err = r.cluster.checkLostEditsAreDetected(ctx, r.plan.Seed&1 != 0, r.plan.Seed&2 != 0)
	case s.LoseNameDirs:
		err = r.checkNameDirsAreRestored(ctx)
	case s.losesBlock():
		r.log.Info("PLAN: losing a block")
		if err = r.waitForRepairs(ctx); err == nil {
			err = r.checkLostBlockIsKept(ctx)
		}
	case s.LoseDataNodes > 0:
		err = r.checkSurvivorsAreProtected(ctx)
		r.collectViolations() // nothing was destroyed, so the other checks still apply
	}
	if err != nil {
		r.violations = append(r.violations, Violation{Check: "excess-damage", Detail: err.Error()})
	}
}

// checkSurvivorsAreProtected cuts the power of more DataNodes than a scheme tolerates. It returns
// an error unless every block that is still readable regains its redundancy. The DataNodes then
// return, and must bring the other blocks back.
func (r *runner) checkSurvivorsAreProtected(ctx context.Context) error {
	time.Sleep(2 * parityIdleTime)
	if err := r.waitForRepairs(ctx); err != nil {
		return err
	}
	in := r.cluster.newInjection(Fault{Pick: r.plan.Seed})
	victims := r.pickDataNodesOfStripe(in, r.plan.Shape.LoseDataNodes)
	r.log.Info("PLAN: losing DataNodes", "victims", victims)
	for _, n := range victims {
		in.onEnd(in.powerOff(n))
	}
	if err := r.waitForRepairs(ctx); err != nil {
		return fmt.Errorf("without %v: %w", victims, err)
	}
	return r.healAndVerify(ctx)
}

// pickDataNodesOfStripe returns count DataNodes. It prefers those that hold a random block or its
// stripe, so that their loss exceeds what the block's scheme tolerates.
func (r *runner) pickDataNodesOfStripe(in *injection, count int) (picked []*Node) {
	var holders []*Node
	nn := r.cluster.NameNode()
	if b := in.pickBlock(nn); b != nil {
		stripe, _ := listStripe(&b.BlockHealth, findParityGroup(nn.ParityGroups(), b.ID))
		for _, stored := range stripe {
			for _, replica := range r.inspector.readAllReplicas(stored.ID) {
				holders = append(holders, replica.node)
			}
		}
	}
	for others := r.cluster.DataNodes; len(picked) < count; {
		n := cmp.Or(pickOne(in, holders), pickOne(in, others))
		picked, holders, others = append(picked, n), cloneWithout(holders, n), cloneWithout(others, n)
	}
	return picked
}

// checkLostEditsAreDetected restarts a single NameNode on old copies of all its name directories,
// which lack an edit that the DataNodes have heard of. It returns an error unless the NameNode
// stays in safe mode. The cluster must be at rest, and is unusable afterwards.
func (c *Cluster) checkLostEditsAreDetected(
	ctx context.Context, loseEpoch, restartDataNodes bool,
) error {
	const twoHeartbeats = 2 * time.Second
	n := c.NameNodes[0]
	blocks, err := listBlocks(ctx, n.NameNode())
	if countFunc(blocks, func(b namespaceBlock) bool { return b.path != "" }) < 2 {
		return err // with so few blocks, safe mode ends before a DataNode registers
	}
	for _, d := range n.Disks {
		d.saveBackup()
	}
	if loseEpoch {
		c.restartProcess(n)
	}
	err = c.retryUntilSuccess(ctx, func(context.Context) error { return c.runOnLeader(logEdit) })
	if err == nil {
		err = c.waitForRegistrations(ctx)
	}
	if err != nil {
		return err
	}
	time.Sleep(twoHeartbeats)
	c.Kill(n, simnet.Reset)
	for _, d := range n.Disks {
		_, backup := d.history()
		d.setContents(backup)
	}
	if restartDataNodes { // leave the evidence only on the volumes
		for _, dataNode := range c.DataNodes {
			c.stopGracefully(dataNode.currentIncarnation())
			c.startInBackground(dataNode)
		}
	}
	if err := c.startNode(ctx, n); err != nil {
		return fmt.Errorf("start on old name directories: %w", err)
	}
	time.Sleep(2 * twoHeartbeats)
	if c.runOnLeader(logEdit) == nil {
		return errors.New("the NameNode accepts edits although it has lost others")
	}
	return nil
}

func (c *Cluster) waitForRegistrations(ctx context.Context) error {
	return c.waitUntil(ctx, "a DataNode does not register", func() bool {
		return len(c.NameNode().Datanodes(dfs.ReportLive)) >= len(c.DataNodes)
	})
}

// checkLostBlockIsKept corrupts every replica of a block. If parity protects the block, it also
// gives another block of the stripe wrong bytes with valid checksums. It returns an error if the
// cluster then deletes all replicas or reconstructs wrong bytes.
func (r *runner) checkLostBlockIsKept(ctx context.Context) error {
	const repairTime = 8 * time.Second
	nn := r.cluster.NameNode()
	in := r.cluster.newInjection(Fault{Pick: r.plan.Seed})
	b := in.pickBlock(nn)
	if b == nil || b.path == "" || b.Length == 0 {
		return nil
	}
	stripe := listStoredBlocks(&b.BlockHealth)
	lost := stripe[0]
	if g := findParityGroup(nn.ParityGroups(), b.ID); g != nil {
		stripe = listParityGroupBlocks(g)
	}
	before := r.inspector.readAllReplicas(lost.ID)
	var errs []error
	for _, replica := range before {
		errs = append(errs, corruptFirstChunk(replica, false))
	}
	// Erasure coding needs a second parity block to detect valid checksums of wrong bytes.
	forge := b.EC == nil || b.EC.Parity > 1
	for _, replica := range r.inspector.readAllReplicas(pickOne(in, cloneWithout(stripe, lost)).ID) {
		errs = append(errs, corruptFirstChunk(replica, forge))
	}
	suspect := protocol.BadBlock{Block: b.Block}
	for _, replica := range b.Replicas {
		suspect.Nodes = append(suspect.Nodes, replica.Node.DataNodeID)
	}
	errs = append(errs, nn.BadBlocks(ctx, &control.BadBlocksRequest{Blocks: []protocol.BadBlock{suspect}}))
	time.Sleep(repairTime)
	after := r.inspector.readAllReplicas(lost.ID)
	if len(after) == 0 {
		errs = append(errs, fmt.Errorf("the last replica of %v was deleted", lost))
	}
	for _, replica := range after {
		if replica.matches(lost) && !bytes.Equal(replica.data, before[0].data) {
			errs = append(errs, fmt.Errorf("%v was repaired with wrong bytes: %v", lost, replica))
		}
	}
	return errors.Join(errs...)
}

// corruptFirstChunk flips a bit of a replica. If forge is set, it also updates the checksum.
func corruptFirstChunk(r diskReplica, forge bool) error {
	const metaHeaderSize = 7
	if len(r.data) == 0 {
		return nil
	}
	disk := r.volume.Current()
	data := bytes.Clone(r.data)
	data[0] ^= 1
	if err := rewriteChangedSectors(disk, r.dataFile, r.data, data); err != nil || !forge {
		return err
	}
	meta, err := vfs.ReadFile(disk, r.metaFile, maxFileSize)
	if err != nil {
		return err
	}
	forged := bytes.Clone(meta)
	sum := crc32.Checksum(data[:min(len(data), sectorSize)], protocol.Castagnoli)
	binary.BigEndian.PutUint32(forged[metaHeaderSize:], sum)
	return rewriteChangedSectors(disk, r.metaFile, meta, forged)
}
