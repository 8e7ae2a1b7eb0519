package report

import (
	"cmp"
	"fmt"
	"math"
	"slices"
	"strconv"
	"strings"

	"redoubt/internal/lab/redundancy/fleet"
	"redoubt/internal/lab/redundancy/result"
)

// The README's verdicts, for the hardware of fleet.DefaultCluster. Tests check each of their claims
// over the whole plausible range of the failure rates.
const (
	oneMachineVerdict = "On one machine, use hardware-style RAID-5, and keep backups. An array " +
		"survives the loss of a disk, and needs only one DataNode. Most of the expected loss is " +
		"then that of the whole machine, which no scheme survives."

	oneRackVerdict = "On three to five machines in one rack, use three replicas, and keep a " +
		"backup elsewhere. Three replicas survive the loss of two machines, and no scheme is " +
		"expected to lose less data. The remaining risk is mostly the loss of the rack, which no " +
		"scheme survives."

	defaultVerdict = "On 12 machines in 6 racks, use software redundancy. An array does not " +
		"survive the loss of its machine. Parity across machines takes the same space, and is " +
		"expected to lose at least 30 times less data. Two replicas on arrays do survive the loss " +
		"of a machine, but erasure coding (RS-6-3) is expected to lose less data, and stores " +
		"large files in 60% of the space."
)

// ratiosIntroduction replaces the verdict for other clusters. The ratios and winners follow it.
const ratiosIntroduction = "The ratios below divide the loss with arrays by that of the best software " +
	"scheme that takes no more space. Their ranges are for the ends of the plausible rates."

// These replace the verdict and the recommendations if a run cannot support them.
const (
	noVerdict      = "There is no verdict, because a live fault did not have the expected result."
	partialVerdict = "There is no verdict after a partial run. For advice, run fs redundancy estimate."
)

// Verdict is like chooseVerdict, unless the run was partial or has contradicted the model.
func (r *Report) Verdict() string {
	return cmp.Or(r.explainMissingVerdict(), chooseVerdict(r.Fleet))
}

// explainMissingVerdict returns why the run supports no advice, or "" if it does.
func (r *Report) explainMissingVerdict() string {
	switch {
	case len(r.Run.FaultToleranceViolations()) > 0:
		return noVerdict
	case r.isPartial():
		return partialVerdict
	}
	return ""
}

// isPartial reports whether the run was interrupted, or lacks a scheme that might have won.
func (r *Report) isPartial() bool {
	isMissing := func(s result.Scheme) bool {
		if measured := r.Run.ResultForScheme(s); measured != nil {
			return measured.Err != ""
		}
		isCandidate := s != result.None && s != result.RAIDBoth
		return isCandidate && s.Layout(r.Run.Setup.Parity).NodesPerStripe() <= r.Run.Setup.Datanodes
	}
	return r.Run.Interrupted != "" || slices.ContainsFunc(result.Schemes(), isMissing)
}

// listRecommendations is like FormatRecommendations, but returns none without a verdict.
func (r *Report) listRecommendations() []string {
	if r.explainMissingVerdict() != "" {
		return nil
	}
	return FormatRecommendations(r.Fleet)
}

// chooseVerdict returns the paragraph that decides between hardware and software redundancy.
func chooseVerdict(c *fleet.Comparison) string {
	software := c.FindBaseline()
	alone := c.LookUp(result.RAIDNode)
	combined := c.LookUp(result.RAIDReplicas)
	across := c.LookUp(result.RAIDCluster)
	canLoseData := func(e fleet.SchemeEstimate) bool { return e.LossProbability > 0 }

	switch {
	case software == nil && alone != nil && c.Cluster.Nodes == 1:
		return oneMachineVerdict
	case software != nil && c.Cluster.DisksPerNode < fleet.MinArrayDisks:
		return fmt.Sprintf("Use software redundancy. RAID-5 inside a node needs at least %d disks.",
			fleet.MinArrayDisks)
	case software == nil || alone == nil && combined == nil:
		return "There is no verdict, because it needs results for both a hardware-style and a software scheme."
	case !slices.ContainsFunc(c.Schemes, canLoseData):
		return "Nothing fails at these rates, so no scheme loses data. Choose by cost."
	case isSmallRack(c.Cluster):
		return oneRackVerdict
	case c.Cluster == fleet.DefaultCluster() &&
		alone != nil && combined != nil && c.LookUp(result.RS63) != nil &&
		across != nil && across.Layout.Data == c.Cluster.DisksPerNode-1:
		return defaultVerdict
	}
	return ratiosIntroduction
}

