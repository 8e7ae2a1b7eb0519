package comparison

import (
	"cmp"
	"fmt"
	"slices"
	"strings"

	"redoubt/dfs"
	"redoubt/internal/lab/redundancy/fleet"
	"redoubt/internal/lab/redundancy/result"
)

// estimateRow holds the estimated cost and durability of one redundancy scheme.
type estimateRow struct {
	name   string
	layout result.Layout
	fleet.Estimate
	unfit error // why the scheme does not fit the cluster, or nil
}

func (r estimateRow) usesArrays() bool { return r.layout.ArrayData > 0 }

// annualLossFraction returns the fraction of the user data that is lost per year.
func (r estimateRow) annualLossFraction() float64 { return r.LostBytes / r.UserBytes }

// estimateReport is the output of the "fs redundancy estimate" command.
type estimateReport struct {
	cluster fleet.Cluster
	rows    []estimateRow // the hardware-style schemes, then the software schemes
}

const (
	arrayName         = "RAID-5 inside a node"
	threeReplicasName = "3 replicas"
)

func newEstimateReport(c fleet.Cluster) *estimateReport {
	arrayData := max(1, c.DisksPerNode/c.ArraysPerNode()-1)
	// The NameNode forms narrower parity groups if it has too few DataNodes.
	parityData := min(dfs.DefaultParityData, max(2, c.Nodes-1))
	r := &estimateReport{cluster: c}
	add := func(name string, l result.Layout) {
		e, err := c.Estimate(l)
		r.rows = append(r.rows, estimateRow{name, l, e, err})
	}
	add(arrayName, result.Layout{Data: 1, ArrayData: arrayData, ArraySpare: 1})
	add("RAID-5 + 2 replicas",
		result.Layout{Data: 1, Spare: 1, ArrayData: arrayData, ArraySpare: 1})
	add("No redundancy", result.Layout{Data: 1})
	add("2 replicas", result.Layout{Data: 1, Spare: 1})
	add(threeReplicasName, result.Layout{Data: 1, Spare: 2})
	add("RAID-5 across nodes", result.Layout{Data: parityData, Spare: 1})
	add("RS(3,2)", result.Layout{Data: 3, Spare: 2, Striped: true})
	add("RS(6,3)", result.Layout{Data: 6, Spare: 3, Striped: true})
	add("RS(10,4)", result.Layout{Data: 10, Spare: 4, Striped: true})
	return r
}

// String formats the report: the assumed hardware, a table of estimates per redundancy scheme, and
// a conclusion.
func (r *estimateReport) String() string {
	return r.assumptions() + "\n" + r.table() + "\n" + wrapWords("", r.conclusion())
}

func (r *estimateReport) assumptions() string {
	c := r.cluster
	hardware := fmt.Sprintf("%s in %s, %d x %s per node, %s full, %s files",
		formatCount(c.Nodes, "node"), formatCount(c.Racks, "rack"), c.DisksPerNode,
		formatSize(c.DiskBytes), formatPercent(c.Fill), formatSize(c.FileBytes))
	failures := fmt.Sprintf("%s of disks, %s of nodes, %s of racks a year; %s errors/bit read",
		formatPercent(c.DiskAFR), formatPercent(c.NodeAFR), formatPercent(c.RackAFR),
		formatDigits(c.ReadErrorRate, 3))
	rebuilds := fmt.Sprintf("start after %s and use %s of %s disks and %s links",
		formatHours(c.DetectionTime.Hours()), formatPercent(c.RebuildShare),
		formatWithSIPrefix(c.DiskSpeed, "B/s"), formatWithSIPrefix(8*c.LinkSpeed, "bit/s"))
	spares := fmt.Sprintf("arrays have a hot spare; other hardware is replaced in %s",
		formatHours(c.ReplacementTime.Hours()))
	return wrapWords("Cluster:  ", hardware) + wrapWords("Failures: ", failures) +
		wrapWords("Rebuilds: ", rebuilds) + wrapWords("Spares:   ", spares)
}

func (r *estimateReport) table() string {
	const format = "%-22s %8s %8s %9s %9s %9s %9s\n"
	var b strings.Builder
	fmt.Fprintf(&b, "%31s %8s %19s %19s\n", "Storage", "User", "Rebuild time", "Data loss per year")
	fmt.Fprintf(&b, format, "", "overhead", "data", "Disk", "Node", "Chance", "Expected")
	b.WriteString("Hardware-style\n")
	waits := false
	for i, row := range r.rows {
		if i > 0 && r.rows[i-1].usesArrays() && !row.usesArrays() {
			b.WriteString("Software\n")
		}
		if row.unfit != nil {
			fmt.Fprintf(&b, "  %-23s does not fit: %v\n", row.name, row.unfit)
			continue
		}
		fmt.Fprintf(&b, format, "  "+row.name, formatOverhead(row.Overhead),
			formatSize(row.UserBytes), formatRebuild(row.DiskRebuild),
			formatRebuild(row.NodeRebuild), formatProbability(row.LossProbability),
			formatSize(row.LostBytes))
		waits = waits || row.DiskRebuild.NeedsReplacement || row.NodeRebuild.NeedsReplacement
	}
	if waits {
		b.WriteString("* Waits for new hardware, because the other nodes cannot hold all blocks.\n")
	}
	return b.String()
}

