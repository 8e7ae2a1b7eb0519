package simulate

import (
	"bytes"
	"errors"
	"fmt"
	"io/fs"
	"path"
	"slices"
	"strings"
	"sync/atomic"
	"syscall"
	"time"

	"redoubt/client"
	"redoubt/dfs"
	"redoubt/internal/test/simnet"
	"redoubt/vfs"
	"redoubt/vfs/faultfs"
)

// addDiskRule applies a rule until the fault ends.
func (in *injection) addDiskRule(rule diskRule) { in.onEnd(in.c.addDiskRule(rule)) }

// claimFaultyDisk reports whether a fault may make a disk fail or damage it.
//
// An array, or a pair of name directories, tolerates only one bad disk, and even a single error
// takes a disk out of service. So all faults on such a node hit the same disk, until ReplaceLost
// has restored the node's redundancy.
func (c *Cluster) claimFaultyDisk(d *Disk) bool {
	n := d.Node
	if !n.hasArray && !c.isNameNode(n) {
		return true
	}
	n.mu.Lock()
	defer n.mu.Unlock()
	if n.faultyDisk == nil {
		n.faultyDisk = d
	}
	return n.faultyDisk == d
}

// pickDisk returns a disk of the node that may fail and is not lost, or nil if there is none.
func (in *injection) pickDisk(n *Node) *Disk {
	first := in.intN(len(n.Disks))
	for i := range n.Disks {
		if d := n.Disks[(first+i)%len(n.Disks)]; !d.IsLost() && in.c.claimFaultyDisk(d) {
			return d
		}
	}
	return nil
}

// onDisk returns a fault that calls begin with a disk of a node of the given role.
func onDisk(role nodeRole, begin func(*injection, *Disk)) func(*injection) {
	return onNode(role, func(in *injection, n *Node) {
		if d := in.pickDisk(n); d != nil {
			begin(in, d)
		}
	})
}

// strikeDiskOp applies an outcome to one of the next few matching operations of a role's nodes.
func (in *injection) strikeDiskOp(role nodeRole, match func(faultfs.Op) bool,
	strike func(*Disk, faultfs.Op) diskOutcome,
) {
	var skip atomic.Int64
	var struck atomic.Bool
	skip.Store(int64(in.intN(6)))
	in.addDiskRule(func(d *Disk, op faultfs.Op) diskOutcome {
		if !in.c.hasRole(d.Node, role) || !match(op) || skip.Add(-1) >= 0 || struck.Load() ||
			!in.c.claimFaultyDisk(d) || !struck.CompareAndSwap(false, true) {
			return diskOutcome{}
		}
		in.report("%v %s", d.Node, op)
		return strike(d, op)
	})
}

func isSync(op faultfs.Op) bool { return op.Kind == faultfs.Sync || op.Kind == faultfs.SyncDir }

func isEditLog(name string) bool { return strings.HasPrefix(path.Base(name), "edits_") }

// isArrayUnitFile reports whether a file holds stripe units of an array.
func isArrayUnitFile(name string) bool { return strings.Contains(name, "/o/") }

// holdsData reports whether a file holds replicas, checksums, stripe units, edits or an fsimage.
func holdsData(name string) bool {
	base := path.Base(name)
	if strings.HasSuffix(base, ".corrupt") || strings.HasSuffix(base, ".stale") ||
		strings.Contains(name, "/aside/") {
		return false // quarantined
	}
	return strings.HasPrefix(base, "blk_") || strings.HasPrefix(base, "fsimage_") ||
		isEditLog(name) || isArrayUnitFile(name)
}

// holdsDataOrState is like holdsData, but includes the other files from whose corruption a node
// must recover by itself.
func holdsDataOrState(name string) bool {
	base := path.Base(name)
	return holdsData(name) || base == "watermark" || base == "vote" ||
		strings.HasPrefix(base, "log.")
}

