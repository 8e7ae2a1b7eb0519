package health

import (
	"fmt"
	"strings"
	"time"

	"redoubt/dfs"
)

// This file describes the problems that both a DataNode and the NameNode report.

// AddFailedVolume appends the problem of a failed volume. ipcAddr is the RPC address of its
// DataNode.
func (p *Problems) AddFailedVolume(severity Severity, summary, ipcAddr string) {
	p.Add(DataNodeVolumeFailed, severity, summary,
		"Its blocks are repaired from other DataNodes. Replace the disk, then run "+
			"fs dfsadmin -reconfig datanode "+ipcAddr+" start.")
}

// AddRAIDVolume appends a problem if a RAID-5 volume is unhealthy. If node is not empty, the
// summary names it as the volume's DataNode.
func (p *Problems) AddRAIDVolume(node string, a *dfs.ArrayStatus) {
	if node != "" {
		node = " of DataNode " + node
	}
	var dirs []string
	for _, m := range a.Members {
		if m.State != "active" {
			dirs = append(dirs, m.Dir)
		}
	}
	volume, missing := "a RAID-5 volume"+node, strings.Join(dirs, ", ")
	switch {
	case a.Lost:
		p.Add(DataNodeRAIDDegraded, Critical, volume+" has lost more than one disk: "+missing,
			"Restore one of the disks. Blocks with replicas elsewhere are re-replicated from there.")
	case a.Degraded && a.Rebuild.Err != "":
		p.Add(DataNodeRAIDDegraded, Critical,
			fmt.Sprintf("the rebuild of %s onto %s has stopped: %s", volume, a.Rebuild.Dir, a.Rebuild.Err),
			"Fix the cause, or put another disk into service with fs dfsadmin -raidReplace.")
	case a.Degraded && a.Rebuild.Dir != "":
		p.Add(DataNodeRAIDDegraded, Warning, volume+" is being rebuilt onto "+a.Rebuild.Dir,
			"Until the rebuild is complete, the loss of another disk would destroy the volume's data.")
	case a.Degraded:
		p.Add(DataNodeRAIDDegraded, Critical, volume+" has lost "+missing+" and has no spare disk",
			"Replace the disk, because the loss of another one would destroy the volume's data. "+
				"Then put the new disk into service with fs dfsadmin -raidReplace.")
	case a.CorruptStripes > 0:
		p.Add(DataNodeRAIDDegraded, Warning,
			"RAID-5 volume "+a.ID+node+" has stripes that can't be repaired",
			"Run fs dfsadmin -raidVerify to list them.")
	}
}

// MinReportedStall is the length from which the stall of a volume is a problem. Shorter ones are
// common on busy disks.
const MinReportedStall = 10 * time.Second

// AddStalledVolume appends the problem of a volume that makes no progress, but has not failed.
func (p *Problems) AddStalledVolume(summary string) {
	p.Add(DataNodeVolumeStalled, Warning, summary,
		"If the disk is frozen or overloaded, wait until it responds; otherwise check it. It keeps its "+
			"replicas, but fails if the stall lasts for dfs.datanode.disk.check.timeout.")
}
