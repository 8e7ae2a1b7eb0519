package comparison

import (
	"fmt"
	"slices"

	"github.com/spf13/pflag"

	"redoubt/dfs"
	"redoubt/internal/commands/cli"
	"redoubt/internal/lab/redundancy/fleet"
	"redoubt/internal/lab/redundancy/result"
)

const estimateUsage = `Usage: fs redundancy estimate [flags]

Estimates the storage overhead, rebuild time and annual data loss of each
redundancy scheme on a cluster that you describe. It starts no cluster. It also
estimates the annual risk of losing the namespace: with one name directory, with
the DataNodes' copies of it (the default), and with high availability (HA).

An AFR is an annual failure rate. Count only permanent failures, in which the
data on the disks is lost, and not reboots. The defaults describe the cluster of
fs redundancy, with full-size hardware. Those of --disk-afr, --read-errors and
--outage-loss follow published figures, and that of --detection-time is the
NameNode's. All other defaults are our guesses.

A scheme is called safer than another only if both its chance of any loss and
its expected loss are lower, even if the failure rates are off by a factor of 2
(disks), 4 (nodes, racks and outages) or 10 (read errors).

Example:
  fs redundancy estimate --datanodes 30 --disks 12 --disk-size 20TB

Exit codes: 0; 255 if the command line is invalid.

%s`

// defaultNodesPerRack determines the number of racks if --datanodes is given without --racks.
const defaultNodesPerRack = 10

// runEstimateCommand implements the "fs redundancy estimate" command and returns its exit code.
func runEstimateCommand(e *cli.Env, args []string) int {
	cluster := fleet.DefaultCluster()
	flags := newEstimateFlags(&cluster)
	flags.SetOutput(e.Stderr)
	flags.Usage = func() { fmt.Fprintf(e.Stdout, estimateUsage, flags.FlagUsagesWrapped(80)) }
	if code, done := e.ParseFlags(flags, args); done {
		return code
	}

	if flags.Changed("datanodes") && !flags.Changed("racks") {
		cluster.Racks = (cluster.Nodes + defaultNodesPerRack - 1) / defaultNodesPerRack
	}
	if cluster.Racks > cluster.Nodes {
		fmt.Fprintf(e.Stderr, "%s: --racks %d is more than --datanodes %d\n",
			flags.Name(), cluster.Racks, cluster.Nodes)
		return cli.ExitUsage
	}

	fmt.Fprint(e.Stdout, estimateReport{cluster.CompareSchemes(listEstimatedSchemes(), dfs.DefaultParityData)})
	return 0
}

// listEstimatedSchemes returns all schemes but RAID-5 at both levels, which only --full measures.
func listEstimatedSchemes() []result.Scheme {
	return slices.DeleteFunc(result.Schemes(), func(s result.Scheme) bool { return s == result.RAIDBoth })
}

// newEstimateFlags returns the flags that describe a cluster. c holds their defaults.
func newEstimateFlags(c *fleet.Cluster) *pflag.FlagSet {
	flags := pflag.NewFlagSet("fs redundancy estimate", pflag.ContinueOnError)
	flags.SortFlags = false

	flags.Var(newQuantity(countUnit, "1", "100000", &c.Nodes), "datanodes", "number of DataNodes")
	flags.Var(newQuantity(countUnit, "1", "100000", &c.Racks), "racks",
		fmt.Sprintf("number of racks; with --datanodes, one for every %d nodes", defaultNodesPerRack))
	flags.Var(newQuantity(countUnit, "1", "1000", &c.DisksPerNode), "disks", "number of disks per DataNode")
	flags.Var(newQuantity(sizeUnit, "1GB", "1PB", &c.DiskBytes), "disk-size", "capacity of a disk")
	flags.Var(newQuantity(percentUnit, "1%", "100%", &c.Fill), "fill", "how full the disks are")
	flags.Var(newQuantity(sizeUnit, "1B", "1PB", &c.FileBytes), "file-size", "size of a typical file")

	flags.Var(newQuantity(speedUnit, "1MB/s", "100GB/s", &c.DiskSpeed), "disk-speed",
		"sequential throughput of a disk")
	flags.Var(newQuantity(speedUnit, "1Mbit", "10Tbit", &c.LinkSpeed), "link-speed",
		"speed of a node's network link")
	flags.Var(newQuantity(percentUnit, "1%", "100%", &c.RebuildShare), "rebuild-share",
		"share of the disk and link throughput that a rebuild may use")

	flags.Var(newQuantity(percentUnit, "0%", "100%", &c.DiskAFR), "disk-afr", "disks that fail per year")
	flags.Var(newQuantity(percentUnit, "0%", "100%", &c.NodeAFR), "node-afr",
		"nodes that are lost per year, with all their disks")
	flags.Var(newQuantity(percentUnit, "0%", "100%", &c.RackAFR), "rack-afr",
		"racks that are lost per year, with all their nodes")
	flags.Var(newQuantity(numberUnit, "0", "1e-10", &c.ReadErrorRate), "read-errors",
		"unrecoverable read errors per bit read")
	flags.Var(newQuantity(numberUnit, "0", "365", &c.OutagesPerYear), "outages",
		"power outages of the whole site per year")
	flags.Var(newQuantity(percentUnit, "0%", "100%", &c.OutageLoss), "outage-loss",
		"nodes that do not return after an outage")

	flags.Var(newQuantity(timeUnit, "0s", "30d", &c.DetectionTime), "detection-time",
		"time until a failure is detected")
	flags.Var(newQuantity(timeUnit, "0s", "365d", &c.ReplacementTime), "replacement-time",
		"time to replace failed hardware; matters if the other nodes cannot hold its blocks")
	return flags
}
