package fleet

import (
	"errors"
	"fmt"
	"math"
	"time"

	"redoubt/internal/lab/redundancy/result"
)

// Cluster describes a cluster of identical nodes that are spread evenly over its racks.
//
// All counts, sizes, speeds and fractions must be positive, and Racks must not exceed Nodes. The
// failure rates and delays may be zero.
type Cluster struct {
	Nodes, Racks, DisksPerNode int

	DiskBytes float64
	Fill      float64 // fraction of each disk in use
	FileBytes float64 // size of every file

	DiskSpeed    float64 // bytes/s of one disk
	LinkSpeed    float64 // bytes/s of a node's link, in each direction
	RebuildShare float64 // fraction of disk and link bandwidth for rebuilds, also those of arrays

	// The annual failure rates. Every failure is permanent: a node is lost with all its disks, and
	// a rack with all its nodes.
	DiskAFR, NodeAFR, RackAFR float64
	ReadErrorRate             float64 // unrecoverable read errors per bit read
	// OutagesPerYear counts the power outages of the whole site. Each destroys each node with the
	// probability OutageLoss.
	OutagesPerYear, OutageLoss float64

	DetectionTime   time.Duration // time from a failure to the start of the rebuild
	ReplacementTime time.Duration // time from detection until new hardware is in service
}

// hoursPerYear is the length of the model's year.
const hoursPerYear = 365 * 24

// DefaultCluster returns the cluster that fs redundancy benchmarks, with full-size hardware. Its
// failure rates have the sources that Assumptions gives. DetectionTime is the NameNode's default,
// and the other values are our guesses.
func DefaultCluster() Cluster {
	return Cluster{
		Nodes:        12,
		Racks:        6,
		DisksPerNode: 5,

		DiskBytes: 8e12,
		Fill:      0.7,
		FileBytes: 1e9,

		DiskSpeed:    150e6,
		LinkSpeed:    10e9 / 8,
		RebuildShare: result.RebuildShare,

		DiskAFR:        0.02,
		NodeAFR:        0.01,
		RackAFR:        0.001,
		ReadErrorRate:  1e-15,
		OutagesPerYear: 0.25,
		OutageLoss:     0.005,

		DetectionTime:   630 * time.Second,
		ReplacementTime: 48 * time.Hour,
	}
}

// Estimate is the cost and the durability of one redundancy scheme on a Cluster.
type Estimate struct {
	Overhead  float64 // bytes on disk per byte of user data
	UserBytes float64 // user data in the cluster

	DiskRebuild, NodeRebuild Rebuild
	SurvivesRack             bool // the failure of one rack loses no data

	LossProbability float64 // probability of losing any data within a year
	LostBytes       float64 // expected user data lost per year
}

// LostShare returns the expected fraction of the user data that is lost per year. Unlike LostBytes,
// it is comparable between schemes, which store different amounts of data on the same disks.
func (e Estimate) LostShare() float64 { return e.LostBytes / e.UserBytes }

// Rebuild describes how redundancy is restored after one failure.
type Rebuild struct {
	Hours float64 // from the failure to full redundancy; 0 if the failure loses data
	// NeedsReplacement reports that the remaining nodes cannot hold all rebuilt blocks, so that
	// Hours includes the wait for new hardware.
	NeedsReplacement bool
}

// Sizes and limits, which are Redoubt's defaults.
const (
	maxBlockBytes = 128 << 20 // dfs.blocksize
	cellBytes     = 1 << 20   // cell size of the built-in erasure coding policies
	arrayUnit     = 64 << 10  // stripe unit of a RAID-5 array
	maxArrayDisks = 17
)

// MinArrayDisks is the number of disks in the smallest RAID-5 array.
const MinArrayDisks = 3

// minTransferBytes accounts for seeks: reading or writing a smaller block keeps a disk busy for as
// long as a block of this size does.
const minTransferBytes = 1e6

// Estimate returns the cost and durability of storing all data with the given redundancy layout, or
// an error if the cluster can't support the layout. The width of RAID-5 arrays comes from
// c.DisksPerNode, not from the layout.
func (c Cluster) Estimate(layout result.Layout) (Estimate, error) {
	if c.Nodes < layout.NodesPerStripe() {
		return Estimate{}, fmt.Errorf("needs at least %d nodes", layout.NodesPerStripe())
	}
	if layout.ArrayData > 0 && c.DisksPerNode < MinArrayDisks {
		return Estimate{}, fmt.Errorf("needs at least %d disks per node", MinArrayDisks)
	}

	model := newClusterModel(c, layout)
	if model.rebuildUtilization() >= 1 {
		return Estimate{}, errors.New("rebuilds cannot keep up with failures")
	}

	estimate := Estimate{
		Overhead:     model.overhead,
		UserBytes:    model.userBytes,
		SurvivesRack: model.survivesRackFailure(),
	}
	if layout.Spare > 0 {
		estimate.DiskRebuild = model.estimateRebuild(volumeFailure, model.bytesPerComponent(volumeFailure))
		estimate.NodeRebuild = model.estimateRebuild(nodeFailure, model.bytesPerComponent(nodeFailure))
	}
	if layout.ArrayData > 0 {
		estimate.DiskRebuild = Rebuild{Hours: model.array.rebuildHours}
	}

	loss := model.lossRates()
	loss.add(model.outageLoss())
	estimate.LossProbability = probAtLeastOneEvent(loss.incidents * hoursPerYear)
	estimate.LostBytes = model.userBytes * probAtLeastOneEvent(loss.share*hoursPerYear)
	return estimate, nil
}

