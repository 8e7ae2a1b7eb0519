package fleet

import (
	"errors"
	"fmt"
	"math"

	"redoubt/internal/lab/redundancy/result"
)

// Params describes a fleet's hardware and failure rates.
type Params struct {
	Racks        int `json:"racks"`
	NodesPerRack int `json:"nodesPerRack"`
	DisksPerNode int `json:"disksPerNode"`

	DiskBytes  float64 `json:"diskBytes"`
	Fill       float64 `json:"fill"` // fraction of each disk in use
	BlockBytes float64 `json:"blockBytes"`

	DiskMTTF float64 `json:"diskMTTF"` // mean time to failure of a disk, in hours
	NodeMTTF float64 `json:"nodeMTTF"` // hours until a node fails permanently with all its disks

	BitErrors     float64 `json:"bitErrors"`     // unrecoverable errors per bit read, as in data sheets
	LatentPerYear float64 `json:"latentPerYear"` // latent sector errors per disk and year
	Scrub         float64 `json:"scrub"`         // scrub period in hours; 0 disables scrubbing
	Age           float64 `json:"age"`           // mean disk age in hours; bounds how long latent errors accumulate

	DetectDisk float64 `json:"detectDisk"` // hours until a rebuild starts
	DetectNode float64 `json:"detectNode"`

	// Parity is the number of data blocks per parity block, and of data disks per parity disk.
	Parity int        `json:"parity"`
	Power  []Outage   `json:"outages"` // power outages and other correlated node failures
	Rates  FleetRates `json:"rates"`
}

// Outage is a power failure or operator error that permanently destroys some of the affected nodes.
type Outage struct {
	Name    string  `json:"name"`
	PerYear float64 `json:"perYear"` // outages per year in the fleet, or per rack if Rack is set
	Rack    bool    `json:"rack"`    // affects one rack rather than the whole fleet
	Hit     float64 `json:"hit"`     // fraction of affected nodes that are lost
}

// FleetRates holds the rates at which a fleet rebuilds lost data.
type FleetRates struct {
	Spare       float64 `json:"spare"` // bytes/s written to an array's spare disk
	Copy        float64 `json:"copy"`  // bytes/s of re-replication per node
	Reconstruct float64 `json:"fold"`  // bytes/s reconstructed per node; each byte needs k source bytes
	// Measured is true if the rebuild rates come from a benchmark rather than only from DiskRate
	// and LinkRate. Assumed names the rates that the benchmark did not measure.
	Measured bool     `json:"measured"`
	Assumed  []string `json:"assumed,omitempty"`
	DiskRate float64  `json:"diskRate"` // bytes/s of a disk
	LinkRate float64  `json:"linkRate"` // bytes/s of a node's link, each way
	Share    float64  `json:"share"`    // fraction of disk and link bandwidth available for repair
}

// Defaults returns a fleet of 40 racks of 10 nodes with 10 disks of 16 TB (64 PB raw), 75 % full.
// Disks fail at 1.5 % a year and nodes every 30 years. A rack loses power every 5 years, which
// destroys 2 % of its nodes, and the whole site every 4 years, which destroys 0.5 %.
func Defaults() Params {
	return Params{
		Racks: 40, NodesPerRack: 10, DisksPerNode: 10,
		DiskBytes: 16e12, Fill: 0.75, BlockBytes: 128 << 20,
		DiskMTTF: HoursPerYear / 0.015, NodeMTTF: 30 * HoursPerYear,
		BitErrors: 1e-15, LatentPerYear: 0.3, Scrub: 21 * 24, Age: 2.5 * HoursPerYear,
		DetectDisk: 0.25, DetectNode: 0.25, Parity: 4,
		Power: []Outage{
			{Name: "rack power", PerYear: 0.2, Rack: true, Hit: 0.02},
			{Name: "data center power", PerYear: 0.25, Hit: 0.005},
		},
		Rates: RebuildRatesFromHardware(200e6, 1.25e9, 0.2, 10, 4),
	}
}

// RebuildRatesFromHardware derives rebuild rates from disk and link rates. A spare is written at
// the full disk rate. Distributed repair may use the fraction share of each node's disks and link:
// a copy reads, sends and writes each byte once; a reconstruction reads and sends numSources bytes
// for each.
func RebuildRatesFromHardware(diskRate, linkRate, share float64, disksPerNode, numSources int) FleetRates {
	r := FleetRates{Spare: diskRate, Copy: min(diskRate*float64(disksPerNode)*share/2, linkRate*share), DiskRate: diskRate, LinkRate: linkRate, Share: share}
	r.Reconstruct = r.maxReconstructionRate(disksPerNode, numSources)
	return r
}