func formatOverhead(ratio float64) string { return fmt.Sprintf("%.2fx", ratio) }

func formatRebuild(r fleet.Rebuild) string {
	switch {
	case r.Hours == 0:
		return "data lost"
	case r.NeedsReplacement:
		return "*" + formatHours(r.Hours)
	}
	return formatHours(r.Hours)
}

// conclusion returns a few sentences that interpret the table of estimates.
func (r *estimateReport) conclusion() string {
	rows := slices.DeleteFunc(slices.Clone(r.rows), func(row estimateRow) bool {
		return row.unfit != nil
	})
	if !slices.ContainsFunc(rows, func(row estimateRow) bool { return row.LossProbability > 0 }) {
		return "Nothing fails at these rates, so no scheme loses data."
	}
	sentences := slices.Concat(recommendSchemes(rows), r.describeLocalRAIDLoss(rows), r.describeRackFailureRisk(rows))
	sentences = append(sentences, "Site-wide failures, bugs and operator errors are not included.")
	return strings.Join(sentences, " ")
}

// recommendSchemes returns sentences that name the safest redundancy schemes, and the cheapest one
// that is as safe as three replicas.
func recommendSchemes(rows []estimateRow) []string {
	rarest := slices.MinFunc(rows, func(a, b estimateRow) int {
		return cmp.Compare(a.LossProbability, b.LossProbability)
	})
	smallest := slices.MinFunc(rows, func(a, b estimateRow) int {
		return cmp.Compare(a.annualLossFraction(), b.annualLossFraction())
	})
	var sentences []string
	best := cheapestWithinLossLimits(rows, rarest.LossProbability, smallest.annualLossFraction())
	switch {
	case rarest.LossProbability > 0.5:
		return []string{"Every scheme is likely to lose data within a year; " +
			smallest.name + " loses the smallest share."}
	case best != nil:
		sentences = append(sentences, fmt.Sprintf(
			"Choose %s, at %s: no scheme is clearly safer.", best.name,
			formatOverhead(best.Overhead)))
	default:
		sentences = append(sentences, fmt.Sprintf(
			"Data loss is least likely with %s, and smallest with %s.", rarest.name, smallest.name))
	}
	for _, three := range rows {
		if three.name != threeReplicasName {
			continue
		}
		cheap := cheapestWithinLossLimits(rows, three.LossProbability, three.annualLossFraction())
		if cheap != best && cheap.name != three.name {
			sentences = append(sentences, fmt.Sprintf(
				"The cheapest scheme that is as safe as 3 replicas is %s, at %s.",
				cheap.name, formatOverhead(cheap.Overhead)))
		}
	}
	return sentences
}

// cheapestWithinLossLimits returns the redundancy scheme with the least storage overhead among
// those within both loss limits, or nil. Each limit may be exceeded by 10%.
func cheapestWithinLossLimits(rows []estimateRow, maxLossProb, maxLostShare float64) *estimateRow {
	const tolerance = 1.1
	var best *estimateRow
	for i, row := range rows {
		safe := row.LossProbability <= tolerance*maxLossProb && row.annualLossFraction() <= tolerance*maxLostShare
		if safe && (best == nil || row.Overhead < best.Overhead) {
			best = &rows[i]
		}
	}
	return best
}

// describeLocalRAIDLoss says how much RAID-5 inside a node loses without replicas, and why.
func (r *estimateReport) describeLocalRAIDLoss(rows []estimateRow) []string {
	array := rows[0]
	if array.name != arrayName {
		return nil
	}
	share := array.annualLossFraction()
	var cause string
	switch c := r.cluster; {
	case c.NodeAFR+c.RackAFR < share/2:
		cause = "disk failures"
	case c.NodeAFR >= c.RackAFR:
		cause = "node failures"
	default:
		cause = "rack failures"
	}
	return []string{fmt.Sprintf("On average, %s loses %s of its data a year, mostly to %s.",
		arrayName, formatProbability(share), cause)}
}

// describeRackFailureRisk names the schemes that survive a node failure, but not a rack failure.
func (r *estimateReport) describeRackFailureRisk(rows []estimateRow) []string {
	if r.cluster.Racks == 1 {
		return []string{"With one rack, no scheme survives a rack failure."}
	}
	var names []string
	for _, row := range rows {
		if row.layout.Spare > 0 && !row.SurvivesRack {
			names = append(names, row.name)
		}
	}
	if len(names) == 0 {
		return nil
	}
	list := names[len(names)-1]
	if len(names) > 1 {
		list = strings.Join(names[:len(names)-1], ", ") + " and " + list
	}
	return []string{fmt.Sprintf("With %d racks, %s cannot survive a rack failure.",
		r.cluster.Racks, list)}
}

// wrapWords wraps text at 80 columns. It begins with label, and indents further lines to match.
func wrapWords(label, text string) string {
	var b strings.Builder
	line := label
	for word := range strings.FieldsSeq(text) {
		if len(line)+len(word) > 80 {
			b.WriteString(strings.TrimRight(line, " ") + "\n")
			line = strings.Repeat(" ", len(label))
		}
		line += word + " "
	}
	return b.String() + strings.TrimRight(line, " ") + "\n"
}
