package fleet

import (
	"container/heap"
	"fmt"
	"math"
	"math/rand/v2"

	"redoubt/internal/lab/redundancy/result"
)

// FleetSimResult is the result of SimulateFleet.
type FleetSimResult struct {
	Years       float64
	DeviceYears float64
	Failures    int                   // number of disk and node failures
	Events      [numLossKinds]float64 // loss events by kind
	Groups      float64               // total number of redundancy groups that lost data
	// Rate is events per hour, and Error the half-width of its 95 % confidence interval.
	Rate, Error float64
}

// maxUnits limits the blocks in a simulated fleet, each of which takes 8 bytes of memory.
const maxUnits = 40_000_000

// SimulateFleet simulates the failures of every disk, node and rack of a fleet for the given years,
// without importance sampling. Each redundancy group is placed randomly, with at most one block per
// rack. A failed disk is restored as a whole, without repair priorities.
//
// Tests use it to check EstimateFleetDataLoss on fleets that lose data often enough to observe.
func SimulateFleet(p Params, s result.Scheme, years float64, seed uint64) (FleetSimResult, error) {
	g, pl, err := p.BuildSchemeModel(s)
	if err != nil {
		return FleetSimResult{}, err
	}
	if !pl.Spread && len(g.Survive) > 1 {
		return FleetSimResult{}, fmt.Errorf("fleet: %s is not simulated disk by disk: arrays that survive one disk are", s.Title())
	}
	if pl.Groups*float64(g.Units) > maxUnits {
		return FleetSimResult{}, fmt.Errorf("fleet: %.0f units are too many to simulate one by one, at most %d: take larger blocks", pl.Groups*float64(g.Units), maxUnits)
	}
	f := newFleetSim(p, g, pl, seed)
	f.run(years * HoursPerYear)
	out := FleetSimResult{Years: years, DeviceYears: years * float64(p.DiskCount()), Failures: f.failures, Events: f.events, Groups: f.groupsLost}
	var n float64
	for _, e := range out.Events {
		n += e
	}
	out.Rate = n / (years * HoursPerYear)
	out.Error = 1.96 * math.Sqrt(max(n, 1)) / (years * HoursPerYear)
	return out, nil
}

// fleetSim is the state of a simulated fleet. It calls a disk or RAID array that stores blocks a
// location.
type fleetSim struct {
	p   Params
	g   RedundancyGroup
	pl  Placement
	rng *rand.Rand

	perNode   int        // disks or RAID arrays per node
	locations []location // all disks or RAID arrays, ordered by node
	groups    [][]int32  // the disks or arrays used by each redundancy group
	groupsAt  [][]int32  // the redundancy groups on each disk or array
	missing   []int8     // number of lost blocks in each redundancy group

	now     float64
	repairs repairQueue

	failures   int
	events     [numLossKinds]float64
	groupsLost float64
}

type location struct {
	lost        bool
	failedDisks int // failed disks, if the location is an array
	epoch       int // generation of the latest repair; older repairs are ignored
}

// pendingRepair restores disks or RAID arrays at a given time, except those that have failed again
// since it was scheduled.
type pendingRepair struct {
	at        float64
	locations []int32
	epochs    []int
	disk      bool // the repair rebuilds one disk of an array
}

type repairQueue []pendingRepair

func (q repairQueue) Len() int           { return len(q) }
func (q repairQueue) Less(i, j int) bool { return q[i].at < q[j].at }
func (q repairQueue) Swap(i, j int)      { q[i], q[j] = q[j], q[i] }
func (q *repairQueue) Push(x any)        { *q = append(*q, x.(pendingRepair)) }
func (q *repairQueue) Pop() any {
	old := *q
	x := old[len(old)-1]
	*q = old[:len(old)-1]
	return x
}