// failWrite makes one change to a disk fail. A write may be applied in part.
func failWrite(in *injection, role nodeRole) {
	in.strikeDiskOp(role, func(op faultfs.Op) bool {
		return op.IsMutation() && !isSync(op)
	}, func(_ *Disk, op faultfs.Op) diskOutcome {
		err := pickOne(in, []error{syscall.EIO, syscall.ENOSPC})
		return diskOutcome{err: err, written: in.intN(max(1, op.Len))}
	})
}

// failSync makes one sync fail. As on Linux, the data stays readable but never reaches the disk.
func failSync(in *injection, role nodeRole) {
	in.strikeDiskOp(role, isSync, func(d *Disk, _ faultfs.Op) diskOutcome {
		in.c.reportUnsyncedLoss(d.Node)
		return diskOutcome{err: syscall.EIO, drop: true}
	})
}

// failReads makes one file unreadable until the fault ends.
func failReads(in *injection, role nodeRole) {
	in.strikeDiskOp(role, func(op faultfs.Op) bool {
		return op.Kind == faultfs.Read && holdsData(op.Name)
	}, func(bad *Disk, first faultfs.Op) diskOutcome {
		in.addDiskRule(func(d *Disk, op faultfs.Op) diskOutcome {
			if d == bad && op.Kind == faultfs.Read && op.Name == first.Name {
				return diskOutcome{err: syscall.EIO}
			}
			return diskOutcome{}
		})
		return diskOutcome{err: syscall.EIO}
	})
}

// failReadsAtStartup restarts a NameNode, which reads its files only then, with one unreadable.
func failReadsAtStartup(in *injection, n *Node) {
	failReads(in, roleNameNode)
	in.c.restartProcess(n)
}

// fillDisk makes a disk refuse writes and new files until the fault ends.
func fillDisk(in *injection, full *Disk) {
	in.addDiskRule(func(d *Disk, op faultfs.Op) diskOutcome {
		if d != full || op.Kind != faultfs.Write && op.Kind != faultfs.Create {
			return diskOutcome{}
		}
		in.report("%v", d)
		return diskOutcome{err: syscall.ENOSPC, written: op.Len / 2 * in.intN(2)}
	})
}

// fillAllDisks fills a disk of every DataNode, so that all replicas of a block fail together.
func fillAllDisks(in *injection) {
	for _, n := range in.c.DataNodes {
		if d := in.pickDisk(n); d != nil {
			fillDisk(in, d)
		}
	}
}

// unplugDisk makes every operation on a disk fail until the fault ends. The contents survive.
func unplugDisk(in *injection, unplugged *Disk) {
	in.addDiskRule(func(d *Disk, _ faultfs.Op) diskOutcome {
		if d != unplugged {
			return diskOutcome{}
		}
		in.report("%v", d)
		return diskOutcome{err: syscall.EIO}
	})
}

// slowDownDisk makes a disk's reads, writes and syncs slow until the fault ends.
func slowDownDisk(in *injection, n *Node) {
	slow := pickOne(in, n.Disks)
	limit := pickOne(in, []int{20, 200, 1000})
	in.addDiskRule(func(d *Disk, op faultfs.Op) diskOutcome {
		if d != slow || !op.IsMutation() && op.Kind != faultfs.Read {
			return diskOutcome{}
		}
		in.report("%v by up to %d ms", d, limit)
		return diskOutcome{delay: time.Duration(1+in.intN(limit)) * time.Millisecond}
	})
}

// stallDisk blocks a disk's syncs, or all of its operations, until the fault ends.
func stallDisk(in *injection, n *Node) {
	stalled := pickOne(in, n.Disks)
	onlySyncs := in.intN(2) == 0
	in.addDiskRule(func(d *Disk, op faultfs.Op) diskOutcome {
		if d != stalled || onlySyncs && !isSync(op) {
			return diskOutcome{}
		}
		in.report("%v", d)
		return diskOutcome{stall: in.ctx.Done()}
	})
}

