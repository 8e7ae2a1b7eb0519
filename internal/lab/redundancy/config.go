package redundancy

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"net"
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
	// DeadAfter is the time without heartbeats after which a failed DataNode is declared dead. The
	// default is 2 s, or longer at low rates, so that all data can be read once before repair starts.
	DeadAfter time.Duration
	// SettleLimit is the maximum wait for a repair, by default 10 minutes. A repair that makes no
	// progress is abandoned earlier.
	SettleLimit time.Duration

	// Listen and Dial, if set, replace TCP, so that tests can run on virtual time.
	Listen func(ctx context.Context, addr string) (net.Listener, error)
	Dial   func(ctx context.Context, addr string) (net.Conn, error)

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
		Datanodes:    12,
		Racks:        6,
		DisksPerNode: 5,
		DiskRate:     4e6,
		DiskLatency:  0.001,
		LinkRate:     6e6,
		LinkLatency:  0.0002,
		DataBytes:    27 << 20,
		FileBytes:    12 * result.CellBytes,
		BlockBytes:   2 * result.CellBytes,
		Parity:       4,
		Seed:         1,
		Repeat:       1,
	}
}

// FullDefaults returns the setup of "fs redundancy --full". It has more data, larger blocks and
// higher rates, so that unthrottled repairs are limited by bandwidth rather than by latency.
func FullDefaults() result.Setup {
	setup := Defaults()
	setup.Full = true
	setup.Repeat = 3
	setup.DiskRate *= 2
	setup.LinkRate *= 2
	setup.DataBytes *= 2
	setup.FileBytes *= 2
	setup.BlockBytes *= 4
	return setup
}

// schemes returns the schemes to benchmark.
func (c *Config) schemes() []result.Scheme {
	if len(c.Schemes) > 0 {
		return c.Schemes
	}
	return slices.DeleteFunc(result.Schemes(), func(s result.Scheme) bool {
		needsFull := s == result.RAIDBoth && !c.Setup.Full
		tooWide := s == result.RS104 && c.Setup.Datanodes < s.Layout(0).NodesPerStripe()
		return needsFull || tooWide
	})
}

// faults returns the faults to inject. It omits those that need more nodes or racks than the
// cluster has and, without --full, the slower ones.
func (c *Config) faults() []result.Fault {
	if len(c.Faults) > 0 {
		return c.Faults
	}
	return slices.DeleteFunc(result.Faults(), func(f result.Fault) bool {
		needsFull := !c.Setup.Full && (!f.LosesComponents() || f == result.TwoDisks)
		tooFewRacks := f == result.TwoNodes && c.Setup.Racks < 2
		tooFewNodes := f == result.FourNodes && c.Setup.Datanodes < 4
		return needsFull || tooFewRacks || tooFewNodes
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

	setup := c.Setup
	need(c.FS != nil && c.Dir != "", "FS and Dir must be set")

	// The emulated hardware.
	need(setup.Datanodes >= 1 && setup.Datanodes <= 100, "%d DataNodes: want 1 to 100", setup.Datanodes)
	need(setup.Racks >= 1 && setup.Racks <= max(1, setup.Datanodes),
		"%d racks: want 1 to the number of DataNodes, %d", setup.Racks, setup.Datanodes)
	need(setup.DisksPerNode >= 3 && setup.DisksPerNode <= 17,
		"%d disks in a node: RAID-5 wants 3 to 17", setup.DisksPerNode)
	need(setup.Clients >= 0 && setup.Clients <= 200, "%d clients: want at most 200", setup.Clients)
	need(setup.DiskRate >= 0, "the disks' rate is %.0f bytes/s: want 0 or more", setup.DiskRate)
	need(setup.LinkRate >= 0, "the links' rate is %.0f bytes/s: want 0 or more", setup.LinkRate)
	need(setup.DiskLatency >= 0 && setup.DiskLatency <= 10,
		"the disks' latency is %v s: want 0 to 10", setup.DiskLatency)
	need(setup.LinkLatency >= 0 && setup.LinkLatency <= 10,
		"the links' latency is %v s: want 0 to 10", setup.LinkLatency)

	// The data set.
	need(setup.BlockBytes >= 1<<16 && setup.BlockBytes%dfs.BytesPerChecksum == 0,
		"a block of %d bytes: want at least 65536, in multiples of %d",
		setup.BlockBytes, dfs.BytesPerChecksum)
	need(setup.FileBytes >= 1 && setup.FileBytes <= setup.DataBytes,
		"files of %d bytes: want 1 to all data, %d", setup.FileBytes, setup.DataBytes)
	need(setup.DataBytes <= 1<<40 && setup.DataBytes/max(1, setup.FileBytes) <= 100_000,
		"%d bytes of data in files of %d: want at most 100000 files and 1 TiB",
		setup.DataBytes, setup.FileBytes)
	need(setup.Parity == 0 || setup.Parity >= dfs.MinParityData && setup.Parity <= dfs.MaxParityData,
		"k is %d: RAID-5 wants %d to %d", setup.Parity, dfs.MinParityData, dfs.MaxParityData)

	// The repetitions and timeouts.
	need(setup.Repeat >= 1 && setup.Repeat <= 100, "%d repetitions: want 1 to 100", setup.Repeat)
	need(c.Hedge >= 0, "Hedge is %v: want 0 or more", c.Hedge)
	need(c.DeadAfter >= 0, "DeadAfter is %v: want 0 or more", c.DeadAfter)
	need(c.SettleLimit >= 0, "SettleLimit is %v: want 0 or more", c.SettleLimit)

	schemes := c.schemes()
	for i, scheme := range schemes {
		need(!slices.Contains(schemes[:i], scheme), "scheme %s is listed twice", scheme)
		_, err := result.ParseScheme(string(scheme))
		need(err == nil, "%v", err)

		layout := scheme.Layout(cmp.Or(setup.Parity, dfs.DefaultParityData))
		need(setup.Datanodes >= layout.NodesPerStripe(),
			"%s needs %d DataNodes, there are %d", scheme, layout.NodesPerStripe(), setup.Datanodes)
		need(!layout.Striped || setup.BlockBytes%result.CellBytes == 0,
			"%s needs blocks of whole cells of %d bytes, not of %d bytes",
			scheme, result.CellBytes, setup.BlockBytes)
	}

	for i, fault := range c.Faults {
		need(!slices.Contains(c.Faults[:i], fault), "fault %s is listed twice", fault)
		need(slices.Contains(result.Faults(), fault), "unknown fault %q: want %v", fault, result.Faults())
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

	setup := &c.Setup
	setup.Clients = cmp.Or(setup.Clients, (3*setup.Datanodes+1)/2)
	setup.Parity = cmp.Or(setup.Parity, dfs.DefaultParityData)
	setup.CPUs = runtime.GOMAXPROCS(0)

	if c.DeadAfter == 0 {
		// Leave time for a degraded read of all data before a failed DataNode is declared dead.
		rate := min(setup.LinkRate, setup.DiskRate*float64(setup.DisksPerNode)) * float64(setup.Datanodes)
		c.DeadAfter = 2 * time.Second
		if rate > 0 {
			readTime := secondsToDuration(float64(setup.DataBytes) / (0.35 * rate))
			c.DeadAfter = max(c.DeadAfter, time.Second+readTime)
		}
	}
	c.SettleLimit = cmp.Or(c.SettleLimit, 10*time.Minute)

	if c.Hedge == 0 {
		c.Hedge = 20 * time.Millisecond
		for _, rate := range []float64{setup.DiskRate, setup.LinkRate} {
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
