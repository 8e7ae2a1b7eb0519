package simulate

import (
	"slices"
	"time"
)

// machineFaultKinds lists the faults of a cluster of three machines, each of which runs a NameNode
// and the DataNode with the same index. One such fault at a time must fail no operation.
var machineFaultKinds = []FaultInfo{
	describeMachineFault("kill-machine", UnsyncedDamage, killProcess, 1),
	describeMachineFault("power-machine", UnsyncedDamage, failPower, 2, 3, 4),
	describeMachineFault("stop-machine", NoDamage, stopProcess),
	describeMachineFault("pause-machine", NoDamage, pauseProcess, 20),
	describeMachineFault("partition-machine", NoDamage, partitionFromOtherMachines, 18),
	describeMachineFault("disk-full-machine", NoDamage, fillDisksOfNode, 6),
}

// machineFaultGap is the least time from the end of one machine's fault to the start of the next.
const machineFaultGap = 15 * time.Second

func hasThreeMachines(cfg Config) bool {
	return cfg.DefaultTimers && cfg.NameNodes == 3 && cfg.Datanodes == 3
}

func (s Step) isMachineFault() bool {
	return slices.ContainsFunc(machineFaultKinds, func(f FaultInfo) bool { return f.Kind == s.Fault.Kind })
}

// describeMachineFault returns a kind of fault that passes both nodes of a machine to begin.
func describeMachineFault(kind FaultKind, damage Damage, begin func(*injection, *Node), classes ...int) FaultInfo {
	return FaultInfo{
		Kind: kind, Classes: classes, Damage: damage, requires: hasThreeMachines,
		begin: faultOnRandomNode(roleNameNode, func(in *injection, nameNode *Node) {
			begin(in, nameNode)
			begin(in, in.c.DataNodes[in.c.findMachine(nameNode)])
		}),
	}
}

// findMachine returns the index of the machine on which n runs.
func (c *Cluster) findMachine(n *Node) int {
	return max(slices.Index(c.NameNodes, n), slices.Index(c.DataNodes, n))
}

// partitionFromOtherMachines cuts n off from the nodes of other machines. Clients still reach it.
func partitionFromOtherMachines(in *injection, n *Node) {
	in.reportInjected("%v", n)
	for _, other := range in.c.allNodes() {
		if in.c.findMachine(other) != in.c.findMachine(n) {
			in.blockBothWays(n.IP, other.IP)
		}
	}
}

// fillDisksOfNode leaves no free space on any of n's disks until the fault ends.
func fillDisksOfNode(in *injection, n *Node) {
	for _, d := range n.Disks {
		fillDisk(in, d)
	}
}