// recheckAfterDamage restarts a NameNode when the fault ends, since it finds damage only then.
// DataNodes find it by reading and scrubbing.
func (in *injection) recheckAfterDamage(n *Node) {
	if in.c.isNameNode(n) {
		in.onEnd(func() { in.c.restartProcess(n) })
	}
}

func isDataWrite(op faultfs.Op) bool { return op.Kind == faultfs.Write && holdsData(op.Name) }

// loseWrite makes a disk acknowledge one write without executing it.
func loseWrite(in *injection, role nodeRole) {
	in.strikeDiskOp(role, isDataWrite, func(d *Disk, op faultfs.Op) diskOutcome {
		in.c.reportDamage(d, op.Name)
		return diskOutcome{divert: func([]byte) { in.recheckAfterDamage(d.Node) }}
	})
}

// misdirectWrite makes a disk put one write into a wrong sector, which belongs to any file.
func misdirectWrite(in *injection, role nodeRole) {
	in.strikeDiskOp(role, isDataWrite, func(d *Disk, op faultfs.Op) diskOutcome {
		in.c.reportDamage(d, op.Name)
		return diskOutcome{divert: func(data []byte) {
			in.damageFile(d, holdsData, func(in *injection, contents []byte) []byte {
				copy(contents[in.pickSector(contents):], data)
				return contents
			})
			in.recheckAfterDamage(d.Node)
		}}
	})
}

// corruption changes the contents of a file, which are not all zero, and returns them.
type corruption func(in *injection, contents []byte) []byte

// pickOffset returns the offset of a byte that is not zero, and so is not in preallocated space.
func (in *injection) pickOffset(contents []byte) int {
	at := in.intN(len(bytes.TrimRight(contents, "\x00")))
	for contents[at] == 0 {
		at++
	}
	return at
}

// pickSector returns the offset of a sector that is not all zero.
func (in *injection) pickSector(contents []byte) int {
	return in.pickOffset(contents) / sectorSize * sectorSize
}

func flipOneBit(in *injection, contents []byte) []byte {
	contents[in.pickOffset(contents)] ^= 1 << in.intN(8)
	return contents
}

func zeroSector(in *injection, contents []byte) []byte {
	at := in.pickSector(contents)
	clear(contents[at:min(at+sectorSize, len(contents))])
	return contents
}

func cutTail(in *injection, contents []byte) []byte {
	if in.intN(2) == 0 {
		return contents[:in.pickSector(contents)]
	}
	return contents[:in.pickOffset(contents)]
}

// markEndOfLog makes a batch of an edit log look like the log's end. That is a byte 0xff in HDFS
// (see HDFS-3540), and preallocated zeros in Redoubt.
func markEndOfLog(in *injection, contents []byte) []byte {
	const batchHeaderSize = 40
	at := max(0, bytes.LastIndex(contents[:in.pickOffset(contents)+1], []byte("BTCH")))
	if in.intN(2) == 0 {
		contents[at] = 0xff
	} else {
		clear(contents[at:min(at+batchHeaderSize, len(contents))])
	}
	return contents
}

// corruptFile returns a fault that silently corrupts one matching file of a node.
func corruptFile(role nodeRole, match func(string) bool, corrupt corruption) func(*injection) {
	return onNode(role, func(in *injection, first *Node) {
		for _, n := range append([]*Node{first}, in.c.nodesWithRole(role)...) {
			if d := in.pickDisk(n); d != nil && in.damageFile(d, match, corrupt) {
				in.recheckAfterDamage(n)
				return
			}
		}
	})
}

