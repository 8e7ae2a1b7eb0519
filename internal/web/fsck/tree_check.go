package fsck

import (
	"context"
	"fmt"
	"strings"

	"redoubt/dfs"
	"redoubt/internal/protocol"
	"redoubt/internal/shellquote"
)

// checkTree checks the path and everything below it, and prints the report.
func (c *checker) checkTree(ctx context.Context) error {
	c.total = totals{cluster: c.cfg.Source.ClusterHealth(), byPolicy: map[string]policyCount{}}
	c.total.seen = blockIDSet{}
	c.printf("\n")
	var toDelete, snapshotDirs []string
	err := c.cfg.Source.FsckTree(ctx, &c.caller, c.path, func(f *protocol.FileHealth) error {
		c.checkFileOrDir(f)
		if c.opts.remove && !f.Open && f.Type == dfs.TypeFile && hasLostBlocks(f) {
			toDelete = append(toDelete, f.Path)
		}
		if c.opts.snapshots && f.Flags&dfs.FlagSnapshotEnabled != 0 {
			snapshotDirs = append(snapshotDirs, strings.TrimSuffix(f.Path, "/")+"/.snapshot")
		}
		return nil
	})
	for k := 0; k < len(snapshotDirs) && err == nil; k++ { // snapshots are read-only, so -delete does not apply to them
		err = c.cfg.Source.FsckTree(ctx, &c.caller, snapshotDirs[k], func(f *protocol.FileHealth) error {
			c.checkFileOrDir(f)
			return nil
		})
	}
	if err == nil {
		err = c.confirm() // reconfirm leadership, as a failover may have happened meanwhile
	}
	if err != nil {
		return err
	}
	for _, p := range toDelete {
		if _, err := c.cfg.Source.Delete(ctx, &c.caller, p, false); err != nil {
			return err
		}
		c.cfg.Log.Info("fsck deleted a file with missing blocks", "path", p, "user", c.caller.User)
	}
	c.printSummary()
	c.printEndTime()
	c.printf("\n\nThe filesystem under path '%s' is %s", c.path, c.total.status())
	return nil
}

// checkFileOrDir adds a file or directory to the fsck totals and prints its part of the report.
func (c *checker) checkFileOrDir(f *protocol.FileHealth) {
	t := &c.total
	if f.Type != dfs.TypeFile {
		t.dirs++
		if c.opts.files {
			c.printf("%s <dir>\n", f.Path)
		}
		return
	}
	t.sectionCounts = &t.replicated
	if f.ECPolicy != nil {
		t.sectionCounts = &t.striped
	}
	if c.opts.protection {
		if c.midLine { // as in HDFS, a MISSING line has its newline in front
			c.printf("\n")
		}
		c.printf("%s: %s\n", f.Path, MeasureProtection(f, t.cluster.Racks))
	}
	c.reportWritePipeline(f)
	c.reportUnavailableBlocks(f)
	// Like HDFS, skip open files without -openforwrite, unless they have lost blocks.
	if f.Open && !c.opts.openForWrite && !hasLostBlocks(f) {
		t.open.files++
		t.open.size += f.Length
		t.open.blocks += int64(len(f.Blocks))
		return
	}
	t.files++
	t.size += f.Length
	t.blocks += int64(len(f.Blocks))
	if c.opts.files || f.Open {
		c.printf("%s %d bytes, %s, %d block(s)", f.Path, f.Length, describeFileRedundancyPolicy(f), len(f.Blocks))
		if f.Open {
			c.printf(", OPENFORWRITE")
		}
		c.printf(": ")
	}

	pathPrinted := c.opts.files || f.Open
	var faults fileFaults
	var lines strings.Builder
	for i := range f.Blocks {
		b := &f.Blocks[i]
		c.total.countBlock(b, f.StoragePolicy)
		c.reportBlockProblems(f, b, &faults, pathPrinted)
		if c.opts.blocks {
			c.writeBlockLine(&lines, i, b)
		}
	}
	if faults.missing+faults.corrupt > 0 {
		c.total.corruptFiles++
		c.reportMissingAndCorruptBlocks(f, &faults, pathPrinted)
	} else if pathPrinted && faults.underReplicated+faults.misReplicated == 0 {
		c.printf(" OK\n")
	}
	if faults.atRisk > 0 {
		c.total.atRiskFiles++
		c.printAtRiskFile(f, &faults, pathPrinted)
	}
	if pathPrinted && c.opts.blocks {
		c.printf("%s\n", lines.String())
	}
}

