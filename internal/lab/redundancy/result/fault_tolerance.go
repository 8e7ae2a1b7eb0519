package result

import (
	"fmt"
	"strings"
)

// Guarantee is the number of simultaneous disk, node or rack failures that a healthy cluster always
// survives. It is computed, not measured: a benchmark fails only random components.
type Guarantee struct {
	Disks int `json:"disks"`
	Nodes int `json:"nodes"`
	Racks int `json:"racks"`
}

// Layout describes how a redundancy scheme spreads data and parity over nodes and disks.
type Layout struct {
	// Data and Spare are the numbers of data and redundant blocks per stripe, each on its own node.
	// The stripe survives the loss of Spare blocks. For replication, Data is 1.
	Data, Spare int
	// Striped means erasure coding while writing, as opposed to encoding whole blocks later.
	Striped bool
	// ArrayData and ArraySpare are the data and parity disks per RAID array, or 0 without RAID.
	ArrayData, ArraySpare int
}

// NodesPerStripe returns the number of nodes that hold one stripe's data and redundant blocks.
func (l Layout) NodesPerStripe() int { return l.Data + l.Spare }

// GuaranteedFaultTolerance returns the failures that scheme always survives with this setup.
func (s *Setup) GuaranteedFaultTolerance(scheme Scheme) Guarantee {
	layout := scheme.Layout(s.Parity)
	// A RAID array fails with ArraySpare+1 failed disks, and data is lost with Spare+1 lost blocks.
	guarantee := Guarantee{Disks: (layout.ArraySpare+1)*(layout.Spare+1) - 1, Nodes: layout.Spare}

	// With fewer racks, losing one rack could lose data.
	if layout.Spare > 0 && s.Racks*layout.Spare >= layout.NodesPerStripe() {
		guarantee.Racks = 1
	}
	return guarantee
}

// Survives reports whether fault f loses no data, no matter which disks or nodes it affects.
func (g Guarantee) Survives(f Fault) bool {
	switch f {
	case Corruption, Disk:
		return g.Disks >= 1
	case TwoDisks: // both disks are in the same node
		return g.Disks >= 2 || g.Nodes >= 1
	case Node:
		return g.Nodes >= 1
	case TwoNodes:
		return g.Nodes >= 2
	case FourNodes:
		return g.Nodes >= 4
	case Rack:
		return g.Racks >= 1
	}
	return true
}

// String returns a description such as "any 2 disks or nodes; any 1 rack", or "nothing".
func (g Guarantee) String() string {
	components := []struct {
		count            int
		singular, plural string
	}{
		{g.Disks, "disk", "disks"},
		{g.Nodes, "node", "nodes"},
		{g.Racks, "rack", "racks"},
	}

	// Components with the same count share a phrase.
	nounsByCount := map[int][]string{}
	var counts []int
	for _, component := range components {
		if component.count > 0 && nounsByCount[component.count] == nil {
			counts = append(counts, component.count)
		}
		noun := component.singular
		if component.count > 1 {
			noun = component.plural
		}
		nounsByCount[component.count] = append(nounsByCount[component.count], noun)
	}

	var phrases []string
	for _, count := range counts {
		names := strings.Join(nounsByCount[count], ", ")
		if i := strings.LastIndex(names, ", "); i >= 0 {
			names = names[:i] + " or " + names[i+2:]
		}
		phrases = append(phrases, fmt.Sprintf("any %d %s", count, names))
	}
	if phrases == nil {
		return "nothing"
	}
	return strings.Join(phrases, "; ")
}

// FaultToleranceViolations returns a message for each injected fault that caused corrupt reads,
// lost data despite the scheme's guarantee, or lost a different amount than predicted.
func (r *Run) FaultToleranceViolations() (all []string) {
	for i, round := range r.Rounds {
		for _, scheme := range round.Schemes {
			for _, fault := range scheme.Faults {
				prefix := fmt.Sprintf("%s, %s, round %d: ", scheme.Title, fault.Title, i+1)
				switch lost := fault.Survived.LostBytes; {
				case fault.Untested != "" || fault.Survived.Bytes == 0: // the data was not read back
				case lost > 0 && scheme.Guaranteed.Survives(fault.Fault):
					all = append(all, fmt.Sprintf("%s%d bytes were lost, though the scheme survives this",
						prefix, lost))
				case fault.Fault.LosesComponents() && lost != fault.PredictedBytes:
					all = append(all, fmt.Sprintf("%s%d bytes were lost, but the block placement predicts %d",
						prefix, lost, fault.PredictedBytes))
				}

				if wrong := fault.Survived.WrongBytes; wrong > 0 {
					all = append(all, fmt.Sprintf("%s%d bytes were read incorrectly", prefix, wrong))
				}
			}
		}
	}
	return all
}
