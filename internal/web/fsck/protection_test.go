package fsck

import (
	"testing"

	"github.com/stretchr/testify/assert"

	"redoubt/dfs"
	"redoubt/internal/protocol"
)

func TestProtectionFollowsFromReplicas(t *testing.T) {
	// Each name is a rack's letter and a node's digit.
	locate := func(nodes ...string) (replicas []protocol.ReplicaHealth) {
		for i, node := range nodes {
			r := protocol.ReplicaHealth{Index: i}
			r.Node = &dfs.DataNodeInfo{DataNodeID: dfs.DataNodeID{UUID: node}, Location: node[:1]}
			replicas = append(replicas, r)
		}
		return replicas
	}
	group := func(missing int) *protocol.GroupHealth {
		return &protocol.GroupHealth{Parity: dfs.Block{Length: 1200}, Replicas: locate("e1"), Missing: missing, FileBytes: 4800}
	}
	// The first replicas are on arrays of three disks, whose stripes hold 1000 bytes.
	onArrays := func(replicas []protocol.ReplicaHealth, degraded ...bool) []protocol.ReplicaHealth {
		for i, d := range degraded {
			replicas[i].Array = &dfs.ArrayStatus{Unit: 500, Members: make([]dfs.ArrayMember, 3), Degraded: d}
		}
		return replicas
	}
	// The replicas are of the internal blocks 0, 1, 2, 0, and so on.
	ofThreeBlocks := func(replicas []protocol.ReplicaHealth) []protocol.ReplicaHealth {
		for i := range replicas {
			replicas[i].Index %= 3
		}
		return replicas
	}
	rs := &dfs.ECPolicy{Name: "RS-3-2", Data: 3, Parity: 2, CellSize: 100}
	for want, b := range map[string]protocol.BlockHealth{
		"3 replicas; survives 2 DataNodes or a rack; 3600 B on disk (3.00x)": {Replicas: locate("a1", "b1", "b2")},
		"3 replicas; survives 1 DataNode; 2400 B on disk (2.00x)":            {Replicas: locate("b1", "b2")},
		"3 replicas; has unreadable blocks":                                  {},

		", on RAID-5 arrays; survives 1 disk, but no DataNode failure; 1900 B": {Replicas: onArrays(locate("a1"), false)},
		", on RAID-5 arrays (DEGRADED); survives no DataNode failure":          {Replicas: onArrays(locate("a1"), true)},
		", partly on RAID-5 arrays; survives 1 DataNode; 3100 B":               {Replicas: onArrays(locate("a1", "a2"), false)},

		"(RAID5); survives 1 DataNode or a rack; 1 parity group; 1500 B on disk (1.25x)": {Replicas: locate("a1"), Group: group(0)},

		"(RAID5); survives 1 DataNode; 1 parity group":          {Replicas: locate("a1"), Group: group(0), CriticalRack: "a"},
		"survives no DataNode failure; 1 parity group; 1500 B":  {Replicas: locate("a1"), Group: group(1)},
		"survives no DataNode failure; 1 parity group; 300 B":   {Group: group(1)},
		"(RAID5); has unreadable blocks":                        {Group: group(2)},
		"(RS-3-2); survives 2 DataNodes or a rack; 2000 B":      {EC: rs, Replicas: locate("a1", "a2", "b1", "b2", "c1")},
		"(RS-3-2); survives 1 DataNode; 2000 B on disk (1.67x)": {EC: rs, Replicas: locate("a1", "a1", "a2", "b2", "c1")},

		"(RS-3-2); survives 1 DataNode or a rack; 2400 B": {EC: rs, Replicas: ofThreeBlocks(locate("a1", "b1", "c1", "b1", "c1", "a1"))},
		"(RS-3-2); survives no DataNode failure; 2000 B":  {EC: rs, Replicas: ofThreeBlocks(locate("a1", "b1", "c1", "b1", "c1"))},
		"(RAID5); survives 1 DataNode or a rack; 1 par":   {Replicas: locate("a1", "b1"), Group: group(2)},
	} {
		b.Length, b.Complete = 1200, true
		f := &protocol.FileHealth{FileStatus: dfs.FileStatus{Replication: 3, ECPolicy: b.EC}, Blocks: []protocol.BlockHealth{b}}
		if b.Group != nil {
			policy, _ := dfs.PolicyByName("RAID5")
			f.StoragePolicy = policy.ID
		}
		assert.Contains(t, MeasureProtection(f, 5).String(), want)
	}
}
