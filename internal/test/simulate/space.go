package simulate

import (
	"context"
	"fmt"
	"path"
	"strings"
	"time"

	"redoubt/dfs"
	"redoubt/editlog"
	"redoubt/fsimage"
	"redoubt/internal/lab/workload"
	"redoubt/internal/namecopy"
	"redoubt/internal/namenode"
	"redoubt/internal/protocol"
	"redoubt/internal/wire/control"
)

// deleteFilesAndCountBytes ends a run by deleting some files, and then all files and snapshots.
// Each time, their space must return, and the other files must keep their redundancy throughout.
func (r *runner) deleteFilesAndCountBytes(ctx context.Context) error {
	ctx, cancel := context.WithTimeout(ctx, 2*hangTimeout)
	defer cancel()
	r.log.Info("PLAN: deleting some files")
	r.inspector.ForgetFaults()
	files := 0
	if err := walkFiles(ctx, r.cluster.NameNode(), func(f *protocol.FileHealth) {
		if f.ID == f.ID.WithoutSnapshot() {
			files++
		}
	}); err != nil {
		return Violation{Check: checkAvailable, Detail: err.Error()}
	}
	for i := range uint64(1 + files/4) {
		r.startOp(ctx, Step{Op: workload.Op{Kind: workload.Delete, Pick: r.plan.Seed + i}, Required: true})
		<-r.lastOp[0]
	}
	if err := r.waitForSpace(ctx, true); err != nil || len(r.workload.VerifyReadable(ctx)) > 0 {
		return err
	}
	r.log.Info("PLAN: deleting all files")
	if err := r.cluster.retryOnLeader(ctx, deleteAllFiles); err != nil {
		return Violation{Check: checkAvailable, Detail: err.Error()}
	}
	return r.waitForSpace(ctx, false)
}

// deleteAllFiles deletes all snapshots, files and directories.
func deleteAllFiles(ctx context.Context, nn *namenode.NameNode) error {
	snapshots, err := listSnapshotRoots(nn)
	if err != nil {
		return err
	}
	for _, root := range snapshots {
		dir, name, _ := strings.Cut(root, "/.snapshot/")
		if err := nn.DeleteSnapshot(ctx, fsckCaller, dir, name); err != nil {
			return err
		}
	}
	for {
		page, err := nn.Listing(fsckCaller, "/", "", false)
		if err != nil || len(page.Entries) == 0 {
			return err
		}
		if _, err := nn.Delete(ctx, fsckCaller, "/"+page.Entries[0].Name, true); err != nil {
			return err
		}
	}
}

// waitForSpace waits until the disks hold no more than the files need, and nothing needs repair.
// If mayPurge is set, the operator purges the quarantine after a while, as fs status advises: half
// of a replica stays there for as long as its block exists.
func (r *runner) waitForSpace(ctx context.Context, mayPurge bool) error {
	limit := r.cluster.cfg.chooseTimer(MaxRepairTime, 3*MaxRepairTime)
	for began := time.Now(); ; {
		time.Sleep(2*time.Second + time.Since(began)/4)
		excess := r.inspector.DescribeExcessSpace(ctx)
		if len(excess) == 0 {
			return r.waitForRepairs(ctx)
		}
		if time.Since(began) >= limit {
			return Violation{Check: checkSpace, Detail: strings.Join(excess, "; ")}
		}
		for _, n := range r.cluster.DataNodes {
			if dn := n.DataNode(); dn != nil && mayPurge && time.Since(began) >= limit/5 {
				_, _ = dn.PurgeQuarantine(ctx, &control.PurgeQuarantineRequest{}) // what is left counts as excess
			}
		}
	}
}

// DescribeExcessSpace returns a message for each DataNode whose disks hold more bytes than its
// replicas of existing files, their parity and its copies of the namespace account for. Whether a
// block has too many replicas is left to DescribePendingRepairs.
func (in *Inspector) DescribeExcessSpace(ctx context.Context) (excess []string) {
	nn := in.c.NameNode()
	if nn == nil {
		return []string{"no NameNode is active"}
	}
	blocks, err := listBlocks(ctx, nn)
	if err != nil {
		return []string{"fsck: " + err.Error()}
	}
	needed := map[dfs.BlockID]bool{}
	groups := nn.ParityGroups()
	for _, b := range blocks {
		if b.path == "" {
			continue
		}
		needed[b.ID] = true
		if g := findParityGroup(groups, b.ID); g != nil {
			needed[g.Parity.ID] = true
		}
	}
	allowed := map[string]int64{} // by the DataNode's IP address
	for _, b := range blocks {
		for _, r := range b.Replicas {
			if needed[b.ID] {
				allowed[r.Node.IP] += in.c.cfg.maxReplicaBytes(storedBlockOfReplica(&b.BlockHealth, r).Length)
			}
		}
	}
	in.withLock(func() { in.counts[checkSpace]++ })
	for _, n := range in.c.DataNodes {
		if n.hasArray {
			in.withLock(func() { allowed[n.IP] += in.measureArrayBookkeepingLocked(n) })
		}
		in.withLock(func() { allowed[n.IP] += in.measureNameCopiesLocked(n) })
		if bytes, files := n.countStoredBytes(); bytes > allowed[n.IP] {
			excess = append(excess, fmt.Sprintf("%v stores %d bytes, but needs at most %d: %v",
				n, bytes, allowed[n.IP], files))
		}
	}
	return excess
}