// maxReconstructionRate returns the most bytes per second that one node's disks and link can
// reconstruct, if each lost block is computed from numSources others.
func (r FleetRates) maxReconstructionRate(disksPerNode, numSources int) float64 {
	return min(r.DiskRate*float64(disksPerNode)*r.Share/float64(numSources+1), r.LinkRate*r.Share/float64(numSources))
}

// Validate returns an error that lists every invalid field.
func (p Params) Validate() error {
	var errs []error
	need := func(ok bool, format string, args ...any) {
		if !ok {
			errs = append(errs, fmt.Errorf("fleet: "+format, args...))
		}
	}
	positive := func(what string, x float64) {
		need(x > 0 && !math.IsInf(x, 0), "%s is %v: want more than 0", what, x)
	}
	need(p.Racks >= 1 && p.NodesPerRack >= 1 && p.DisksPerNode >= 1, "%d racks of %d nodes of %d disks", p.Racks, p.NodesPerRack, p.DisksPerNode)
	need(float64(p.Racks)*float64(p.NodesPerRack)*float64(p.DisksPerNode) <= 1e8, "more than 100 million disks")
	need(p.Parity >= 2 && p.Parity <= 16, "k is %d: RAID-5 wants 2 to 16", p.Parity)
	need(p.DisksPerNode >= p.Parity+1, "%d disks in a node: an array of k = %d wants %d", p.DisksPerNode, p.Parity, p.Parity+1)
	need(p.NodeCount() >= max(3, p.Parity+1), "%d nodes: want at least %d", p.NodeCount(), max(3, p.Parity+1))
	positive("the size of a disk", p.DiskBytes)
	positive("the size of a block", p.BlockBytes)
	need(p.Fill > 0 && p.Fill <= 1, "disks are %v full: want up to 1", p.Fill)
	positive("the MTTF of a disk", p.DiskMTTF)
	positive("the MTTF of a node", p.NodeMTTF)
	need(p.BitErrors >= 0 && p.BitErrors <= 1 && p.LatentPerYear >= 0, "error rates of %v and %v", p.BitErrors, p.LatentPerYear)
	notNegative := func(what string, x float64) { need(x >= 0, "%s is %v hours: want 0 or more", what, x) }
	notNegative("the time between scrubs", p.Scrub)
	notNegative("the age of disks", p.Age)
	notNegative("the time to detect a lost disk", p.DetectDisk)
	notNegative("the time to detect a lost node", p.DetectNode)
	for _, o := range p.Power {
		need(o.PerYear >= 0 && o.Hit >= 0 && o.Hit <= 1, "outage %q: %v a year that hit %v", o.Name, o.PerYear, o.Hit)
	}
	positive("the rate of a rebuild onto a spare", p.Rates.Spare)
	positive("the rate of copying", p.Rates.Copy)
	positive("the rate of rebuilding from parity", p.Rates.Reconstruct)
	return errors.Join(errs...)
}

// NodeCount returns the number of nodes in the fleet.
func (p Params) NodeCount() int { return p.Racks * p.NodesPerRack }

// DiskCount returns the number of disks in the fleet.
func (p Params) DiskCount() int { return p.NodeCount() * p.DisksPerNode }

// WithoutOutages returns a copy of p without correlated failures.
func (p Params) WithoutOutages() Params {
	p.Power = nil
	return p
}