// damageFile durably corrupts one matching file on a disk, and reports whether it found one.
func (in *injection) damageFile(d *Disk, match func(string) bool, corrupt corruption) bool {
	name := pickOne(in, d.listFiles(match))
	mem := d.Current()
	const maxSize = 16 << 20
	old, err := vfs.ReadFile(mem, name, maxSize)
	if err != nil || len(bytes.TrimRight(old, "\x00")) == 0 {
		return false
	}
	in.report("%v %s", d.Node, name)
	in.c.reportDamage(d, name)
	err = overwriteChanges(mem, name, old, corrupt(in, slices.Clone(old)))
	if err != nil && !errors.Is(err, fs.ErrNotExist) { // the node may just have removed the file
		in.c.recordFailure(fmt.Errorf("corrupt %s on %v: %w", name, d.Node, err))
	}
	return true
}

// overwriteChanges durably changes a file from its old contents to new ones that are not longer.
func overwriteChanges(mem *vfs.Mem, name string, old, contents []byte) error {
	f, err := mem.OpenWrite(name)
	if err != nil {
		return err
	}
	var errs []error
	for at := 0; at < len(contents); at += sectorSize {
		end := min(at+sectorSize, len(contents))
		if !bytes.Equal(old[at:end], contents[at:end]) {
			_, err := f.WriteAt(contents[at:end], int64(at))
			errs = append(errs, err)
		}
	}
	if len(contents) < len(old) {
		errs = append(errs, f.Truncate(int64(len(contents))))
	}
	return errors.Join(append(errs, f.Sync(), f.Close())...)
}

// destroyDisk makes a disk fail permanently.
func (c *Cluster) destroyDisk(d *Disk) {
	c.reportDamage(d, "")
	d.erase(true)
}

// loseDisk makes a disk fail permanently under the running process.
func loseDisk(in *injection, d *Disk) {
	in.report("%v", d)
	in.c.destroyDisk(d)
}

// loseMachine destroys a node with all of its disks.
func loseMachine(in *injection, n *Node) {
	in.report("%v", n)
	in.c.destroyMachine(n)
}

func (c *Cluster) destroyMachine(n *Node) {
	defer c.holdDown(n)()
	c.Kill(n, simnet.Silent)
	for _, d := range n.Disks {
		c.destroyDisk(d)
	}
}

// revertDisk restarts a node when the fault ends, with the contents that a disk had when the fault
// began or at the last call of ReplaceLost.
func revertDisk(in *injection, d *Disk) {
	serial, old := d.history()
	if old == nil || in.intN(4) > 0 {
		old = d.CloneCurrent()
	}
	in.onEnd(func() {
		if now, _ := d.history(); now != serial {
			return // the disk has been lost or replaced
		}
		in.report("%v", d)
		defer in.c.holdDown(d.Node)()
		in.c.Kill(d.Node, simnet.Reset)
		in.c.reportDamage(d, "")
		d.setContents(old.CrashClone(vfs.Choice{}))
	})
}

// loseSyncedTail cuts the power of all DataNodes. One disk has lied about its syncs, and loses the
// ends of the replicas that were being written.
func loseSyncedTail(in *injection) {
	isOpenReplica := func(name string) bool {
		file, ok := parseReplicaPath(name)
		return ok && !file.finalized && file.genStamp == 0
	}
	var disks []*Disk
	for _, n := range in.c.DataNodes {
		defer in.onEnd(in.powerOff(n))
		disks = append(disks, n.Disks...)
	}
	disks = slices.DeleteFunc(disks, func(d *Disk) bool { return d.listFiles(isOpenReplica) == nil })
	if d := pickOne(in, disks); d != nil {
		for _, name := range d.listFiles(isOpenReplica) {
			in.damageFile(d, func(other string) bool { return other == name }, cutTail)
		}
	}
}

