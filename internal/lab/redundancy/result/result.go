// Package result defines the results of the redundancy benchmark. The live run fills them in, and
// package report renders them. Rates are in bytes per second, times in seconds, and ratios per byte
// of user data, unless noted otherwise. An unmeasured value is zero or absent; where zero is a
// valid result, a Measured flag distinguishes the two.
//
// Every scheme is measured in several rounds. Run holds all rounds, SummarizeRounds computes their
// medians, and MedianAndRange adds the range.
package result

import (
	"time"
)

// Fault identifies an injected fault. The values are stable, because result files contain them.
type Fault string

// The faults, in the order in which the benchmark injects them.
const (
	SlowNode   Fault = "slow-node"  // one node's disks and link run at a tenth of their rate
	Corruption Fault = "corruption" // bytes change on disk without an I/O error
	Disk       Fault = "disk"       // failure of one disk
	TwoDisks   Fault = "two-disks"  // two disks of one node fail together
	Node       Fault = "node"       // failure of one node
	TwoNodes   Fault = "two-nodes"  // two nodes on different racks fail together
	FourNodes  Fault = "four-nodes" // four nodes fail together; no scheme guarantees survival
	Rack       Fault = "rack"       // all nodes of one rack fail together
)

// Faults returns all faults in the order in which the benchmark injects them.
func Faults() []Fault {
	return []Fault{SlowNode, Corruption, Disk, TwoDisks, Node, TwoNodes, FourNodes, Rack}
}

// LosesComponents reports whether f is the failure of whole disks, nodes or racks. The data lost to
// such a fault can be predicted from the block placement.
func (f Fault) LosesComponents() bool { return f != SlowNode && f != Corruption }

// Title returns the fault's display name.
func (f Fault) Title() string {
	switch f {
	case SlowNode:
		return "slow node"
	case Corruption:
		return "silent corruption"
	case Disk:
		return "disk lost"
	case TwoDisks:
		return "two disks lost"
	case Node:
		return "node lost"
	case TwoNodes:
		return "two nodes lost"
	case FourNodes:
		return "four nodes lost"
	case Rack:
		return "rack lost"
	}
	return string(f)
}

// Run holds the results of a live benchmark run, without the fleet model.
type Run struct {
	Begun   time.Time      `json:"begun"`
	Seconds float64        `json:"seconds"`
	Setup   Setup          `json:"setup"`
	Schemes []SchemeResult `json:"schemes"` // each scheme's median results over the rounds
	Rounds  []Round        `json:"rounds"`
	// Interrupted names the step at which the benchmark was canceled; empty if it finished.
	Interrupted string `json:"interrupted,omitempty"`
}

// Round is one repetition of the benchmark, with a fresh cluster for each scheme.
type Round struct {
	Schemes []SchemeResult `json:"schemes"`
}

// ResultForScheme returns the result of s, or nil if it was not run.
func (r *Run) ResultForScheme(s Scheme) *SchemeResult {
	for i := range r.Schemes {
		if r.Schemes[i].Scheme == s {
			return &r.Schemes[i]
		}
	}
	return nil
}

// Setup describes the emulated hardware and the data set, which are the same for every scheme.
type Setup struct {
	Datanodes    int     `json:"datanodes"`
	Racks        int     `json:"racks"`
	DisksPerNode int     `json:"disksPerNode"`
	Clients      int     `json:"clients"`  // number of clients, each with one link and one stream
	DiskRate     float64 `json:"diskRate"` // bytes/s of one disk; 0: unlimited
	DiskLatency  float64 `json:"diskLatency"`
	LinkRate     float64 `json:"linkRate"` // bytes/s of one node in each direction; 0: unlimited
	LinkLatency  float64 `json:"linkLatency"`
	DataBytes    int64   `json:"dataBytes"` // bytes of user data written for each scheme
	FileBytes    int64   `json:"fileBytes"`
	BlockBytes   int64   `json:"blockBytes"`
	Parity       int     `json:"parity"` // k: data blocks per parity block, or data disks per parity disk
	Seed         uint64  `json:"seed"`
	Repeat       int     `json:"repeat"` // number of rounds
	CPUs         int     `json:"cpus"`   // number of CPUs on the host
	// Full selects the long benchmark, which also measures small files, standalone RAID arrays,
	// degraded throughput, and the repair after each fault.
	Full bool `json:"full"`
}