// ArraysPerNode returns the number of RAID-5 arrays that a node's disks form: as few as possible.
func (c Cluster) ArraysPerNode() int { return (c.DisksPerNode + maxArrayDisks - 1) / maxArrayDisks }

// probAtLeastOneEvent returns the probability that a Poisson variable with the given mean is not
// zero.
func probAtLeastOneEvent(mean float64) float64 { return -math.Expm1(-mean) }

// failureKind is the kind of component that fails.
type failureKind int

const (
	volumeFailure failureKind = iota // a volume is a disk or a whole RAID-5 array
	nodeFailure
	rackFailure
	numFailureKinds
)

// clusterModel holds the quantities that follow from a cluster and a layout. A group is a set of
// blocks on different nodes that protect each other: the replicas of a block, a parity group or a
// striped block group.
type clusterModel struct {
	Cluster
	layout result.Layout // has fewer data blocks if files are too short to fill a stripe

	overhead   float64
	userBytes  float64
	groups     float64 // replicated blocks, parity groups or block groups in the cluster
	blockBytes float64 // mean size of a block

	volumesPerNode float64
	failureRate    [numFailureKinds]float64 // failures per hour of one volume, node or rack
	errorsPerByte  float64                  // read errors that a volume cannot correct itself
	array          arrayModel               // zero if the volumes are not RAID-5 arrays
}

// arrayModel describes a RAID-5 array with a hot spare.
type arrayModel struct {
	disks        float64 // mean number of disks per array
	rebuildHours float64
	rebuildRate  float64 // rebuilds per hour
}

func newClusterModel(c Cluster, layout result.Layout) *clusterModel {
	m := &clusterModel{
		Cluster:        c,
		layout:         layout,
		overhead:       float64(layout.NodesPerStripe()) / float64(layout.Data),
		blockBytes:     c.FileBytes / math.Ceil(c.FileBytes/maxBlockBytes),
		volumesPerNode: float64(c.DisksPerNode),
		errorsPerByte:  8 * c.ReadErrorRate,
	}

	for kind, afr := range []float64{c.DiskAFR, c.NodeAFR, c.RackAFR} {
		m.failureRate[kind] = afr / hoursPerYear
	}
	if layout.Spare > 0 { // a node that an outage destroys is rebuilt like any other
		m.failureRate[nodeFailure] += c.OutagesPerYear * c.OutageLoss / hoursPerYear
	}

	if layout.Striped {
		m.adjustForStripedFiles()
	}
	groupBytes := m.blockBytes * float64(m.layout.Data)
	if layout.ArrayData > 0 {
		m.adjustForRAIDArrays()
	}

	m.userBytes = float64(c.Nodes) * float64(c.DisksPerNode) * c.DiskBytes * c.Fill / m.overhead
	m.groups = m.userBytes / groupBytes
	return m
}

// adjustForStripedFiles adjusts the model for erasure coding. A file that is shorter than one
// stripe has fewer data blocks, but all parity blocks.
func (m *clusterModel) adjustForStripedFiles() {
	data, parity := float64(m.layout.Data), float64(m.layout.Spare)
	m.overhead = 1 + parity*parityBytes(m.FileBytes, data, cellBytes)/m.FileBytes

	groupsPerFile := math.Ceil(m.FileBytes / (data * maxBlockBytes))
	m.layout.Data = int(min(data, math.Ceil(m.FileBytes/cellBytes)))
	m.blockBytes = m.FileBytes / groupsPerFile / float64(m.layout.Data)
}

