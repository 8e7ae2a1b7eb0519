package comparison

import (
	"fmt"
	"time"

	"github.com/spf13/pflag"

	"redoubt/internal/commands/cli"
	"redoubt/internal/lab/redundancy/fleet"
)

const estimateUsage = `Usage: fs redundancy estimate [flags]

Estimates the storage overhead, rebuild time and annual data loss of each
redundancy scheme on a cluster that you describe. It starts no cluster.

An AFR is an annual failure rate. Count only permanent failures, in which the
data on the disks is lost, and not reboots or power outages.

Example:
  fs redundancy estimate --nodes 12 --racks 3 --disk-size 20TB --node-afr 0.5%%

Exit codes: 0; 255 if the command line is invalid.

%s`

// defaultNodesPerRack determines the number of racks if --racks is not given.
const defaultNodesPerRack = 10

// runEstimateCommand implements the "fs redundancy estimate" command and returns its exit code.
func runEstimateCommand(e *cli.Env, args []string) int {
	var c fleet.Cluster
	flags := newEstimateFlags(&c)
	flags.SetOutput(e.Stderr)
	flags.Usage = func() { fmt.Fprintf(e.Stderr, estimateUsage, flags.FlagUsagesWrapped(80)) }
	if code, done := e.ParseFlags(flags, args); done {
		return code
	}
	if c.Racks == 0 {
		c.Racks = (c.Nodes + defaultNodesPerRack - 1) / defaultNodesPerRack
	}
	if c.Racks > c.Nodes {
		fmt.Fprintf(e.Stderr, "%s: --racks %d is more than --nodes %d\n",
			flags.Name(), c.Racks, c.Nodes)
		return cli.ExitUsage
	}
	fmt.Fprint(e.Stdout, newEstimateReport(c))
	return 0
}

// newEstimateFlags returns the flags that describe a cluster, and stores their defaults in c.
func newEstimateFlags(c *fleet.Cluster) *pflag.FlagSet {
	count := func(p *int) func(float64) { return func(x float64) { *p = int(x) } }
	number := func(p *float64) func(float64) { return func(x float64) { *p = x } }
	seconds := func(p *time.Duration) func(float64) {
		return func(x float64) { *p = time.Duration(x * float64(time.Second)) }
	}
	flags := pflag.NewFlagSet("fs redundancy estimate", pflag.ContinueOnError)
	flags.SortFlags = false
	for _, f := range []struct {
		name  string
		value quantity
		usage string
	}{
		{"nodes", quantity{countUnit, "1", "100000", "50", count(&c.Nodes)},
			"number of DataNodes"},
		{"racks", quantity{countUnit, "1", "100000", "", count(&c.Racks)},
			fmt.Sprintf("number of racks (default one for every %d nodes)", defaultNodesPerRack)},
		{"disks", quantity{countUnit, "1", "1000", "12", count(&c.DisksPerNode)},
			"data disks per node"},
		{"disk-size", quantity{sizeUnit, "1GB", "1PB", "8TB", number(&c.DiskBytes)},
			"capacity of a disk"},
		{"fill", quantity{percentUnit, "1%", "100%", "70%", number(&c.Fill)},
			"how full the disks are"},
		{"file-size", quantity{sizeUnit, "1B", "1PB", "1GB", number(&c.FileBytes)},
			"size of a typical file"},
		{"disk-speed", quantity{speedUnit, "1MB/s", "100GB/s", "150MB/s", number(&c.DiskSpeed)},
			"sequential throughput of a disk"},
		{"link-speed", quantity{speedUnit, "1Mbit", "10Tbit", "10Gbit", number(&c.LinkSpeed)},
			"speed of a node's network link"},
		{"rebuild-share", quantity{percentUnit, "1%", "100%", "20%", number(&c.RebuildShare)},
			"share of the disk and link throughput that rebuilds across nodes may use"},
		{"disk-afr", quantity{percentUnit, "0%", "100%", "2%", number(&c.DiskAFR)},
			"disks that fail per year"},
		{"node-afr", quantity{percentUnit, "0%", "100%", "1%", number(&c.NodeAFR)},
			"nodes that are lost per year, with all their disks"},
		{"rack-afr", quantity{percentUnit, "0%", "100%", "0.1%", number(&c.RackAFR)},
			"racks that are lost per year, with all their nodes"},
		{"read-errors", quantity{numberUnit, "0", "1e-10", "1e-15", number(&c.ReadErrorRate)},
			"unrecoverable read errors per bit read"},
		{"detection-time", quantity{timeUnit, "0s", "30d", "10.5min", seconds(&c.DetectionTime)},
			"time until a failure is detected"},
		{"replacement-time", quantity{timeUnit, "0s", "365d", "2d", seconds(&c.ReplacementTime)},
			"time to replace failed hardware; matters if the other nodes cannot hold its blocks"},
	} {
		if f.value.text != "" {
			f.value.store(f.value.kind.mustParse(f.value.text))
		}
		flags.Var(&f.value, f.name, f.usage)
	}
	return flags
}