// SchemeResult holds the measurements of one scheme.
type SchemeResult struct {
	Scheme Scheme `json:"scheme"`
	Title  string `json:"title"`
	// Err is the reason why this scheme's run ended early. Earlier measurements remain valid.
	Err     string  `json:"err,omitempty"`
	Seconds float64 `json:"seconds"` // total duration for this scheme

	// Guaranteed is the scheme's fault tolerance, as computed from its layout.
	Guaranteed Guarantee `json:"guaranteed"`

	ExpectedLoss ExpectedLoss `json:"expectedLoss"`
	// Rebuild is the repair after the failure of a disk of average fullness, with all disks and
	// links limited to RebuildShare of their rates.
	Rebuild Repair `json:"rebuild,omitzero"`

	// MixedOverhead is the storage overhead of files with log-normal sizes, or 0.
	MixedOverhead float64 `json:"mixedOverhead"`

	Space  Space         `json:"space"`
	Write  Workload      `json:"write,omitzero"` // writes on the healthy cluster, including parity encoding
	Read   Workload      `json:"read,omitzero"`  // read workload on the healthy cluster
	Small  SmallFileCost `json:"small,omitzero"` // cost of storing files of SmallBytes each
	Logs   SmallFileCost `json:"logs,omitzero"`  // cost of log files, each of LogPieces small appends
	Array  *Array        `json:"array,omitempty"`
	Faults []FaultResult `json:"faults"`
	CPU    float64       `json:"cpu"` // peak CPU utilization of the host; near 1 means CPU-bound
	// Repeats is the number of benchmark rounds that this result summarizes; 0 for a single round.
	Repeats int `json:"repeats,omitempty"`
}

// DegradingFault returns the fault during which the scheme's degraded reads are compared: the loss
// of a node, or of a disk if the scheme does not survive the loss of a node.
func (s Scheme) DegradingFault() Fault {
	if s == None || s == RAIDNode {
		return Disk
	}
	return Node
}

// ResultForFault returns the result of f, or nil if it was not injected.
func (s *SchemeResult) ResultForFault(f Fault) *FaultResult {
	for i := range s.Faults {
		if s.Faults[i].Fault == f {
			return &s.Faults[i]
		}
	}
	return nil
}

// RebuildShare is the fraction of the disk and link rates that SchemeResult.Rebuild may use.
const RebuildShare = 0.2

// MaxFailures is the largest number of simultaneous failures in an ExpectedLoss.
const MaxFailures = 12

// ExpectedLoss is the share of user data, from 0 to 1, that simultaneous failures make unreadable.
// Element n-1 of each slice is the mean over all combinations of n failed components, computed from
// the cluster's block placement. A slice ends at MaxFailures or at the number of components.
type ExpectedLoss struct {
	Disks []float64 `json:"disks"`
	Nodes []float64 `json:"nodes"`
	Racks []float64 `json:"racks"`
}

// Space holds a scheme's disk usage. It counts block and parity files, but not checksum files.
type Space struct {
	UserBytes     int64   `json:"userBytes"`
	WrittenBytes  int64   `json:"writtenBytes"`  // bytes stored when the last file was closed
	StoredBytes   int64   `json:"storedBytes"`   // bytes stored after parity encoding
	Ratio         float64 `json:"ratio"`         // storage overhead: stored bytes per user byte
	EncodeSeconds float64 `json:"encodeSeconds"` // time from closing the last file until all parity was encoded
}

// CellBytes is the cell size of striped files: HDFS's 1 MiB, scaled down for the benchmark.
const CellBytes = 64 << 10

// SmallBytes is the size of each write in the small-file benchmark. A small file consists of one
// such write, and a log file of LogPieces writes.
const (
	SmallBytes = CellBytes / 4
	LogPieces  = 4
)

// The files of mixed sizes. Like CellBytes, their sizes are a sixteenth of those that they stand
// for.
const (
	MixedMedianBytes = 512 << 10 / 16
	MixedSigma       = 1.5 // standard deviation of the natural logarithm of the sizes
)

// CountMixedFiles returns the number of files of mixed sizes. Together they are about as large as
// the data set, up to 300 files.
func (s Setup) CountMixedFiles() int { return int(min(300, 1+s.DataBytes/(90<<10))) }

// SmallFileCost is the final storage cost of small files or logs. Ratio is 0 if not measured.
type SmallFileCost struct {
	Ratio      float64 `json:"ratio"`      // bytes on disk per user byte
	Replicas   float64 `json:"replicas"`   // replicas, internal blocks and parity blocks per file
	NetPerByte float64 `json:"netPerByte"` // network bytes per user byte
}

// Workload holds the measurements of a read or write phase in which all clients run concurrently.
type Workload struct {
	Measured bool    `json:"measured"`
	Rate     float64 `json:"rate"` // aggregate user bytes/s while all clients were busy
	Bytes    int64   `json:"bytes"`
	Seconds  float64 `json:"seconds"`
	// Costs per user byte. Network traffic is the bytes received by DataNodes and clients.
	NetPerByte       float64 `json:"netPerByte"`
	DiskReadPerByte  float64 `json:"diskReadPerByte"`
	DiskWritePerByte float64 `json:"diskWritePerByte"`
	// CPUPerByte is the CPU seconds per user byte, summed over servers, clients and emulation.
	CPUPerByte float64 `json:"cpuPerByte"`
	// Latency percentiles of single operations of at most 256 KiB, in seconds.
	P50 float64 `json:"p50"`
	P90 float64 `json:"p90"`
	P99 float64 `json:"p99"`
	Max float64 `json:"max"`
	// BusiestDisk and BusiestLink are the utilization of the busiest disk and link, from 0 to 1.
	BusiestDisk float64  `json:"busiestDisk"`
	BusiestLink float64  `json:"busiestLink"`
	Failed      int      `json:"failed"` // files whose operation failed
	Strain      HostLoad `json:"strain"`
}