// newFleetSim returns a simulated fleet in which the blocks of each redundancy group are on random
// disks or RAID arrays in distinct racks.
func newFleetSim(p Params, g RedundancyGroup, pl Placement, seed uint64) *fleetSim {
	f := &fleetSim{p: p, g: g, pl: pl, rng: rand.New(rand.NewPCG(seed, 0xf1ee7))}
	places := int(pl.Locations)
	if !pl.Spread {
		places = int(pl.Groups)
	}
	f.perNode = places / p.NodeCount()
	f.locations = make([]location, f.perNode*p.NodeCount())
	if !pl.Spread {
		return f
	}
	f.groupsAt = make([][]int32, len(f.locations))
	f.groups = make([][]int32, int(pl.Groups))
	f.missing = make([]int8, len(f.groups))
	backing := make([]int32, len(f.groups)*g.Units)
	racks := make([]int, p.Racks)
	for i := range racks {
		racks[i] = i
	}
	for i := range f.groups {
		f.groups[i] = backing[i*g.Units : (i+1)*g.Units]
		for u := range g.Units {
			j := u + f.rng.IntN(len(racks)-u)
			racks[u], racks[j] = racks[j], racks[u]
			node := racks[u]*p.NodesPerRack + f.rng.IntN(p.NodesPerRack)
			at := int32(node*f.perNode + f.rng.IntN(f.perNode))
			f.groups[i][u] = at
			f.groupsAt[at] = append(f.groupsAt[at], int32(i))
		}
	}
	return f
}

// faultSource is a Poisson process of faults. A fault can strike a component that has already
// failed.
type faultSource struct {
	rate   float64
	inject func()
}

// faultSources returns all kinds of faults with their rates. The rates are constant, because a
// fault picks among all disks or nodes, including failed ones.
func (f *fleetSim) faultSources() []faultSource {
	nodes := float64(f.p.NodeCount())
	disks := 1.0
	switch {
	case !f.pl.Spread:
		disks = float64(f.g.Units)
	case f.g.Inner != nil:
		disks = float64(f.g.Inner.Disks)
	}
	all := []faultSource{
		{float64(len(f.locations)) * disks / f.p.DiskMTTF, f.failRandomDisk},
		{nodes / f.p.NodeMTTF, func() { f.failNodes([]int{f.rng.IntN(int(nodes))}, "node", Failures) }},
	}
	for _, o := range f.p.Power {
		if o.Rack {
			all = append(all, faultSource{float64(f.p.Racks) * o.PerYear / HoursPerYear, func() {
				rack := f.rng.IntN(f.p.Racks)
				f.failNodes(f.sampleNodesLostInOutage(rack*f.p.NodesPerRack, f.p.NodesPerRack, o.Hit), "rack", Failures)
			}})
		} else {
			all = append(all, faultSource{o.PerYear / HoursPerYear, func() { f.failNodes(f.sampleNodesLostInOutage(0, int(nodes), o.Hit), "site", BurstLoss) }})
		}
	}
	if len(f.g.Survive) == 0 {
		all = append(all, faultSource{f.pl.Groups * f.g.Latent, func() { f.recordLoss(Unreadable, 1) }})
	}
	return all
}

// sampleNodesLostInOutage returns the nodes that an outage destroys, among the n nodes starting at
// first.
func (f *fleetSim) sampleNodesLostInOutage(first, n int, chance float64) (nodes []int) {
	for i := range n {
		if f.rng.Float64() < chance {
			nodes = append(nodes, first+i)
		}
	}
	return nodes
}

// run processes faults and repairs in time order for the given hours.
func (f *fleetSim) run(hours float64) {
	sources, total := f.faultSources(), 0.0
	for _, s := range sources {
		total += s.rate
	}
	next := f.rng.ExpFloat64() / total
	for {
		for len(f.repairs) > 0 && f.repairs[0].at < min(next, hours) {
			r := heap.Pop(&f.repairs).(pendingRepair)
			f.now = r.at
			f.finishRepair(r)
		}
		if next > hours {
			return
		}
		f.now = next
		x := f.rng.Float64() * total
		for _, s := range sources {
			x -= s.rate
			if x < 0 {
				s.inject()
				break
			}
		}
		next += f.rng.ExpFloat64() / total
	}
}

func (f *fleetSim) recordLoss(kind LossKind, groups float64) {
	f.events[kind]++
	f.groupsLost += groups
}

// startRepair schedules a repair of the given disks or RAID arrays that takes meanHours on average.
func (f *fleetSim) startRepair(meanHours float64, isArrayDisk bool, locations ...int32) {
	r := pendingRepair{at: f.now + meanHours*f.rng.ExpFloat64(), locations: locations, disk: isArrayDisk}
	for _, at := range locations {
		f.locations[at].epoch++
		r.epochs = append(r.epochs, f.locations[at].epoch)
	}
	heap.Push(&f.repairs, r)
}

