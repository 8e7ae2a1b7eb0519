package redundancy

import (
	"cmp"
	"errors"
	"fmt"
	"log/slog"
	"runtime"
	"slices"
	"time"

	"redoubt/dfs"
	"redoubt/internal/lab/redundancy/result"
	"redoubt/vfs"
)

// Config configures a benchmark run. FS and Dir are required; other fields have defaults.
type Config struct {
	FS  vfs.FS // use vfs.NoSync(), so that real syncs do not slow the emulated disks
	Dir string // empty parent directory of all disks; the caller removes it

	Setup   result.Setup    // emulated hardware and data set; Clients, Parity, CPUs are optional
	Schemes []result.Scheme // schemes to benchmark; the default depends on Setup.Full
	Faults  []result.Fault  // faults to inject; the default depends on Setup.Full

	// Hedge is how long a hedged read waits before it tries another replica. The default is six
	// times the duration of one read on the emulated disk or link, and at least 20 ms.
	Hedge time.Duration
	// DeadAfter is the time without heartbeats after which a DataNode is declared dead. The default
	// is 2 s, or longer at low rates, so that all data can be read once before repair starts.
	DeadAfter time.Duration
	// SettleLimit is the maximum wait for a repair, by default 10 minutes. A repair that makes no
	// progress is abandoned earlier.
	SettleLimit time.Duration

	Progress func(Step)   // optional callback for progress reports
	Log      *slog.Logger // nil discards the logs
}

// Step is a progress report. Done and Total count the steps of all rounds and schemes.
type Step struct {
	Scheme        result.Scheme
	Round, Rounds int // current benchmark round, from 1, and the total
	Doing         string
	Done, Total   int
	Left          time.Duration // estimated time remaining
}

// Defaults returns the setup of "fs redundancy". Sizes and rates are both scaled down, so that two
// CPUs can run the whole cluster. The file size is a whole number of block groups under both
// erasure coding policies.
func Defaults() result.Setup {
	return result.Setup{
		Datanodes: 12, Racks: 6, DisksPerNode: 5,
		DiskRate: 4e6, DiskLatency: 0.001, LinkRate: 6e6, LinkLatency: 0.0002,
		DataBytes: 27 << 20, FileBytes: 12 * result.CellBytes, BlockBytes: 2 * result.CellBytes,
		Parity: 4, Seed: 1, Repeat: 1,
	}
}

// FullDefaults returns the setup of "fs redundancy --full". It has more data, larger blocks and
// higher rates, so that unthrottled repairs are limited by bandwidth rather than by latency.
func FullDefaults() result.Setup {
	s := Defaults()
	s.Full = true
	s.Repeat = 3
	s.DiskRate *= 2
	s.LinkRate *= 2
	s.DataBytes *= 2
	s.FileBytes *= 2
	s.BlockBytes *= 4
	return s
}

// schemes returns the schemes to benchmark.
func (c *Config) schemes() []result.Scheme {
	if len(c.Schemes) > 0 {
		return c.Schemes
	}
	return slices.DeleteFunc(result.Schemes(), func(s result.Scheme) bool {
		return s == result.RAIDBoth && !c.Setup.Full || s == result.RS104 && c.Setup.Datanodes < s.Layout(0).NodesPerStripe()
	})
}

// faults returns the faults to inject. It omits those that need more nodes or racks than the
// cluster has and, without --full, the slower ones.
func (c *Config) faults() []result.Fault {
	if len(c.Faults) > 0 {
		return c.Faults
	}
	return slices.DeleteFunc(result.Faults(), func(f result.Fault) bool {
		return !c.Setup.Full && (!f.LosesComponents() || f == result.TwoDisks) ||
			f == result.TwoNodes && c.Setup.Racks < 2 ||
			f == result.FourNodes && c.Setup.Datanodes < 4
	})
}