// adjustForRAIDArrays adjusts the model for volumes that are RAID-5 arrays. An array fails if a
// second disk fails during a rebuild. It corrects read errors unless it is rebuilding.
func (m *clusterModel) adjustForRAIDArrays() {
	m.volumesPerNode = float64(m.ArraysPerNode())
	diskRate := m.failureRate[volumeFailure]

	array := &m.array
	array.disks = float64(m.DisksPerNode) / m.volumesPerNode
	array.rebuildRate = array.disks * diskRate
	array.rebuildHours = m.DetectionTime.Hours() + m.DiskBytes*m.Fill/(m.RebuildShare*m.diskThroughput())

	secondFailure := probAtLeastOneEvent((array.disks - 1) * diskRate * array.rebuildHours)
	m.failureRate[volumeFailure] = array.rebuildRate * secondFailure
	m.overhead *= 1 + parityBytes(m.blockBytes, array.disks-1, arrayUnit)/m.blockBytes
	m.errorsPerByte *= probAtLeastOneEvent(array.rebuildRate * array.rebuildHours)
}

// parityBytes returns the length of one parity block for dataBytes of striped data. The parity of a
// partial stripe is as long as its first cell.
func parityBytes(dataBytes, cellsPerStripe, cellSize float64) float64 {
	stripes := math.Floor(dataBytes / (cellsPerStripe * cellSize))
	return stripes*cellSize + min(cellSize, dataBytes-stripes*cellsPerStripe*cellSize)
}

// diskThroughput returns the bytes per hour that a disk reads or writes in whole blocks.
func (m *clusterModel) diskThroughput() float64 {
	return 3600 * m.DiskSpeed * min(1, m.blockBytes/minTransferBytes)
}

func (m *clusterModel) nodesPerRack() float64 { return float64(m.Nodes) / float64(m.Racks) }

// sizeInNodes returns the size of one volume, node or rack, measured in nodes. A volume is a
// fraction of a node.
func (m *clusterModel) sizeInNodes(kind failureKind) float64 {
	return [...]float64{1 / m.volumesPerNode, 1, m.nodesPerRack()}[kind]
}

// bytesPerComponent returns the total size of the blocks on one volume, node or rack.
func (m *clusterModel) bytesPerComponent(kind failureKind) float64 {
	all := m.groups * float64(m.layout.NodesPerStripe()) * m.blockBytes
	return all / float64(m.Nodes) * m.sizeInNodes(kind)
}

// rebuildThroughput returns the bytes per hour that the given number of nodes rebuild together.
// Each rebuilt byte is read from several sources, sent over the network and written once.
func (m *clusterModel) rebuildThroughput(nodes float64) float64 {
	sources := float64(m.layout.Data)
	if m.layout.Striped {
		sources++ // one more internal block is read to validate the result
	}
	disks := float64(m.DisksPerNode) * m.diskThroughput()
	return nodes * m.RebuildShare * min(3600*m.LinkSpeed/sources, disks/(sources+1))
}

// writeThroughput returns the bytes per hour that one volume, node or rack can receive during a
// rebuild.
func (m *clusterModel) writeThroughput(kind failureKind) float64 {
	nodes := m.sizeInNodes(kind)
	disks := nodes * float64(m.DisksPerNode) * m.diskThroughput()
	return m.RebuildShare * min(max(1, nodes)*3600*m.LinkSpeed, disks)
}

// estimateRebuild returns how long it takes to rebuild the given bytes after a failure. All
// remaining nodes share the work. Data that does not fit on them must wait for replacement
// hardware.
func (m *clusterModel) estimateRebuild(kind failureKind, bytes float64) Rebuild {
	failed := m.sizeInNodes(kind)
	remaining := float64(m.Nodes) - math.Floor(failed)
	rebuild := Rebuild{Hours: bytes / m.rebuildThroughput(remaining)}

	var targets float64 // storage eligible for the rebuilt blocks, measured in nodes
	switch {
	case float64(m.Nodes)-math.Ceil(failed) >= float64(m.layout.NodesPerStripe()):
		targets = float64(m.Nodes) - failed
	case kind == volumeFailure:
		// Every other node already holds a block of each redundancy group, so rebuilt blocks must
		// go to the node whose volume failed.
		targets = 1 - failed
		rebuild.Hours = max(rebuild.Hours, bytes/m.writeThroughput(nodeFailure))
	}

	free := targets * m.bytesPerComponent(nodeFailure) / m.Fill * (1 - m.Fill)
	if bytes > free {
		rebuild.NeedsReplacement = true
		rebuild.Hours = max(rebuild.Hours, m.ReplacementTime.Hours()+(bytes-free)/m.writeThroughput(kind))
	}

	rebuild.Hours += m.DetectionTime.Hours()
	return rebuild
}

// rebuildUtilization returns the average fraction of the rebuild bandwidth in use. At 1 or more,
// rebuilds can't keep up with failures.
func (m *clusterModel) rebuildUtilization() float64 {
	if m.layout.Spare == 0 {
		return 0
	}
	rate := m.failureRate[volumeFailure] + m.failureRate[nodeFailure] + m.failureRate[rackFailure]
	return rate * m.bytesPerComponent(nodeFailure) / m.rebuildThroughput(1)
}