// HostLoad describes the load on the emulating host during a measurement.
type HostLoad struct {
	CPU   float64 `json:"cpu"`   // this process's share of all CPUs
	Late  float64 `json:"late"`  // fraction of time that this process was runnable but not running
	Stall float64 `json:"stall"` // longest pause, in seconds
	// Busy means that the host was overloaded, so the measurement reflects the host rather than the
	// scheme. A summary of several rounds is Busy only if every round was.
	Busy bool `json:"busy"`
}

// The host counts as overloaded at any of these limits. At MaxLate, scheduling lag lowers
// throughput by a few percent, about as much as the normal variation between rounds.
const (
	MaxCPU   = 0.85
	MaxLate  = 0.05
	MaxStall = 0.4
)

// WithOverloadFlag returns l with Busy set if CPU use, lag or pause length reaches its limit.
func (l HostLoad) WithOverloadFlag() HostLoad {
	l.Busy = l.CPU >= MaxCPU || l.Late >= MaxLate || l.Stall >= MaxStall
	return l
}

// Array holds the throughput of large reads and writes on a single RAID-5 array, without a network.
type Array struct {
	WriteRate float64  `json:"writeRate"` // user bytes/s when writing full stripes
	ReadRate  float64  `json:"readRate"`
	Degraded  float64  `json:"degraded"` // read rate with one failed disk
	SumRate   float64  `json:"sumRate"`  // combined rate of all disks, including parity
	Strain    HostLoad `json:"strain"`
}

// FaultResult holds the effects of one fault on a scheme.
type FaultResult struct {
	Fault Fault  `json:"fault"`
	Title string `json:"title"`
	Note  string `json:"note,omitempty"` // optional one-sentence remark

	// Untested, if not empty, explains why the fault affected no user data. The measurements are
	// then meaningless.
	Untested string `json:"untested,omitempty"`
	// Victims names the failed disks or nodes. AtRisk is the bytes of data and parity on them.
	Victims []string `json:"victims,omitempty"`
	AtRisk  int64    `json:"atRisk"`

	Read Workload `json:"read,omitzero"` // reads right after the fault, before or early in the repair
	// Write measures writes while the failed disk or node is missing: before the rebuild for a RAID
	// disk, and after the repair for a node.
	Write      Workload `json:"write,omitzero"`
	Rebuilding Workload `json:"rebuilding,omitzero"` // reads during the repair
	// Hedged measures hedged reads. It is set only for SlowNode.
	Hedged Workload `json:"hedged,omitzero"`

	Repair   Repair   `json:"repair,omitzero"` // unset if the failed nodes restart before any repair begins
	Survived ReadBack `json:"survived"`
	// PredictedBytes is the data loss predicted from the block placement, for comparison with
	// Survived.LostBytes. It is set only if whole disks, nodes or racks failed.
	PredictedBytes int64 `json:"predictedBytes"`
}

// Repair holds the measurements of restoring full redundancy after a fault.
type Repair struct {
	Needed bool `json:"needed"` // whether the fault left data to rebuild
	// Complete means that full redundancy was restored while the failed disk or node was still
	// down. Otherwise data stayed lost or at risk until it came back.
	Complete bool    `json:"complete"`
	Detect   float64 `json:"detect"`  // time to detect the fault, mostly determined by settings
	Seconds  float64 `json:"seconds"` // time from detection to full redundancy
	// Rebuilt is the number of bytes that the repair restored, as blocks or on a RAID disk.
	Rebuilt      int64   `json:"rebuilt"`
	Rate         float64 `json:"rate"`     // bytes rebuilt per second
	NetBytes     int64   `json:"netBytes"` // bytes received by DataNodes during the repair
	DiskRead     int64   `json:"diskRead"`
	DiskWritten  int64   `json:"diskWritten"`
	MovedPerByte float64 `json:"movedPerByte"` // network and disk read bytes per byte rebuilt
	NetPerByte   float64 `json:"netPerByte"`   // network bytes per byte rebuilt
	ReadPerByte  float64 `json:"readPerByte"`  // bytes read from disk per byte rebuilt
	BusiestDisk  float64 `json:"busiestDisk"`  // utilization of the busiest disk, from 0 to 1
	BusiestLink  float64 `json:"busiestLink"`
	// Limit is the highest repair rate that the emulated hardware allows: the bytes rebuilt divided
	// by the busy time of the busiest disk or link.
	Limit float64 `json:"limit"`
	// CPUPerByte is the CPU seconds that the benchmark process used per byte rebuilt.
	CPUPerByte float64  `json:"cpuPerByte"`
	Strain     HostLoad `json:"strain"`
}

// ReadBack is the result of reading and verifying all data during a fault.
type ReadBack struct {
	Files      int   `json:"files"`
	LostFiles  int   `json:"lostFiles"`
	Bytes      int64 `json:"bytes"`
	LostBytes  int64 `json:"lostBytes"`  // unreadable user data
	WrongBytes int64 `json:"wrongBytes"` // read without error but incorrect; must be 0
}