// WithMeasuredRebuildRates returns a copy of p with rebuild rates derived from benchmark results.
// The benchmark cluster is smaller and slower, so each rate is transferred as a fraction of what
// the hardware allows.
func (p Params) WithMeasuredRebuildRates(run *result.Run) Params {
	ideal := RebuildRatesFromHardware(p.Rates.DiskRate, p.Rates.LinkRate, p.Rates.Share, p.DisksPerNode, p.Parity)
	r := ideal
	type source struct {
		scheme result.Scheme
		fault  result.Fault
	}
	// applyEfficiency scales a rebuild rate by the efficiency measured in the live benchmark.
	applyEfficiency := func(what string, rate *float64, from ...source) {
		for _, x := range from {
			if share := repairEfficiency(run, x.scheme, x.fault); share > 0 {
				*rate *= share
				r.Measured = true
				return
			}
		}
		r.Assumed = append(r.Assumed, what)
	}
	applyEfficiency("onto a spare disk", &r.Spare, source{result.RAIDNode, result.Disk}, source{result.RAIDBoth, result.Disk})
	applyEfficiency("copies of replicas", &r.Copy, source{result.Three, result.Node}, source{result.Two, result.Node}, source{result.Three, result.Disk})
	applyEfficiency("from parity across nodes", &r.Reconstruct, source{result.RAIDCluster, result.Node}, source{result.RAIDBoth, result.Node},
		source{result.RS63, result.Node}, source{result.RS32, result.Node}, source{result.RAIDCluster, result.Disk})
	if !r.Measured {
		r.Assumed = nil // no rate was measured, so don't list the assumed rates individually
	}
	p.Rates = r
	return p
}

// repairEfficiency returns how fast scheme s repaired fault f in the benchmark, as a fraction of
// the rate that the hardware allows. It returns 0 if the repair was not measured.
func repairEfficiency(run *result.Run, s result.Scheme, f result.Fault) float64 {
	sr := run.ResultForScheme(s)
	if sr == nil {
		return 0
	}
	fr := sr.ResultForFault(f)
	if fr == nil || fr.Untested != "" || !fr.Repair.Complete || fr.Repair.Rate <= 0 || fr.Repair.Limit <= 0 {
		return 0
	}
	share := fr.Repair.Rate / fr.Repair.Limit
	if share > 1.25 { // implausibly fast: most of the repair ran before timing began
		return 0
	}
	return min(1, share)
}

// Placement describes how a scheme's redundancy groups are distributed over the fleet.
type Placement struct {
	Groups float64 // number of redundancy groups in the whole fleet
	// Spread means that each redundancy group is placed on arbitrary disks of different nodes.
	// Otherwise each group has its own dedicated disks.
	Spread    bool
	Locations float64 // number of disks or RAID arrays in the fleet
	Nodes     float64
	Racks     float64 // if Spread is set, a group has at most one block per rack
	// Sets holds, for each failure cause, the number of failure domains in the fleet: disks, nodes,
	// or sets of nodes lost in one rack outage.
	Sets []float64
	// BlockBytes is the data lost to one read error, and UserBytes the user data in one group.
	BlockBytes, UserBytes float64
	LostShare             float64 // fraction of a failed group's user data that is lost
	Overhead              float64 // bytes on disk per user byte
	SiteBursts            []Burst // site-wide outages, with the probability of losing each node
	NodeRate              float64 // independent failures per node and hour
	RackEvents            float64 // rack outages that destroy a node, per hour in the fleet
}

// BuildSchemeModel returns the redundancy group model and the placement of scheme s on this fleet.
func (p Params) BuildSchemeModel(s result.Scheme) (RedundancyGroup, Placement, error) {
	if err := p.Validate(); err != nil {
		return RedundancyGroup{}, Placement{}, err
	}
	switch l := s.Layout(p.Parity); {
	case l.Data == 0:
		return RedundancyGroup{}, Placement{}, fmt.Errorf("fleet: unknown scheme %q: want %v", s, AllSchemes())
	case l.ArrayData == 0:
		return p.modelCrossNodeRedundancy(l)
	case l.Spare == 0:
		return p.modelRAIDArray(l.ArrayData, l.ArraySpare)
	default:
		return p.modelCrossNodeRedundancyOnRAID(l)
	}
}

func (p Params) usedBytesPerDisk() float64 { return p.DiskBytes * p.Fill }

// expectedReadErrors returns the mean number of bit and latent sector errors in the given bytes.
func (p Params) expectedReadErrors(bytes float64) float64 {
	sinceScrub := p.Scrub / 2 // mean hours in which latent errors have accumulated
	if p.Scrub == 0 || sinceScrub > p.Age {
		sinceScrub = p.Age
	}
	return bytes * (8*p.BitErrors + p.LatentPerYear/p.DiskBytes*sinceScrub/HoursPerYear)
}