// Validate returns an error that lists every invalid field.
func (c *Config) Validate() error {
	var errs []error
	need := func(ok bool, format string, args ...any) {
		if !ok {
			errs = append(errs, fmt.Errorf("redundancy: "+format, args...))
		}
	}
	s := c.Setup
	need(c.FS != nil && c.Dir != "", "FS and Dir must be set")
	need(s.Datanodes >= 1 && s.Datanodes <= 100, "%d DataNodes: want 1 to 100", s.Datanodes)
	need(s.Racks >= 1 && s.Racks <= max(1, s.Datanodes), "%d racks: want 1 to the number of DataNodes, %d", s.Racks, s.Datanodes)
	need(s.DisksPerNode >= 3 && s.DisksPerNode <= 17, "%d disks in a node: RAID-5 wants 3 to 17", s.DisksPerNode)
	need(s.Clients >= 0 && s.Clients <= 200, "%d clients: want at most 200", s.Clients)
	need(s.DiskRate >= 0, "the disks' rate is %.0f bytes/s: want 0 or more", s.DiskRate)
	need(s.LinkRate >= 0, "the links' rate is %.0f bytes/s: want 0 or more", s.LinkRate)
	need(s.DiskLatency >= 0 && s.DiskLatency <= 10, "the disks' latency is %v s: want 0 to 10", s.DiskLatency)
	need(s.LinkLatency >= 0 && s.LinkLatency <= 10, "the links' latency is %v s: want 0 to 10", s.LinkLatency)
	need(
		s.BlockBytes >= 1<<16 && s.BlockBytes%dfs.BytesPerChecksum == 0,
		"a block of %d bytes: want at least 65536, in multiples of %d",
		s.BlockBytes,
		dfs.BytesPerChecksum,
	)
	need(s.FileBytes >= 1 && s.FileBytes <= s.DataBytes, "files of %d bytes: want 1 to all data, %d", s.FileBytes, s.DataBytes)
	need(
		s.DataBytes <= 1<<40 && s.DataBytes/max(1, s.FileBytes) <= 100_000,
		"%d bytes of data in files of %d: want at most 100000 files and 1 TiB",
		s.DataBytes,
		s.FileBytes,
	)
	need(
		s.Parity == 0 || s.Parity >= dfs.MinParityData && s.Parity <= dfs.MaxParityData,
		"k is %d: RAID-5 wants %d to %d",
		s.Parity,
		dfs.MinParityData,
		dfs.MaxParityData,
	)
	need(s.Repeat >= 1 && s.Repeat <= 100, "%d repetitions: want 1 to 100", s.Repeat)
	need(c.Hedge >= 0, "Hedge is %v: want 0 or more", c.Hedge)
	need(c.DeadAfter >= 0, "DeadAfter is %v: want 0 or more", c.DeadAfter)
	need(c.SettleLimit >= 0, "SettleLimit is %v: want 0 or more", c.SettleLimit)
	schemes := c.schemes()
	for i, x := range schemes {
		need(!slices.Contains(schemes[:i], x), "scheme %s is listed twice", x)
		_, err := result.ParseScheme(string(x))
		need(err == nil, "%v", err)
		l := x.Layout(cmp.Or(s.Parity, dfs.DefaultParityData))
		need(s.Datanodes >= l.NodesPerStripe(), "%s needs %d DataNodes, there are %d", x, l.NodesPerStripe(), s.Datanodes)
		need(!l.Striped || s.BlockBytes%result.CellBytes == 0, "%s needs blocks of whole cells of %d bytes, not of %d bytes", x, result.CellBytes, s.BlockBytes)
	}
	for i, x := range c.Faults {
		need(!slices.Contains(c.Faults[:i], x), "fault %s is listed twice", x)
		need(slices.Contains(result.Faults(), x), "unknown fault %q: want %v", x, result.Faults())
	}
	return errors.Join(errs...)
}

func (c *Config) applyDefaults() {
	if c.Log == nil {
		c.Log = slog.New(slog.DiscardHandler)
	}
	if c.Progress == nil {
		c.Progress = func(Step) {}
	}
	c.Schemes = c.schemes()
	c.Faults = c.faults()
	s := &c.Setup
	s.Clients = cmp.Or(s.Clients, (3*s.Datanodes+1)/2)
	s.Parity = cmp.Or(s.Parity, dfs.DefaultParityData)
	s.CPUs = runtime.GOMAXPROCS(0)
	if c.DeadAfter == 0 {
		// Leave time for a degraded read of all data before a failed DataNode is declared dead.
		rate := min(s.LinkRate, s.DiskRate*float64(s.DisksPerNode)) * float64(s.Datanodes)
		c.DeadAfter = 2 * time.Second
		if rate > 0 {
			c.DeadAfter = max(c.DeadAfter, time.Second+secondsToDuration(float64(s.DataBytes)/(0.35*rate)))
		}
	}
	c.SettleLimit = cmp.Or(c.SettleLimit, 10*time.Minute)
	if c.Hedge == 0 {
		c.Hedge = 20 * time.Millisecond
		for _, rate := range []float64{s.DiskRate, s.LinkRate} {
			if rate > 0 {
				c.Hedge = max(c.Hedge, secondsToDuration(6*ioSize/rate))
			}
		}
	}
}

func secondsToDuration(s float64) time.Duration { return time.Duration(s * float64(time.Second)) }

func (c *Config) fileCount() int {
	return int((c.Setup.DataBytes + c.Setup.FileBytes - 1) / c.Setup.FileBytes)
}

func (c *Config) fileSize(i int) int64 {
	return min(c.Setup.FileBytes, c.Setup.DataBytes-int64(i)*c.Setup.FileBytes)
}
