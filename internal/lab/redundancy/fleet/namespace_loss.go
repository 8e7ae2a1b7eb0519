package fleet

import (
	"maps"
	"slices"
)

// This file computes the risk of losing the namespace. It has at most four copies, so an exact
// Markov chain over the sets of lost copies is small. One failure may destroy several copies, as in
// the shock model of Marshall and Olkin (A Multivariate Exponential Distribution, JASA 1967).

const (
	defaultFollowers = 3 // redoubt.namenode.namespace.copies
	haNameNodes      = 3
)

// NamespaceRisk holds the probabilities of losing every copy of the namespace, and with them all
// files, within a year. A NameNode runs on one of the cluster's nodes, and has a disk of its own.
type NamespaceRisk struct {
	// OneCopy is for a single name directory. It is also the probability that the default needs a
	// restore, which may lose the last second of changes.
	OneCopy float64
	// Default is for a name directory and the copies of up to three DataNodes.
	Default float64
	// HA is for three NameNodes on as many racks as possible. It is valid only if HAFits.
	HA     float64
	HAFits bool // the cluster has a node for each NameNode
}

// copyLocation is the node that has a copy of the namespace, on a disk that has no other copy.
// Nodes are numbered within their rack.
type copyLocation struct{ rack, node int }

// EstimateNamespaceRisk returns the risk of losing the namespace, which Estimate does not include.
func (c Cluster) EstimateNamespaceRisk() NamespaceRisk {
	nameNode := []copyLocation{{rack: 0, node: 0}}
	risk := NamespaceRisk{
		OneCopy: c.computeRiskOfLosingAll(nameNode),
		Default: c.averageRiskOverFollowers(nameNode),
		HAFits:  c.Nodes >= haNameNodes,
	}

	if risk.HAFits {
		var peers []copyLocation
		for i := range haNameNodes {
			peers = append(peers, copyLocation{rack: i % c.Racks, node: i / c.Racks})
		}
		risk.HA = c.computeRiskOfLosingAll(peers)
	}
	return risk
}

// averageRiskOverFollowers returns the mean risk over all ways to choose the remaining followers.
// copies holds the name directory, and then the followers so far. The NameNode chooses by UUID, and
// so at random as far as racks are concerned.
func (c Cluster) averageRiskOverFollowers(copies []copyLocation) float64 {
	nameNode, followers := copies[0], copies[1:]
	if len(followers) == min(defaultFollowers, c.Nodes) {
		return c.computeRiskOfLosingAll(copies)
	}

	var sum float64
	choose := func(next copyLocation, equivalentNodes int) {
		if equivalentNodes > 0 {
			sum += float64(equivalentNodes) * c.averageRiskOverFollowers(append(slices.Clip(copies), next))
		}
	}
	if !slices.Contains(followers, nameNode) {
		choose(nameNode, 1)
	}

	// If the nodes do not divide evenly, the first racks have one more.
	smallSize, largeRacks := c.Nodes/c.Racks, c.Nodes%c.Racks
	for _, racks := range []struct{ first, end, size int }{
		{0, largeRacks, smallSize + 1},
		{largeRacks, c.Racks, smallSize},
	} {
		for rack := racks.first; rack < racks.end; rack++ {
			next := copyLocation{rack: rack}
			for slices.Contains(copies, next) {
				next.node++
			}
			if next.node == 0 { // this rack stands for all of its size that have no copy
				choose(next, (racks.end-rack)*racks.size)
				break
			}
			choose(next, racks.size-next.node)
		}
	}
	return sum / float64(c.Nodes-len(followers))
}

// computeRiskOfLosingAll returns the probability that all copies are lost at the same time within a
// year. Each lost copy returns independently, once its hardware has been replaced. That is
// pessimistic for a follower, because a running NameNode chooses another DataNode much sooner.
func (c Cluster) computeRiskOfLosingAll(copies []copyLocation) float64 {
	failures := c.listCopyFailureRates(copies)
	allLost := len(failures) - 1
	repairHours := (c.DetectionTime + c.ReplacementTime).Hours()
	if repairHours == 0 { // failures never overlap
		return probAtLeastOneEvent(failures[allLost] * hoursPerYear)
	}

	// A state is the set of lost copies. rates[from][to] is the rate of a transition.
	rates := make([][]float64, allLost)
	for lost := range rates {
		rates[lost] = make([]float64, allLost+1)
		for destroyed, rate := range failures {
			rates[lost][lost|destroyed] += rate
		}
		for i := range copies {
			rates[lost][lost&^(1<<i)] += 1 / repairHours
		}
	}
	return probAtLeastOneEvent(computeAbsorptionRate(rates) * hoursPerYear)
}

// listCopyFailureRates returns the rate of the failures that destroy exactly a given set of copies.
// Bit i of an index stands for copies[i].
func (c Cluster) listCopyFailureRates(copies []copyLocation) []float64 {
	rates := make([]float64, 1<<len(copies))
	onNode, onRack := map[copyLocation]int{}, map[int]int{}
	for i, location := range copies {
		rates[1<<i] = c.DiskAFR / hoursPerYear
		onNode[location] |= 1 << i
		onRack[location.rack] |= 1 << i
	}
	for _, set := range onRack {
		rates[set] += c.RackAFR / hoursPerYear
	}

	nodes := slices.Sorted(maps.Values(onNode))
	for _, set := range nodes {
		rates[set] += c.NodeAFR / hoursPerYear
	}

	// An outage may destroy any subset of the nodes.
	for subset := range 1 << len(nodes) {
		rate, destroyed := c.OutagesPerYear/hoursPerYear, 0
		for i, set := range nodes {
			if subset&(1<<i) != 0 {
				rate *= c.OutageLoss
				destroyed |= set
			} else {
				rate *= 1 - c.OutageLoss
			}
		}
		rates[destroyed] += rate
	}
	return rates
}

// computeAbsorptionRate returns the inverse of the mean time that a Markov chain takes from state 0
// to the absorbing state len(rates). It ignores the diagonal of rates, and overwrites the rest.
//
// It eliminates one state after another, as Grassmann, Taksar and Heyman do (Operations Research,
// 1985). That needs no subtraction, in which the tiny rates would be lost to rounding.
func computeAbsorptionRate(rates [][]float64) float64 {
	absorbing := len(rates)
	// hours[i] is the time that passes per hour in state i, including that in eliminated states.
	hours := slices.Repeat([]float64{1}, len(rates))

	for state := len(rates) - 1; state > 0; state-- {
		exitRate := rates[state][absorbing]
		for _, rate := range rates[state][:state] {
			exitRate += rate
		}

		for from := range state {
			share := rates[from][state] / exitRate
			for to := range state {
				rates[from][to] += share * rates[state][to]
			}
			rates[from][absorbing] += share * rates[state][absorbing]
			hours[from] += share * hours[state]
		}
	}
	return rates[0][absorbing] / hours[0]
}