// distributedRepairHours returns how long all nodes together take to rebuild the given bytes.
// sources is the number of blocks read per rebuilt block.
func (p Params) distributedRepairHours(bytes float64, sources int) float64 {
	rate := p.Rates.Copy
	if sources > 1 { // Rates.Reconstruct assumes that p.Parity blocks are read
		rate = p.Rates.Reconstruct * p.Rates.maxReconstructionRate(p.DisksPerNode, sources) / p.Rates.maxReconstructionRate(p.DisksPerNode, p.Parity)
	}
	return bytes / (rate * float64(p.NodeCount()-1)) / 3600
}

// splitSiteAndRackOutages returns the site-wide outages as correlated failures. A rack outage
// destroys at most one block of a redundancy group, so it is modeled as an independent failure,
// with a rate per node and a mean number of nodes lost per outage.
func (p Params) splitSiteAndRackOutages() (siteBursts []Burst, rackLossRate, nodesPerEvent float64) {
	var events float64 // outages that destroy a node, per hour and rack
	for _, o := range p.Power {
		rate := o.PerYear / HoursPerYear
		if o.Rack {
			rackLossRate += rate * o.Hit
			events += rate * -math.Expm1(float64(p.NodesPerRack)*math.Log1p(-o.Hit))
		} else {
			siteBursts = append(siteBursts, Burst{Rate: rate, Hit: o.Hit})
		}
	}
	nodesPerEvent = 1
	if events > 0 {
		nodesPerEvent = rackLossRate * float64(p.NodesPerRack) / events
	}
	return siteBursts, rackLossRate, nodesPerEvent
}

// nodeFailureCauses returns the ways in which nodes fail (alone, or in a rack or site outage), and
// the number of failure domains for each. rebuildHours is the time to rebuild one node. Site
// outages are modeled separately, so their entry has rate 0 and only supplies a repair time.
func (p Params) nodeFailureCauses(rebuildHours float64, groupSize, tolerated int) (causes []FailureCause, domainCounts []float64) {
	siteBursts, rackLossRate, nodesPerEvent := p.splitSiteAndRackOutages()
	nodes := float64(p.NodeCount())
	add := func(name string, rate, nodesPerEvent float64) {
		causes = append(causes, FailureCause{Name: name, Rate: rate, Repair: repairTimesByLossCount(p.DetectNode, rebuildHours*nodesPerEvent, groupSize, tolerated, nodes)})
		domainCounts = append(domainCounts, nodes/nodesPerEvent)
	}
	add("rack", rackLossRate, nodesPerEvent)
	add("node", 1/p.NodeMTTF, 1)
	var nodesLost, events float64 // nodes destroyed per hour, and outages per hour that destroy any
	for _, b := range siteBursts {
		nodesLost += b.Rate * nodes * b.Hit
		events += b.Rate * -math.Expm1(nodes*math.Log1p(-b.Hit))
	}
	if events > 0 {
		add("site", 0, nodesLost/events)
	}
	return causes, domainCounts
}

// modelCrossNodeRedundancy models replicas, a parity group or a block group on different nodes.
func (p Params) modelCrossNodeRedundancy(l result.Layout) (RedundancyGroup, Placement, error) {
	units := l.NodesPerStripe()
	tolerated := l.Spare
	sources := l.Data
	if p.Racks < units {
		return RedundancyGroup{}, Placement{}, fmt.Errorf("fleet: %d racks for groups of %d: blocks would share a rack, which the model does not support", p.Racks, units)
	}
	reads, lostShare := sources, float64(tolerated+1)/float64(units)
	if l.Striped {
		reads++       // one extra internal block is read to validate the result
		lostShare = 1 // every stripe of a failed block group is incomplete
	}
	siteBursts, _, _ := p.splitSiteAndRackOutages()
	locations := float64(p.DiskCount())
	causes, sets := p.nodeFailureCauses(p.distributedRepairHours(p.usedBytesPerDisk()*float64(p.DisksPerNode), reads), units, tolerated)
	disk := FailureCause{Name: "disk", Rate: 1 / p.DiskMTTF, Repair: repairTimesByLossCount(p.DetectDisk, p.distributedRepairHours(p.usedBytesPerDisk(), reads), units, tolerated, locations)}
	g := RedundancyGroup{
		Units: units, Survive: survivalProbsForTolerance(tolerated), Bursts: siteBursts,
		Unreadable: -math.Expm1(-p.expectedReadErrors(p.BlockBytes * float64(sources))),
		Latent:     p.LatentPerYear / HoursPerYear / p.DiskBytes * p.BlockBytes,
		Causes:     append([]FailureCause{disk}, causes...),
	}
	return g, Placement{
		Groups: locations * p.usedBytesPerDisk() / p.BlockBytes / float64(units), Spread: true, Locations: locations, Nodes: float64(p.NodeCount()), Racks: float64(p.Racks),
		Sets:       append([]float64{locations}, sets...),
		BlockBytes: p.BlockBytes, UserBytes: p.BlockBytes * float64(sources), Overhead: float64(units) / float64(sources),
		LostShare: lostShare, SiteBursts: siteBursts,
	}, nil
}

