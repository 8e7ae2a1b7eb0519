package simulate

import (
	"context"
	"errors"
	"path"
	"slices"
	"strings"
	"time"

	"redoubt/internal/protocol"
	"redoubt/internal/test/deterministic"
	"redoubt/internal/test/faultfs"
	"redoubt/internal/test/simnet"
	"redoubt/vfs"
)

// killProcess kills a node's process, as SIGKILL does, and restarts it when the fault ends.
func killProcess(in *injection, n *Node) {
	if !n.IsAlive() {
		return
	}
	in.reportInjected("%v", n)
	release := in.c.preventRestart(n)
	in.c.Kill(n, simnet.Reset)
	in.onEnd(release)
}

// powerOff cuts a node's power, and returns a function that restores it. Each disk loses either all
// of its unsynced changes or a random subset.
func (in *injection) powerOff(n *Node) (restore func()) {
	restore = in.c.preventRestart(n)
	in.c.reportUnsyncedLoss(n)
	in.c.markDead(n.currentIncarnation(), simnet.Silent)
	for _, d := range n.Disks {
		in.c.writeBackCorruptedBlocks(d)
		d.losePower(uint64(in.randomInt(1<<20) * in.randomInt(2)))
	}
	return restore
}

// writeBackCorruptedBlocks syncs the open replicas on d that were never synced, if a fault has
// corrupted a replica of their block. A power failure would otherwise destroy another replica of
// it, which the plan's damage budget does not count.
func (c *Cluster) writeBackCorruptedBlocks(d *Disk) {
	c.mu.Lock()
	corrupted := c.corrupted
	c.mu.Unlock()
	mem := d.Current()
	for _, name := range d.listFiles(func(name string) bool {
		file, ok := parseReplicaPath(name)
		if !ok || file.finalized || file.id.IsStriped() || !slices.Contains(corrupted, file.id) {
			return false
		}
		dataFile := path.Join(path.Dir(name), file.id.String())
		synced, _ := vfs.ReadFile(d.CloneDurable(), dataFile, maxFileSize) // it may not exist
		return len(synced) == 0
	}) {
		if f, err := mem.OpenWrite(name); err == nil {
			// A file system in memory has no reason to fail.
			_ = errors.Join(f.Sync(), f.Close(), mem.SyncDir(path.Dir(name)))
		}
	}
}

// failPower cuts a node's power until the fault ends. The node's process may already be dead.
func failPower(in *injection, n *Node) {
	in.reportInjected("%v", n)
	in.onEnd(in.powerOff(n))
}

// failPowerEverywhere cuts the power of all nodes at the same instant.
func failPowerEverywhere(in *injection) {
	in.reportInjected("all nodes")
	for _, n := range in.c.allNodes() {
		failPower(in, n)
	}
}

// failPowerOfDataNodes cuts the power of all DataNodes, while the NameNodes keep running.
func failPowerOfDataNodes(in *injection) {
	in.reportInjected("all DataNodes")
	for _, n := range in.c.DataNodes {
		failPower(in, n)
	}
}

// killThenFailPower kills and restarts a process, and cuts the power when the fault ends. The new
// process must not mistake the unsynced data that it finds for durable data.
func killThenFailPower(in *injection, n *Node) {
	in.reportInjected("%v", n)
	in.c.restartProcess(n)
	in.onEnd(func() { in.powerOff(n)() })
}

// afterDiskOp calls strike once, after a random one of the next few successful disk operations that
// satisfy match.
func (in *injection) afterDiskOp(maxOps int, match func(*Disk, faultfs.Op) bool,
	inject func(*Disk),
) {
	isDue := in.newRandomCountdown(maxOps)
	in.observe(Observer{AfterDiskOp: func(d *Disk, op faultfs.Op, err error) {
		if err == nil && match(d, op) && isDue() {
			inject(d)
		}
	}})
}

// failPowerAfterRename cuts the power between a rename and the sync of its directory.
func failPowerAfterRename(in *injection, role nodeRole) {
	in.afterDiskOp(4, func(d *Disk, op faultfs.Op) bool {
		return op.Kind == faultfs.Rename && in.c.hasRole(d.Node, role)
	}, func(d *Disk) { failPower(in, d.Node) })
}

// failPowerBetweenNameDirs cuts a NameNode's power right after an edit log sync, when the other
// name directory may still lack those edits.
func failPowerBetweenNameDirs(in *injection) {
	in.afterDiskOp(4, func(_ *Disk, op faultfs.Op) bool {
		return op.Kind == faultfs.Sync && isEditLog(op.Name)
	}, func(d *Disk) { failPower(in, d.Node) })
}

// tearWrite cuts the power in the middle of a write. The first part of it reaches the disk.
func tearWrite(in *injection, role nodeRole) {
	isDue := in.newRandomCountdown(6)
	in.addDiskRule(func(d *Disk, op faultfs.Op) diskOutcome {
		if op.Kind != faultfs.Write || op.Len < 2 || !in.c.hasRole(d.Node, role) || !isDue() {
			return diskOutcome{}
		}
		return diskOutcome{err: vfs.ErrPowerOff, written: 1 + in.randomInt(op.Len-1), after: func() {
			in.reportInjected("%v %s", d.Node, op)
			release := in.c.preventRestart(d.Node)
			in.c.Kill(d.Node, simnet.Silent)
			d.setContents(d.CloneCurrent())
			failPower(in, d.Node)
			release()
		}}
	})
}

// failPowerSoon cuts a node's power after one of its next few changes to a disk.
func (in *injection) failPowerSoon(n *Node, maxDiskOps int) {
	in.afterDiskOp(maxDiskOps, func(d *Disk, op faultfs.Op) bool {
		return d.Node == n && op.IsMutation()
	}, func(*Disk) { failPower(in, n) })
}