// isSmallRack reports whether c has three to five nodes in one rack, and otherwise the defaults.
func isSmallRack(c fleet.Cluster) bool {
	rack := fleet.DefaultCluster()
	rack.Nodes, rack.Racks = c.Nodes, 1
	return c == rack && c.Nodes >= 3 && c.Nodes <= 5
}

// FormatVerdict returns the verdict for one of the README's clusters, or the winners at equal or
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
			text += fmt.Sprintf("    winner: %s\n", row[4])
		}
	}
	return text
}

// nameWinner says which of two schemes loses less over the whole plausible range of the rates.
// contrast divides the loss of a by that of b.
func nameWinner(a, b result.Scheme, contrast fleet.Contrast) string {
	winners := map[fleet.Order]string{fleet.Lower: a.Title(), fleet.Higher: b.Title()}
	byRisk, byLoss := winners[contrast.Risk.Order], winners[contrast.Loss.Order]
	switch {
	case contrast.Order() == fleet.Similar:
		return "neither; they are about as safe"
	case byRisk == "" && byLoss == "":
		return "neither; it depends on the failure rates"
	case byRisk == byLoss:
		return byRisk
	case byLoss == "":
		return byRisk + ", by risk only"
	case byRisk == "":
		return byLoss + ", by expected loss only"
	}
	return byRisk + " by risk, " + byLoss + " by expected loss"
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

	for _, advice := range c.Recommend() {
		format := formats[advice.UseCase]
		if advice.UseCase == fleet.BulkData && losesToArrays(c, advice.Scheme) {
			format = "For " + files + ", " + result.RAIDReplicas.Title() +
				" has the lower risk at the assumed failure rates. Use %s only to save space."
		}
		all = append(all, fmt.Sprintf(format, advice.Scheme.Title()))
	}
	return all
}

// losesToArrays reports whether the verdict weighs s against two replicas on arrays, and names the
// arrays as the only winner, at least by risk.
func losesToArrays(c *fleet.Comparison, s result.Scheme) bool {
	arrays := c.LookUp(result.RAIDReplicas)
	if arrays == nil || chooseVerdict(c) != ratiosIntroduction {
		return false
	}
	if rival := c.FindBestSoftware(arrays.Overhead); rival == nil || rival.Scheme != s {
		return false
	}

	contrast := c.CompareLoss(arrays.Scheme, s)
	return contrast.Risk.Order == fleet.Lower && contrast.Loss.Order != fleet.Higher
}

// nameDecidingAssumptions lists the assumptions on which the order of either measure depends.
func nameDecidingAssumptions(contrast fleet.Contrast) string {
	names := slices.Clone(contrast.Risk.DependsOn)
	for _, name := range contrast.Loss.DependsOn {
		if !slices.Contains(names, name) {
			names = append(names, name)
		}
	}
	return joinWords(names, "and")
}

// formatRatioWithRange formats a ratio at the assumed failure rates, followed by its extremes.
func formatRatioWithRange(ratio fleet.Ratio) string {
	return fmt.Sprintf("%s (%s to %s)",
		formatFactor(ratio.Assumed), formatFactor(ratio.Low), formatFactor(ratio.High))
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
	sectors := slices.IndexFunc(fleet.Assumptions(), func(a fleet.Assumption) bool {
		return a.Name == fleet.UnreadableSectors
	})
	var names []string
	isAll := true
	for _, estimate := range c.Schemes {
		switch {
		case estimate.Scheme == result.None || estimate.LossProbability <= 0.01:
		case estimate.LossProbabilityWithout[sectors] < estimate.LossProbability/2:
			names = append(names, estimate.Scheme.Title())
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