// survivalProbsForTolerance returns n ones: the survival probabilities of a redundancy group that
// tolerates the loss of any n blocks or disks.
func survivalProbsForTolerance(n int) []float64 {
	s := make([]float64, n)
	for i := range s {
		s[i] = 1
	}
	return s
}

// repairTimesByLossCount returns a redundancy group's repair time with one block lost, with two,
// and so on. The times shrink, because groups with more lost blocks are far fewer and are repaired
// first.
func repairTimesByLossCount(detectHours, rebuildHours float64, groupSize, toleratedLosses int, locations float64) []float64 {
	var times []float64
	share := 1.0
	for i := range max(1, toleratedLosses) {
		if i > 0 {
			share *= float64(groupSize-i) / max(locations-float64(i), float64(groupSize-i))
		}
		times = append(times, detectHours+rebuildHours*share)
	}
	return times
}

// modelRAIDArray models an array of k data and m parity disks, with a spare for each failure.
func (p Params) modelRAIDArray(k, m int) (RedundancyGroup, Placement, error) {
	n := k + m
	if p.DisksPerNode < n {
		return RedundancyGroup{}, Placement{}, fmt.Errorf("fleet: %d disks in a node: an array of %d and %d wants %d", p.DisksPerNode, k, m, n)
	}
	siteBursts, rackLossRate, nodesPerEvent := p.splitSiteAndRackOutages()
	g := RedundancyGroup{
		TotalLossRate: 1/p.NodeMTTF + rackLossRate,
		Units:         n, Survive: survivalProbsForTolerance(m),
		Unreadable: -math.Expm1(-p.expectedReadErrors(p.DiskBytes * float64(k))),
		Causes:     []FailureCause{{Name: "disk", Rate: 1 / p.DiskMTTF, Repair: []float64{p.DetectDisk + p.DiskBytes/p.Rates.Spare/3600}}},
	}
	for _, b := range siteBursts {
		g.TotalLossRate += b.Rate * b.Hit
	}
	arrays := float64(p.DiskCount() / n)
	return g, Placement{
		Groups: arrays, Locations: float64(p.DiskCount()), Nodes: float64(p.NodeCount()), Racks: float64(p.Racks), BlockBytes: p.BlockBytes, LostShare: 1,
		UserBytes: p.usedBytesPerDisk() * float64(k), Overhead: float64(n) / float64(k), SiteBursts: siteBursts,
		NodeRate: 1 / p.NodeMTTF, RackEvents: rackLossRate * float64(p.NodeCount()) / nodesPerEvent,
	}, nil
}

// modelCrossNodeRedundancyOnRAID models replication or parity across nodes, where each node stores
// its blocks on RAID arrays.
func (p Params) modelCrossNodeRedundancyOnRAID(l result.Layout) (RedundancyGroup, Placement, error) {
	g, pl, err := p.modelCrossNodeRedundancy(l)
	if err != nil {
		return g, pl, err
	}
	n := p.Parity + 1
	arraysPerNode := p.DiskCount() / n / p.NodeCount()
	bytes := p.usedBytesPerDisk() * float64(p.Parity)
	causes, _ := p.nodeFailureCauses(p.distributedRepairHours(bytes*float64(arraysPerNode), p.Parity), n, 1)
	g.Causes = append([]FailureCause{{Name: "array", Repair: []float64{p.DetectDisk + p.distributedRepairHours(bytes, p.Parity)}}}, causes...)
	g.Inner = &InnerArray{Disks: n, Rate: 1 / p.DiskMTTF, Repair: p.DetectDisk + p.DiskBytes/p.Rates.Spare/3600}
	pl.Locations = float64(arraysPerNode * p.NodeCount())
	pl.Sets[0] = pl.Locations
	pl.Groups = pl.Locations * bytes / p.BlockBytes / float64(n)
	pl.Overhead = float64(n*n) / float64(p.Parity*p.Parity)
	return g, pl, nil
}