// failRandomDisk fails one disk. An array survives the first failure and is lost with the second.
func (f *fleetSim) failRandomDisk() {
	at := int32(f.rng.IntN(len(f.locations)))
	p := &f.locations[at]
	if p.lost {
		return
	}
	array := !f.pl.Spread || f.g.Inner != nil
	if !array {
		f.failures++
		f.failDisksOrArrays(f.g.Causes[0].repairTime(1), Failures, at)
		return
	}
	disks, mean := f.g.Units, f.g.Causes[0].repairTime(1)
	if f.g.Inner != nil {
		disks, mean = f.g.Inner.Disks, f.g.Inner.Repair
	}
	if p.failedDisks > 0 && f.rng.IntN(disks) == 0 {
		return // this disk has already failed
	}
	f.failures++
	p.failedDisks++
	if p.failedDisks == 1 {
		f.startRepair(mean, true, at)
		return
	}
	p.failedDisks = 0
	if f.pl.Spread {
		f.failDisksOrArrays(f.g.Causes[0].repairTime(1), Failures, at)
		return
	}
	p.epoch++ // a new epoch cancels the pending rebuild
	f.recordLoss(Failures, 1)
}

// failNodes fails the given nodes simultaneously.
func (f *fleetSim) failNodes(nodes []int, cause string, kind LossKind) {
	var places []int32
	for _, n := range nodes {
		f.failures++
		for i := range f.perNode {
			if at := n*f.perNode + i; !f.locations[at].lost {
				places = append(places, int32(at))
			}
		}
	}
	if len(places) == 0 {
		return
	}
	if !f.pl.Spread {
		f.recordLoss(TotalLoss, float64(len(places)))
		for _, at := range places {
			f.locations[at] = location{epoch: f.locations[at].epoch + 1}
		}
		return
	}
	f.failDisksOrArrays(f.g.Causes[f.g.causeIndex(cause)].repairTime(1), kind, places...)
}

// failDisksOrArrays fails the given disks or RAID arrays simultaneously, and counts the redundancy
// groups that lose data.
func (f *fleetSim) failDisksOrArrays(meanRepairHours float64, kind LossKind, locations ...int32) {
	var lostGroups float64
	edge := int8(len(f.g.Survive) + 1)
	for _, at := range locations {
		f.locations[at] = location{lost: true, epoch: f.locations[at].epoch}
		for _, i := range f.groupsAt[at] {
			f.missing[i]++
			if f.missing[i] == edge { // count each lost redundancy group only once
				lostGroups++
			}
		}
	}
	if lostGroups > 0 {
		f.recordLoss(kind, lostGroups)
	}
	f.startRepair(meanRepairHours, false, locations...)
}

// finishRepair returns the disks or RAID arrays of r to service, except those that failed again
// during the repair.
func (f *fleetSim) finishRepair(r pendingRepair) {
	for i, at := range r.locations {
		p := &f.locations[at]
		if p.epoch != r.epochs[i] {
			continue
		}
		switch {
		case r.disk && !p.lost:
			p.failedDisks = 0
			if !f.pl.Spread && f.rng.Float64() < f.g.Unreadable {
				f.recordLoss(Unreadable, 1)
			}
		case p.lost:
			f.simulateReadErrors(at)
			p.lost = false
			for _, i := range f.groupsAt[at] {
				f.missing[i]--
			}
		}
	}
}

// simulateReadErrors simulates unreadable sectors during the repair of one disk or RAID array. A
// redundancy group that hits one loses data if it has no redundancy left.
func (f *fleetSim) simulateReadErrors(locationIndex int32) {
	if f.g.Unreadable == 0 || len(f.g.Survive) == 0 {
		return
	}
	var bad float64
	for _, i := range f.groupsAt[locationIndex] {
		if int(f.missing[i]) != len(f.g.Survive) {
			continue
		}
		chance := f.g.Unreadable
		if f.g.Inner != nil {
			degraded := 0
			for _, other := range f.groups[i] {
				degraded += int(boolToFloat(f.locations[other].failedDisks > 0))
			}
			chance *= float64(degraded) / float64(f.g.Units-int(f.missing[i]))
		}
		if f.rng.Float64() < chance {
			bad++
		}
	}
	if bad > 0 {
		f.recordLoss(Unreadable, bad)
	}
}