// crashAfterCorruption corrupts a replica, and has a client report it. As soon as the NameNode has
// learned of the corruption, the DataNode is killed, so that it returns after the repair.
func crashAfterCorruption(in *injection, n *Node) {
	c := in.c
	d := pickOne(in, n.Disks)
	name := pickOne(in, d.listFiles(func(name string) bool {
		file, ok := parseReplicaPath(name)
		return ok && file.finalized && file.genStamp == 0
	}))
	nn := c.NameNode()
	if nn == nil || !in.damageFile(d, func(other string) bool { return other == name }, flipOneBit) {
		return
	}
	file, _ := parseReplicaPath(name)
	c.runWithClient(func(cl *client.Client) {
		// The fault may end first, and the scrub then finds the replica.
		_ = c.waitUntil(in.ctx, "", func() bool {
			b, _, _ := nn.FsckBlock(fsckCaller, file.id)
			i := slices.IndexFunc(b.Replicas, func(r dfs.ReplicaHealth) bool {
				return r.Node.IP == n.IP
			})
			if i < 0 || !b.Replicas[i].Condition.IsReadable() {
				killProcess(in, n)
				return true
			}
			located := &dfs.LocatedBlock{PoolID: nn.ClusterInfo().PoolID, Block: b.Block}
			locs := []dfs.ReplicaLoc{b.Replicas[i].ReplicaLoc}
			return cl.ReportBadBlocks(in.ctx, located, locs) != nil
		})
	})
}

// failSourceDuringRepair destroys a DataNode. When the repair of its blocks begins, a DataNode that
// takes part in it loses power until the fault ends.
func failSourceDuringRepair(in *injection, n *Node) {
	in.c.destroyMachine(n)
	in.onCommand(func(worker *Node, _ dfs.Command) {
		isDue := in.countdown(4)
		in.observe(Observer{Message: func(from, to string) {
			peer := slices.IndexFunc(in.c.DataNodes, func(p *Node) bool { return p.IP == to })
			if from == worker.IP && peer >= 0 && isDue() {
				failPower(in, pickOne(in, []*Node{worker, in.c.DataNodes[peer]}))
			}
		}})
	}, dfs.CmdTransfer, dfs.CmdReconstruct)
}

// openWriteHole cuts the power when an array has written part of a stripe, and destroys one of its
// disks, so that it starts degraded.
func openWriteHole(in *injection) {
	in.afterDiskOp(6, func(_ *Disk, op faultfs.Op) bool {
		return op.Kind == faultfs.Write && isArrayUnitFile(op.Name)
	}, func(written *Disk) {
		n := written.Node
		release := in.c.holdDown(n)
		defer release()
		in.c.Kill(n, simnet.Silent)
		written.setContents(written.CloneCurrent())
		failPower(in, n)
		if d := in.pickDisk(n); d != nil {
			in.c.destroyDisk(d)
		}
	})
}

// failArrayRebuild replaces a disk of an array, and calls second while that disk is rebuilt.
func failArrayRebuild(second func(*injection, *Disk)) func(*injection) {
	return onDisk(roleDataNode, func(in *injection, replaced *Disk) {
		c := in.c
		c.reportDamage(replaced, "")
		replaced.erase(false)
		in.afterDiskOp(4, func(d *Disk, op faultfs.Op) bool {
			return d == replaced && op.Kind == faultfs.Write && isArrayUnitFile(op.Name)
		}, func(d *Disk) { second(in, d) })
		c.runTask(func() {
			// The array accepts the new disk once it has noticed that the old one is gone.
			_ = c.waitUntil(in.ctx, "", func() bool {
				return c.replaceArrayDisk(in.ctx, replaced) == nil
			})
		})
	})
}

// crashDuringRebuild cuts the power of a DataNode whose array is rebuilding a disk.
func crashDuringRebuild(in *injection, rebuilt *Disk) { failPower(in, rebuilt.Node) }

// loseSecondDisk destroys an array by destroying a second disk before the first is rebuilt.
func loseSecondDisk(in *injection, rebuilt *Disk) {
	loseDisk(in, pickOne(in, cloneWithout(rebuilt.Node.Disks, rebuilt)))
	in.c.destroyDisk(rebuilt)
}
