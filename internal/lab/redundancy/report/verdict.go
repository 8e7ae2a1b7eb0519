package report

import (
	"fmt"
	"math"
	"slices"
	"strconv"
	"strings"

	"redoubt/internal/lab/redundancy/fleet"
	"redoubt/internal/lab/redundancy/result"
)

// defaultVerdict is the README's verdict, which holds for fleet.DefaultCluster. A test checks each
// of its claims over the whole plausible range of the failure rates.
const defaultVerdict = "Use software redundancy if you have several machines. Hardware-style " +
	"RAID-5 survives a disk, but not its machine: parity across machines takes the same space, " +
	"and is expected to lose at least 30 times less data. Two replicas on arrays do survive a " +
	"machine, but erasure coding (RS-6-3) is expected to lose less, and stores large files in 60%" +
	" of the space. Arrays are the choice for a single machine, and rebuild a disk without the " +
	"network."

// ratiosIntroduction replaces the verdict for other clusters. The ratios follow it.
const ratiosIntroduction = "The ratios below divide the loss with arrays by that of the best software " +
	"scheme that takes no more space. Their ranges are for the ends of the plausible rates."

// noVerdict replaces the verdict and the recommendations if the cluster has misbehaved.
const noVerdict = "There is no verdict, because a live fault did not have the expected result."

// Verdict is like chooseVerdict, unless a live fault has contradicted the model.
func (r *Report) Verdict() string {
	if len(r.Run.FaultToleranceViolations()) > 0 {
		return noVerdict
	}
	return chooseVerdict(r.Fleet)
}

// listRecommendations is like FormatRecommendations, but returns none without a verdict.
func (r *Report) listRecommendations() []string {
	if len(r.Run.FaultToleranceViolations()) > 0 {
		return nil
	}
	return FormatRecommendations(r.Fleet)
}

// chooseVerdict returns the paragraph that decides between hardware and software redundancy.
func chooseVerdict(c *fleet.Comparison) string {
	software, alone, combined := c.FindBaseline(), c.LookUp(result.RAIDNode), c.LookUp(result.RAIDReplicas)
	across := c.LookUp(result.RAIDCluster)
	switch {
	case software == nil && alone != nil && c.Cluster.Nodes == 1:
		return "Use hardware-style redundancy, because the software schemes need more than one node. " +
			"RAID-5 survives the loss of a disk, but not that of the node."
	case software != nil && c.Cluster.DisksPerNode < fleet.MinArrayDisks:
		return fmt.Sprintf("Use software redundancy. RAID-5 inside a node needs at least %d disks.", fleet.MinArrayDisks)
	case software == nil || alone == nil && combined == nil:
		return "There is no verdict, because it needs results for both a hardware-style and a software scheme."
	case !slices.ContainsFunc(c.Schemes, func(e fleet.SchemeEstimate) bool { return e.LossProbability > 0 }):
		return "Nothing fails at these rates, so no scheme loses data. Choose by cost."
	case c.Cluster == fleet.DefaultCluster() && alone != nil && combined != nil && c.LookUp(result.RS63) != nil &&
		across != nil && across.Layout.Data == c.Cluster.DisksPerNode-1:
		return defaultVerdict
	}
	return ratiosIntroduction
}

// FormatVerdict returns the verdict for the default cluster, or the ratios of loss at equal or
// lower cost for another, as lines for a terminal.
func FormatVerdict(c *fleet.Comparison) string {
	verdict := chooseVerdict(c)
	text := strings.Join(wrapText(verdict, TextWidth), "\n") + "\n"
	if verdict != ratiosIntroduction {
		return text
	}
	for _, row := range newEqualCostTable(c).Rows {
		text += fmt.Sprintf("  %s / %s\n", row[0], row[1])
		if row[2] != emptyCell {
			text += fmt.Sprintf("    risk %s, expected loss %s\n", row[2], row[3])
		}
	}
	return text
}

// FormatRecommendations returns a sentence for each use case.
func FormatRecommendations(c *fleet.Comparison) (all []string) {
	files := "large files"
	if size := c.Cluster.FileBytes; size < 100e6 {
		files = "files of " + trimTrailingZeros(formatBytes(size))
	}
	formats := map[fleet.UseCase]string{
		fleet.BulkData:    "Use %s for " + files + ", at the assumed failure rates.",
		fleet.SyncedData:  "Use %s for small files and logs, at the same rates.",
		fleet.SlowNetwork: "On a slow network, use %s, which rebuilds disks locally.",
		fleet.ScratchData: "If you can recreate the data, save space with %s.",
		fleet.OneMachine:  "On a single machine, use %s and keep backups.",
	}
	for _, a := range c.Recommend() {
		all = append(all, fmt.Sprintf(formats[a.UseCase], a.Scheme.Title()))
	}
	return all
}

// nameDecidingAssumptions lists the assumptions on which the order of either measure depends.
func nameDecidingAssumptions(x fleet.Contrast) string {
	names := slices.Clone(x.Risk.DependsOn)
	for _, name := range x.Loss.DependsOn {
		if !slices.Contains(names, name) {
			names = append(names, name)
		}
	}
	return joinWords(names, "and")
}

// formatRatioWithRange formats a ratio at the assumed failure rates, followed by its extremes.
func formatRatioWithRange(x fleet.Ratio) string {
	return fmt.Sprintf("%s (%s to %s)", formatFactor(x.Assumed), formatFactor(x.Low), formatFactor(x.High))
}

// formatFactor formats a ratio of two modeled results with two significant digits.
func formatFactor(x float64) string {
	if math.IsInf(x, 1) {
		return "infinite"
	}
	rounded, _ := strconv.ParseFloat(strconv.FormatFloat(x, 'g', 2, 64), 64) // it has just been formatted
	return formatCount(rounded)
}

// DescribeSectorRisk returns a sentence that says which of the large risks come mostly from
// unreadable sectors, or "" if none does.
func DescribeSectorRisk(c *fleet.Comparison) string {
	sectors := slices.IndexFunc(fleet.Assumptions(), func(a fleet.Assumption) bool { return a.Name == fleet.UnreadableSectors })
	var names []string
	isAll := true
	for _, e := range c.Schemes {
		switch {
		case e.Scheme == result.None || e.LossProbability <= 0.01:
		case e.LossProbabilityWithout[sectors] < e.LossProbability/2:
			names = append(names, e.Scheme.Title())
		default:
			isAll = false
		}
	}
	switch {
	case names == nil:
		return ""
	case isAll:
		return "With redundancy, risks above 1% are mostly single unreadable sectors."
	}
	return "The risk of " + joinWords(names, "and") + " is mostly that of a single unreadable sector."
}