// arrayUnitHeader is the size of the header of an array's stripe unit.
const arrayUnitHeader = 32

// maxReplicaBytes returns the most bytes that a finalized replica may take on a DataNode's disks.
func (cfg Config) maxReplicaBytes(length int64) int64 {
	const metaHeader, chunk, checksum = 7, 512, 4
	meta := metaHeader + (length+chunk-1)/chunk*checksum
	if cfg.ArrayDisks == 0 {
		return length + meta
	}
	disks := int64(cfg.ArrayDisks)
	stripeData := (disks - 1) * ArrayUnit
	stripes := (length+stripeData-1)/stripeData + (meta+stripeData-1)/stripeData
	return 2 * stripes * disks * (arrayUnitHeader + ArrayUnit) // a rewritten stripe also has a slot
}

// bookkeepingBytes limits the files that a disk has even without replicas. The key matches their
// directory and name, and the limit applies to their sum.
var bookkeepingBytes = map[string]int64{
	"*/in_use.lock":   sectorSize,
	"*/.probe":        sectorSize, // a crash can leave it until the next probe
	"current/VERSION": 2 * sectorSize,
	"current/served":  sectorSize,
	"current/stopped": sectorSize,
	"current/scrub":   sectorSize,
	"current/wal_*":   2 * walSegmentSize,
	"*/array":         8 * sectorSize,
	"meta/log.*":      5 << 20,
	"meta/ballast":    6 << 20,
}

// measureArrayBookkeepingLocked returns the bytes that the bookkeeping files inside a DataNode's
// array take on its disks. Each is smaller than a stripe unit, so its parity doubles it.
func (in *Inspector) measureArrayBookkeepingLocked(n *Node) (bytes int64) {
	v := in.volumeViewsLocked(n, durableState)[0]
	for _, dir := range []string{"/current", v.pool} {
		for _, e := range v.listDir(dir) {
			if !e.Dir && e.Size <= bookkeepingBytes["current/"+e.Name] {
				bytes += 2 * (arrayUnitHeader + e.Size)
			}
		}
	}
	return bytes
}

// measureNameCopiesLocked returns the most bytes that a DataNode's copies of the namespace may take
// on its disks: the needed files of one copy, and the copies that were set aside.
func (in *Inspector) measureNameCopiesLocked(n *Node) int64 {
	if in.c.cfg.NameCopies == 0 {
		return 0
	}

	// A follower repeats a failed cleanup only after an hour, and finds corruption within a day.
	mayHaveLeftovers := n.currentIncarnation().hadDiskError.Load() || in.nodeStateLocked(n).wasCopyDamaged
	var largest, exempt int64
	for _, v := range in.volumeViewsLocked(n, currentState) {
		dirs, _ := namecopy.ListDirs(v.fs, path.Dir(v.pool)) // a lost disk has none
		for _, dir := range dirs {
			if dir.SetAsideAt() != 0 || mayHaveLeftovers {
				for _, file := range v.listDir(dir.Path) {
					exempt += in.c.cfg.maxFileBytes(file.Size)
				}
				continue
			}

			var needed int64
			for _, file := range listNeededFiles(dir) {
				needed += in.c.cfg.maxFileBytes(file.Size)
			}
			largest = max(largest, needed)
		}
	}
	return largest + exempt
}

// listNeededFiles returns a copy's manifest, its image, and the segments with later transactions.
// It returns nil if the copy is unfinished.
func listNeededFiles(dir namecopy.Dir) []protocol.NameFile {
	described, err := dir.Describe()
	if err != nil {
		return nil
	}
	manifest, _ := dir.FS.Stat(path.Join(dir.Path, namecopy.ManifestName)) // it has just been read
	files := []protocol.NameFile{{Name: namecopy.ManifestName, Size: manifest.Size}, described.Image}

	imageTxID, _ := fsimage.ParseImageFileName(described.Image.Name) // the follower has checked the names
	for _, file := range described.Segments {
		if segment, _ := editlog.ParseSegmentName(file.Name); segment.InProgress || segment.Last > imageTxID {
			files = append(files, file)
		}
	}
	return files
}

// maxFileBytes returns the most bytes that a file of a volume may take on a DataNode's disks.
func (cfg Config) maxFileBytes(size int64) int64 {
	if cfg.ArrayDisks == 0 {
		return size
	}
	return cfg.maxReplicaBytes(size)
}

// countStoredBytes returns the size of all files on a DataNode's disks, less the bookkeeping that
// is within its limits. It also returns the names and sizes of the files that count.
func (n *Node) countStoredBytes() (bytes int64, files []string) {
	for _, d := range n.Disks {
		used := map[string]int64{}
		for _, name := range d.listFiles(func(string) bool { return true }) {
			e, _ := d.Current().Stat(name) // a file that has just been removed is empty
			short := path.Base(path.Dir(name)) + "/" + path.Base(name)
			for pattern, limit := range bookkeepingBytes {
				if ok, _ := path.Match(pattern, short); ok && used[pattern]+e.Size <= limit { // the patterns are valid
					used[pattern] += e.Size
					e.Size = 0
				}
			}
			if e.Size > 0 {
				bytes += e.Size
				files = append(files, fmt.Sprintf("%s:%s=%d", d.Dir, short, e.Size))
			}
		}
	}
	return bytes, files
}