// reportUnavailableBlocks reports a file that can't be read while DataNodes are down. As in HDFS, it
// counts as corrupt only once they are dead, because scripts and -delete remove corrupt files.
func (c *checker) reportUnavailableBlocks(f *protocol.FileHealth) {
	count := 0
	for i := range f.Blocks {
		if f.Blocks[i].IsUnavailable() {
			count++
		}
	}
	if count > 0 {
		c.total.unavailableFiles++
		c.printWarning("%s: UNAVAILABLE: %s can't be read until DataNodes that are down return.\n", f.Path, formatCount(count, "block"))
	}
}

// reportWritePipeline reports an open file that has too few replicas, and a lease recovery that is
// waiting for DataNodes or has closed the file without them.
func (c *checker) reportWritePipeline(f *protocol.FileHealth) {
	if b := &f.LastBlock; b.Awaited != "" {
		c.printWarning("%s: lease recovery is WAITING for %s. To close the file without the bytes that "+
			"only they have, run: fs debug forceRecoverLease -path %s\n",
			f.Path, b.Awaited, shellquote.Quote(f.Path))
	} else if b.IsUnderReplicated() {
		c.printWarning("%s: the block under construction has %d of %d replicas. It is repaired once it "+
			"is complete.\n", f.Path, b.Replicas, b.Expected)
	}
	for _, b := range f.Unproven {
		c.printWarning("%s: UNPROVEN length: a DataNode that missed lease recovery may have bytes beyond offset %d.",
			f.Path, b.Offset+b.Length)
		if len(b.Awaited) > 0 {
			c.printf(" Waiting for %s.", strings.Join(b.Awaited, ", "))
		}
		if len(b.Longer) > 0 {
			c.printf(" A replica of %s on %s has %d more. To restore them, run: fs debug resolveLength -path %s",
				b.ID, b.Longer[0].Locs[0].Node.TransferAddr(), b.Longer[0].Length-b.Length,
				shellquote.Quote(f.Path))
		}
		c.printf("\n")
	}
}

// describeFileRedundancyPolicy describes a file's replication factor, or its EC or parity policy.
func describeFileRedundancyPolicy(f *protocol.FileHealth) string {
	if f.ECPolicy != nil {
		return "erasure-coded: policy=" + f.ECPolicy.Name
	}
	if p, ok := dfs.PolicyByID(f.StoragePolicy); ok && p.ParityGroupSize() > 0 {
		return "parity: policy=" + p.Name
	}
	return fmt.Sprintf("replicated: replication=%d", f.Replication)
}

// fileFaults counts the problems of one file's blocks.
type fileFaults struct {
	missing, missingSize           int64
	corrupt, corruptSize           int64
	underReplicated, misReplicated int
	atRisk                         int
	atRiskSize                     int64
	// degraded counts the blocks at risk because their RAID-5 parity group has lost a block.
	degraded int
	down     int // blocks at risk because of DataNodes that are down
}

// printAtRiskFile reports a file that would lose data with one more failure. Files with replication
// factor 1 are always at risk, so they are reported only when fsck lists files anyway.
func (c *checker) printAtRiskFile(f *protocol.FileHealth, faults *fileFaults, pathPrinted bool) {
	if pathPrinted || faults.underReplicated+faults.degraded+faults.down > 0 {
		c.printWarning("%s: AT RISK %d blocks of total size %d B: one more failure could lose them.\n", f.Path, faults.atRisk, faults.atRiskSize)
	}
}

