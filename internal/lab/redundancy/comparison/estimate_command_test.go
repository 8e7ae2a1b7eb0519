package comparison

import (
	"bytes"
	"strings"
	"testing"

	"github.com/spf13/pflag"
	"github.com/stretchr/testify/require"

	"redoubt/internal/commands/cli"
	"redoubt/internal/lab/redundancy/fleet"
)

// runEstimate runs the "fs redundancy estimate" command, requires success and returns the output.
func runEstimate(t *testing.T, flags string) string {
	t.Helper()
	var stdout, stderr bytes.Buffer
	code := Run(t.Context(), &cli.Env{Stdout: &stdout, Stderr: &stderr},
		strings.Fields("estimate "+flags))
	require.Zero(t, code, stderr.String())
	return stdout.String()
}

func TestEstimateFitsOneScreenAndDrawsConclusions(t *testing.T) {
	t.Parallel()
	for flags, want := range map[string][]string{
		"": {"12 nodes in 6 racks", "Hardware-style RAID-5 inside a node 1.25x", "Software 2 replicas 2.00x",
			"use software redundancy", "Use RS-6-3 for large files", "mostly single unreadable sectors"},
		"--datanodes 3": {"3 nodes in 1 rack,", "RS-6-3 does not fit: needs at least 9 nodes",
			"RAID-5 across nodes 1.50x", "* Waits for new hardware", "no scheme survives a rack failure"},
		"--datanodes 3 --racks 3 --disks 1":   {"does not fit: needs at least 3 disks", "Use 3 replicas for large files"},
		"--datanodes 1 --disks 1":             {"2 replicas does not fit: needs at least 2 nodes"},
		"--datanodes 10000":                   {"Use RS-10-4 for large files"},
		"--datanodes 10000 --racks 10000":     {"Use RS-10-4 for large files"},
		"--datanodes 14 --racks 3":            {"RAID-5 across nodes and RS-10-4 cannot survive a rack"},
		"--racks 2 --fill 100%":               {"RS-3-2 and RS-6-3 cannot survive a rack"},
		"--file-size 4KB":                     {"RS-6-3 4.00x", "RAID-5 across nodes 1.25x", "Use 3 replicas for files of 4 kB"},
		"--disk-size 20TB --link-speed 1Gbit": {"5 x 20 TB", "1 Gbit/s"},
		"--link-speed 1Mbit":                  {"rebuilds cannot keep up with failures"},
		"--node-afr 0 --rack-afr 0":           {"RAID-5 + 2 replicas (2.50x) / RS-6-3 (1.50x) risk "},
		"--racks 1 --rack-afr 100%":           {"Every scheme is likely to lose data"},

		"--disk-afr 0 --node-afr 0 --rack-afr 0 --outages 0": {"no scheme loses data"},

		"--datanodes 1": {"Namespace risk: 3.2% with one copy, 1.2% by default."},
		"--datanodes 5": {"Namespace risk: 3.2% with one copy, 0.1% by default, 0.1% with HA."},

		"--datanodes 2": {"winner: RAID-5 + 2 replicas", "Use 2 replicas only to save space"},
	} {
		out := runEstimate(t, flags)
		lines := strings.Split(strings.TrimSuffix(out, "\n"), "\n")
		require.LessOrEqual(t, len(lines), 40, out)
		for _, line := range lines {
			require.LessOrEqual(t, len(line), 80, out)
		}
		require.NotRegexp(t, "NaN|Inf", out)
		for _, text := range want {
			require.Contains(t, strings.Join(strings.Fields(out), " "), text, out)
		}
	}
}

// Each flag of "fs redundancy estimate" must change the table of results, not just the printed list
// of assumptions.
func TestEveryEstimateFlagChangesTheTable(t *testing.T) {
	t.Parallel()
	values := map[string]string{
		"datanodes": "15", "outages": "2", "outage-loss": "2%", "racks": "4", "disks": "8", "disk-size": "16TB", "fill": "50%", "file-size": "2MB",
		"disk-speed": "250MB/s", "link-speed": "1Gbit", "rebuild-share": "50%",
		"disk-afr": "1%", "node-afr": "2%", "rack-afr": "0.2%", "read-errors": "1e-16",
		"detection-time": "1h", "replacement-time": "7d",
	}
	// With 14 nodes, RS(10,4) has no spare node, so that --replacement-time affects the table.
	table := func(flags string) string {
		c := fleet.DefaultCluster()
		require.NoError(t, newEstimateFlags(&c).Parse(strings.Fields("--datanodes 14 --racks 5 "+flags)))
		return estimateReport{c.CompareSchemes(listEstimatedSchemes(), 4)}.table()
	}
	unchanged := table("")
	newEstimateFlags(&fleet.Cluster{}).VisitAll(func(f *pflag.Flag) {
		require.Contains(t, values, f.Name)
		require.NotEqual(t, unchanged, table("--"+f.Name+"="+values[f.Name]), f.Name)
	})
}

func TestEstimateRejectsBadInput(t *testing.T) {
	t.Parallel()
	for flags, want := range map[string]string{
		"--datanodes 0":           `"--datanodes" flag: want 1 to 100000`,
		"--datanodes 2.5":         "want a whole number",
		"--racks 0":               "want 1 to 100000",
		"--datanodes 3 --racks 4": "--racks 4 is more than --datanodes 3",
		"--disk-size 8":           "want a size such as 8TB",
		"--disk-size -8TB":        "want 1GB to 1PB",
		"--file-size 0":           "want 1B to 1PB",
		"--link-speed 10G":        "want a speed such as 10Gbit",
		"--disk-speed 150mb/s":    "want a speed such as",
		"--disk-afr 0.02":         "want a percentage such as 2%",
		"--fill 101%":             "want 1% to 100%",
		"--read-errors NaN":       "want a number such as 1e-15",
		"--read-errors 1e999":     "want a number such as 1e-15",
		"--detection-time 10":     "want a time such as",
		"--datanode 3":            "did you mean --datanodes?",
		"12":                      `unexpected argument "12"`,
	} {
		var stdout, stderr bytes.Buffer
		code := Run(t.Context(), &cli.Env{Stdout: &stdout, Stderr: &stderr},
			strings.Fields("estimate "+flags))
		require.Equal(t, cli.ExitUsage, code, flags)
		require.Contains(t, stderr.String(), want)
		require.Empty(t, stdout.String())
	}
}

func TestEstimateUnits(t *testing.T) {
	t.Parallel()
	for _, x := range []struct {
		kind unitKind
		want float64
		text []string
	}{
		{sizeUnit, 8e12, []string{"8TB", "8tb", "8 TB", "8000GB", "8e12B"}},
		{sizeUnit, 128 << 20, []string{"128MiB", "128m", "0.125G"}},
		{speedUnit, 1.25e9,
			[]string{"10Gbit", "10gbit/s", "10Gbps", "10Gb/s", "1.25GB/s", "1250MB"}},
		{percentUnit, 0.005, []string{"0.5%", ".5 %"}},
		{timeUnit, 86400, []string{"1d", "24h", "1440m", "1440min", "86400s"}},
	} {
		for _, text := range x.text {
			got, err := x.kind.parse(text)
			require.NoError(t, err, text)
			require.InEpsilon(t, x.want, got, 1e-12, text)
		}
	}
}