// crashDuringStartup cuts a node's power, and cuts it again while the node recovers from that.
func crashDuringStartup(in *injection, n *Node) {
	restore := in.powerOff(n)
	in.failPowerSoon(n, 12)
	restore()
}

// beforeNextCommand calls strike once, just before any DataNode next executes a command of one of
// the given kinds.
func (in *injection) beforeNextCommand(inject func(*Node, protocol.Command), kinds ...protocol.CommandKind) {
	isDue := in.newRandomCountdown(1)
	in.observe(Observer{Command: func(n *Node, _ uint64, cmd protocol.Command) {
		if slices.Contains(kinds, cmd.Kind) && isDue() {
			inject(n, cmd)
		}
	}})
}

// crashDuringBlockRecovery cuts the power of the primary DataNode, of another DataNode or of the
// active NameNode while the replicas of a block are being recovered.
func crashDuringBlockRecovery(in *injection) {
	in.beforeNextCommand(func(primary *Node, _ protocol.Command) {
		in.afterDiskOp(6, func(d *Disk, op faultfs.Op) bool {
			return op.IsMutation() && in.c.hasRole(d.Node, roleDataNode)
		}, func(d *Disk) {
			if victim := pickOne(in, []*Node{primary, d.Node, in.c.Leader()}); victim != nil {
				failPower(in, victim)
			}
		})
	}, protocol.CmdRecover)
}

// pauseDuringBlockRecovery pauses the primary DataNode of a block recovery, so that a later
// recovery can overtake it.
func pauseDuringBlockRecovery(in *injection) {
	in.beforeNextCommand(func(primary *Node, _ protocol.Command) {
		isDue := in.newRandomCountdown(6)
		in.observe(Observer{Message: func(from, _ string) {
			if from == primary.IP && isDue() {
				pauseProcess(in, primary)
			}
		}})
	}, protocol.CmdRecover)
}

// crashDuringReconstruction cuts the power of a DataNode while it writes a parity block or a
// reconstructed block.
func crashDuringReconstruction(in *injection) {
	in.beforeNextCommand(func(n *Node, _ protocol.Command) { in.failPowerSoon(n, 10) }, protocol.CmdReconstruct)
}

// crashDuringStripeWrite cuts the power of all DataNodes during a write to an erasure-coded file,
// so that its data and parity blocks have inconsistent lengths.
func crashDuringStripeWrite(in *injection) {
	in.afterDiskOp(8, func(_ *Disk, op faultfs.Op) bool {
		return op.Kind == faultfs.Write && strings.Contains(op.Name, "/rbw/blk_-")
	}, func(*Disk) { failPowerOfDataNodes(in) })
}

// pauseProcess simulates a paused process by blocking its network traffic and, if
// [deterministic.Enabled], its disk I/O. Its timers still expire, as they would in a real pause.
func pauseProcess(in *injection, n *Node) {
	if !n.IsAlive() {
		return
	}
	isolateNode(in, n)
	if deterministic.Enabled() {
		l := n.currentIncarnation()
		in.addDiskRule(func(d *Disk, _ faultfs.Op) diskOutcome {
			if d.Node != n || n.currentIncarnation() != l {
				return diskOutcome{}
			}
			return diskOutcome{stall: in.ctx.Done()}
		})
	}
}

// pauseDataNodes pauses all DataNodes, while the NameNodes keep running.
func pauseDataNodes(in *injection) {
	in.reportInjected("all DataNodes")
	for _, n := range in.c.DataNodes {
		pauseProcess(in, n)
	}
}

// jumpClock sets a NameNode's wall clock forward or back until the fault ends.
func jumpClock(in *injection, n *Node) {
	jump := pickOne(in, []time.Duration{time.Minute, 2 * time.Hour, 365 * 24 * time.Hour})
	if in.randomInt(2) == 0 {
		jump = -jump
	}
	in.reportInjected("%v by %v", n, jump)
	n.clockOffset.Add(int64(jump))
	in.onEnd(func() { n.clockOffset.Add(-int64(jump)) })
}

// stopProcess shuts a node down gracefully, and starts it when the fault ends.
func stopProcess(in *injection, n *Node) {
	if !n.IsAlive() {
		return
	}
	in.reportInjected("%v", n)
	release := in.c.preventRestart(n)
	l := n.currentIncarnation()
	in.c.runTask(func() {
		in.c.stopGracefully(l)
		in.onEnd(release)
	})
}

// runRollingRestart restarts the running nodes one at a time: the standby NameNodes, the active
// one, and then the DataNodes. Ending the fault does not stop it.
func runRollingRestart(in *injection) {
	order := slices.Concat(in.c.listStandbysThenLeader(), in.c.DataNodes)
	in.reportInjected("all nodes")
	in.c.runTask(func() {
		for _, n := range order {
			in.c.restartGracefully(n, in.c.stopGracefully)
		}
	})
}

func (c *Cluster) listStandbysThenLeader() []*Node {
	if leader := c.Leader(); leader != nil {
		return append(cloneWithout(c.NameNodes, leader), leader)
	}
	return c.NameNodes
}

// restartGracefully stops a node's process with stop and starts it again, if it runs.
func (c *Cluster) restartGracefully(n *Node, stop func(*incarnation)) {
	if !n.IsAlive() || c.ctx.Err() != nil {
		return
	}
	release := c.preventRestart(n)
	stop(n.currentIncarnation())
	release()
	// Another fault may keep this node down, so wait only briefly.
	ctx, cancel := context.WithTimeout(c.ctx, 3*time.Second)
	defer cancel()
	_ = c.waitUntil(ctx, "", func() bool { return c.isServing(n) })
}