// printWarning begins a line that HDFS would not print. Scripts take a line for that of a corrupt
// file if it begins with a path, or if it lacks "eplica", and some then delete the file.
func (c *checker) printWarning(format string, args ...any) {
	c.printf("\nReplica warning: "+format, args...)
}

// reportBlockProblems counts and prints the problems of one block.
func (c *checker) reportBlockProblems(f *protocol.FileHealth, b *protocol.BlockHealth, faults *fileFaults, pathPrinted bool) {
	t := &c.total
	printPath := func() {
		if !pathPrinted {
			c.printf("\n%s: ", f.Path)
		}
	}
	live := b.LiveReplicas()
	left := b.CountReplicas(protocol.ReplicaDecommissioned)
	draining := b.CountReplicas(protocol.ReplicaDecommissioning)
	entering := b.CountReplicas(protocol.ReplicaEnteringMaintenance)
	found := live + left + draining + entering + b.CountReplicas(protocol.ReplicaInMaintenance)
	if b.EC != nil {
		found = b.ReadableInternalBlocks(false) // a duplicate of one internal block cannot replace a different, lost one
	}
	if b.WaitReason != "" {
		if t.waiting == nil {
			t.waiting = map[string]int64{}
		}
		t.waiting[b.WaitReason]++
	}
	if b.EC != nil && b.CriticalRack != "" { // countParityGroup counts each parity group once
		t.rackDependent++
	}
	if b.IsAtRisk() && !b.IsUnavailable() {
		faults.atRisk++
		faults.atRiskSize += b.Length
		t.atRisk++
		if b.Group != nil {
			faults.degraded++
		}
		if b.AvailableReplicas() < b.ReadableReplicas() {
			faults.down++
		}
	}
	switch {
	case isLostToCorruption(b):
		faults.corrupt++
		faults.corruptSize += b.Length
		c.printf("\n%s: CORRUPT blockpool %s block %s\n", f.Path, t.cluster.PoolID, b.ID)
	case b.IsLost():
		faults.missing++
		faults.missingSize += b.Length
	case found < b.Expected && b.Complete:
		faults.underReplicated++
		t.underReplicated++
		t.missingReplicas += int64(b.Expected - found)
		printPath()
		c.printf(" Under replicated %s:%s. Target Replicas is %d but found %d live replica(s), %d decommissioned replica(s), %d decommissioning replica(s)",
			t.cluster.PoolID, b.Block, b.Expected, live, left, draining)
		if c.opts.maintenance {
			c.printf(", %d entering maintenance replica(s) and %d in maintenance replica(s)", entering, b.CountReplicas(protocol.ReplicaInMaintenance))
		}
		if found == 0 {
			c.printf("; its parity group can reconstruct it")
		}
		c.printf(".\n")
	}
	if b.EC != nil && b.IsLost() {
		c.printWarning("%s: bytes %d to %d are unrecoverable: block group %s needs %d internal blocks and has %d.\n",
			f.Path, b.Offset, b.Offset+b.Length-1, b.ID, b.EC.RequiredBlocks(b.Length), found)
	}
	if b.Misplaced != "" {
		faults.misReplicated++
		t.misReplicated++
		printPath()
		c.printf(" Replica placement policy is violated for %s:%s. %s\n", t.cluster.PoolID, b.Block, b.Misplaced)
	}
}

// isLostToCorruption reports whether a lost block has corrupt replicas, rather than none at all.
func isLostToCorruption(b *protocol.BlockHealth) bool {
	return b.IsLost() && b.CountReplicas(protocol.ReplicaCorrupt) > 0
}

// reportMissingAndCorruptBlocks counts and prints a file's missing and corrupt blocks.
func (c *checker) reportMissingAndCorruptBlocks(f *protocol.FileHealth, faults *fileFaults, pathPrinted bool) {
	t := &c.total
	t.missing += faults.missing
	t.missingSize += faults.missingSize
	t.corrupt += faults.corrupt
	t.corruptSize += faults.corruptSize
	line := func(what string, blocks, size int64) {
		switch {
		case blocks == 0:
		case pathPrinted:
			c.printf(" %s %d blocks of total size %d B\n", what, blocks, size)
		default:
			c.printf("\n%s: %s %d blocks of total size %d B.", f.Path, what, blocks, size)
		}
	}
	line("MISSING", faults.missing, faults.missingSize)
	line("CORRUPT", faults.corrupt, faults.corruptSize)
}

func hasLostBlocks(f *protocol.FileHealth) bool {
	for i := range f.Blocks {
		if f.Blocks[i].IsLost() {
			return true
		}
	}
	return false
}

// writeBlockLine writes one block's line of output for the -blocks option.
func (c *checker) writeBlockLine(w *strings.Builder, indexInFile int, b *protocol.BlockHealth) {
	pool := c.total.cluster.PoolID
	fmt.Fprintf(w, "%d. %s:%s len=%d", indexInFile, pool, b.Block, b.Length)
	if b.IsLost() && !isLostToCorruption(b) {
		w.WriteString(" MISSING!")
	} else {
		fmt.Fprintf(w, " Live_repl=%d", b.LiveReplicas())
		c.writeReplicaLocations(w, b.ID, b.Replicas)
	}
	if g := b.Group; g != nil {
		fmt.Fprintf(w, " Group=%s:%s %d of %d", pool, g.Parity, g.Members, g.Data)
		if g.DeletedBlocks > 0 {
			fmt.Fprintf(w, ", %d deleted", g.DeletedBlocks)
		}
		switch {
		case g.Missing == 1:
			w.WriteString(", DEGRADED")
		case g.Missing > 1:
			fmt.Fprintf(w, ", %d LOST", g.Missing)
		}
		c.writeReplicaLocations(w, g.Parity.ID, g.Replicas)
		if len(g.Replicas) == 0 {
			w.WriteString(" parity is missing")
		}
	}
	w.WriteByte('\n')
}

// replicaStateNames maps replica states to their names in -replicaDetails.
var replicaStateNames = map[protocol.ReplicaCondition]string{
	protocol.ReplicaLive:                "LIVE",
	protocol.ReplicaStaleContent:        "STALE_BLOCK_CONTENT",
	protocol.ReplicaStaleNode:           "STALE_NODE",
	protocol.ReplicaExcess:              "EXCESS",
	protocol.ReplicaDecommissioning:     "DECOMMISSIONING",
	protocol.ReplicaDecommissioned:      "DECOMMISSIONED",
	protocol.ReplicaEnteringMaintenance: "ENTERING MAINTENANCE",
	protocol.ReplicaInMaintenance:       "IN MAINTENANCE",
	protocol.ReplicaCorrupt:             "CORRUPT",
}

// writeReplicaLocations writes a block's replica locations if an fsck option requests them.
func (c *checker) writeReplicaLocations(w *strings.Builder, id dfs.BlockID, replicas []protocol.ReplicaHealth) {
	s := &c.opts
	if !s.locations && !s.racks && !s.details && !s.domains {
		return
	}
	w.WriteString("  [")
	for i, r := range replicas {
		if i > 0 {
			w.WriteString(", ")
		}
		if id.IsStriped() {
			fmt.Fprintf(w, "%s:", id+dfs.BlockID(r.Index))
		}
		if s.racks {
			fmt.Fprintf(w, "%s/%s:%d", r.Node.Location, r.Node.IP, r.Node.XferPort)
		} else {
			fmt.Fprintf(w, "DatanodeInfoWithStorage[%s:%d,%s,%s]", r.Node.IP, r.Node.XferPort, r.Storage, r.Type)
		}
		if s.details {
			fmt.Fprintf(w, "(%s)", replicaStateNames[r.Condition])
		}
		if s.domains {
			w.WriteString("(ud=undefined)")
		}
	}
	w.WriteByte(']')
}
