package report

import (
	"bytes"
	"cmp"
	"fmt"
	"io"
	"slices"
	"strings"

	"redoubt/internal/lab/redundancy/result"
)

// failureScenario is a number of simultaneous failures of one kind, shown as a column of the
// summary.
type failureScenario struct {
	heading string
	noun    string // what fails, for use in sentences, such as "disk" or "node"
	count   int
	shares  func(result.ExpectedLoss) []float64
}

func lossByFailedDiskCount(l result.ExpectedLoss) []float64 { return l.Disks }
func lossByFailedNodeCount(l result.ExpectedLoss) []float64 { return l.Nodes }
func lossByFailedRackCount(l result.ExpectedLoss) []float64 { return l.Racks }

var (
	oneDisk  = failureScenario{"Disk lost", "disk", 1, lossByFailedDiskCount}
	oneNode  = failureScenario{"Node lost", "node", 1, lossByFailedNodeCount}
	oneRack  = failureScenario{"Rack lost", "rack", 1, lossByFailedRackCount}
	twoNodes = failureScenario{"2 nodes lost", "two nodes", 2, lossByFailedNodeCount}
)

// expectedLoss returns the mean fraction of data that the redundancy scheme s loses in this failure
// scenario. ok is false if it is unknown.
func (f failureScenario) expectedLoss(s *result.SchemeResult) (share float64, ok bool) {
	shares := f.shares(s.ExpectedLoss)
	if len(shares) < f.count {
		return 0, false
	}
	return shares[f.count-1], true
}

// isSurvivedBy reports whether the redundancy scheme s loses no data in this scenario, whichever
// disks, nodes or racks fail.
func (f failureScenario) isSurvivedBy(s *result.SchemeResult) bool {
	share, ok := f.expectedLoss(s)
	return ok && share == 0
}

// formatLoss formats an expected share of lost data. Only a share of exactly 0 is "safe".
func formatLoss(share float64) string {
	switch percent := 100 * share; {
	case share == 0:
		return "safe"
	case percent < 0.1:
		return "<0.1%"
	case percent < 9.95:
		return fmt.Sprintf("%.1f%%", percent)
	default:
		return fmt.Sprintf("%.0f%%", percent)
	}
}

// schemeGroups arranges the redundancy schemes under the headings of the summary table. The first
// group has no heading.
var schemeGroups = []struct {
	heading string
	schemes []result.Scheme
}{
	{"", []result.Scheme{result.None}},
	{"Hardware-style", []result.Scheme{result.RAIDNode}},
	{"Software", softwareSchemes},
	{"Both", []result.Scheme{result.RAIDBoth}},
}

var softwareSchemes = []result.Scheme{result.Two, result.Three, result.RAIDCluster, result.RS32, result.RS63}

// summaryTable returns the table that compares the schemes under the same failures.
func (r *Report) summaryTable() Table {
	failures := []failureScenario{oneDisk, oneNode, oneRack, twoNodes}
	t := Table{Name: "summary", Title: "Summary", Head: []string{"Scheme"}, Groups: map[int]string{}}
	for _, f := range failures {
		t.Head = append(t.Head, f.heading)
	}
	t.Head = append(t.Head, "Storage overhead", "Write MB/s", "Read MB/s", "Disk rebuild")
	for _, group := range schemeGroups {
		heading := group.heading
		for _, scheme := range group.schemes {
			s := r.Run.ResultForScheme(scheme)
			if s == nil {
				continue
			}
			if heading != "" {
				t.Groups[len(t.Rows)] = heading
				heading = ""
			}
			row := []string{capitalize(s.Title)}
			for _, f := range failures {
				cell := emptyCell
				if share, ok := f.expectedLoss(s); ok {
					cell = formatLoss(share)
				}
				row = append(row, cell)
			}
			overhead := emptyCell
			if s.Space.Ratio > 0 {
				overhead = formatRatio(s.Space.Ratio)
			}
			row = append(row, overhead, formatSummaryRate(s.Write), formatSummaryRate(s.Read), formatRebuildTime(s.Rebuild))
			t.Rows = append(t.Rows, row)
		}
	}
	t.Note = r.summaryNote()
	return t
}

func formatSummaryRate(w result.Workload) string {
	if !w.Measured {
		return emptyCell
	}
	text := fmt.Sprintf("%.0f", w.Rate/1e6)
	switch {
	case w.Rate < 10e6:
		text = fmt.Sprintf("%.1f", w.Rate/1e6)
	case len(text) > 4:
		text = "9999+"
	}
	return markIfHostOverloaded(text, w.Strain)
}

func formatRebuildTime(p result.Repair) string {
	if !p.Needed || !p.Complete {
		return emptyCell
	}
	return markIfHostOverloaded(fmt.Sprintf("%.1f s", p.Seconds), p.Strain)
}

func markIfHostOverloaded(text string, load result.HostLoad) string {
	if load.Busy {
		return text + busyMark
	}
	return text
}

func capitalize(s string) string {
	if s == "" {
		return s
	}
	return strings.ToUpper(s[:1]) + s[1:]
}

// summaryNote explains the numbers of the summary table.
func (r *Report) summaryNote() string {
	var injected, confirmed int
	for _, round := range r.Run.Rounds {
		for _, s := range round.Schemes {
			for _, f := range s.Faults {
				if !f.Fault.LosesComponents() || f.Survived.Bytes == 0 {
					continue
				}
				injected++
				if f.Survived.LostBytes == f.PredictedBytes {
					confirmed++
				}
			}
		}
	}
	return fmt.Sprintf("Percentages are the data lost, averaged over every possible choice of the failed "+
		"parts (%d nodes, %d racks). This calculation matched %d of %d injected failures. Disks and links "+
		"are emulated, so speeds are only relative.", r.Run.Setup.Datanodes, r.Run.Setup.Racks, confirmed, injected)
}

// Verdict returns up to three sentences that say which redundancy schemes survive which failures.
// If an injected fault did not cause the predicted data loss, it says only that there is no
// verdict.
func (r *Report) Verdict() []string {
	if r.Run == nil {
		return nil
	}
	if len(r.Run.FaultToleranceViolations()) > 0 {
		return []string{"There is no verdict, because a live fault did not have the expected result."}
	}
	var software []*result.SchemeResult // sorted by storage overhead
	for _, scheme := range softwareSchemes {
		if s := r.Run.ResultForScheme(scheme); s != nil && len(s.ExpectedLoss.Nodes) > 0 {
			software = append(software, s)
		}
	}
	slices.SortStableFunc(software, func(a, b *result.SchemeResult) int {
		return cmp.Compare(a.Space.Ratio, b.Space.Ratio)
	})
	sentences := []string{
		describeHardwareRedundancy(r.Run.ResultForScheme(result.RAIDNode)),
		describeSoftwareRedundancy(software),
		describeTwoNodeTolerance(software),
	}
	return slices.DeleteFunc(sentences, func(s string) bool { return s == "" })
}

// describeHardwareRedundancy returns a sentence on whether RAID-5 inside a node survives the loss
// of a disk, a node and a rack.
func describeHardwareRedundancy(s *result.SchemeResult) string {
	if s == nil || len(s.ExpectedLoss.Nodes) == 0 {
		return ""
	}
	var survived, lost []string
	for _, f := range []failureScenario{oneDisk, oneNode, oneRack} {
		switch share, _ := f.expectedLoss(s); {
		case share == 0:
			survived = append(survived, f.noun)
		case lost == nil:
			lost = append(lost, fmt.Sprintf("%s of the data when a %s fails", formatLoss(share), f.noun))
		default:
			lost = append(lost, fmt.Sprintf("%s when a %s fails", formatLoss(share), f.noun))
		}
	}
	var clauses []string
	if survived != nil {
		clauses = append(clauses, "survives the loss of any "+joinWords(survived, "or"))
	}
	if lost != nil {
		clauses = append(clauses, "loses "+joinWords(lost, "and"))
	}
	return fmt.Sprintf("Hardware-style %s %s.", s.Title, strings.Join(clauses, ", but "))
}

// describeSoftwareRedundancy returns a sentence on whether redundancy across nodes survives the
// loss of a disk, a node and a rack. The sentence names the cheapest scheme that does.
func describeSoftwareRedundancy(byCost []*result.SchemeResult) string {
	for failures := []failureScenario{oneDisk, oneNode, oneRack}; len(failures) > 0; failures = failures[:len(failures)-1] {
		survivors := schemesThatSurvive(byCost, failures...)
		if len(survivors) == 0 {
			continue
		}
		var nouns []string
		for _, f := range failures {
			nouns = append(nouns, f.noun)
		}
		return fmt.Sprintf("Software redundancy survives the loss of any %s, for as little as %s storage with %s.",
			joinWords(nouns, "or"), formatRatio(survivors[0].Space.Ratio), survivors[0].Title)
	}
	return ""
}

// describeTwoNodeTolerance compares the cheapest and the most expensive scheme that survives the
// loss of any two nodes.
func describeTwoNodeTolerance(byCost []*result.SchemeResult) string {
	if len(byCost) == 0 {
		return ""
	}
	survivors := schemesThatSurvive(byCost, twoNodes)
	if len(survivors) == 0 {
		return "No measured scheme survives the loss of any two nodes."
	}
	cheapest, costliest := survivors[0], survivors[len(survivors)-1]
	text := fmt.Sprintf("The cheapest scheme that survives the loss of any two nodes is %s, at %s",
		cheapest.Title, formatRatio(cheapest.Space.Ratio))
	if cheapest != costliest {
		text += fmt.Sprintf(", compared with %s for %s", formatRatio(costliest.Space.Ratio), costliest.Title)
	}
	return text + "."
}

// schemesThatSurvive returns the redundancy schemes that lose no data in any of the given failure
// scenarios.
func schemesThatSurvive(schemes []*result.SchemeResult, failures ...failureScenario) []*result.SchemeResult {
	return slices.DeleteFunc(slices.Clone(schemes), func(s *result.SchemeResult) bool {
		return slices.ContainsFunc(failures, func(f failureScenario) bool { return !f.isSurvivedBy(s) })
	})
}

// joinWords returns a list such as "disk, node or rack".
func joinWords(words []string, conjunction string) string {
	last := len(words) - 1
	if last == 0 {
		return words[0]
	}
	return strings.Join(words[:last], ", ") + " " + conjunction + " " + words[last]
}

// WriteSummary writes the verdict and the summary table, which together fit on one screen.
func (r *Report) WriteSummary(w io.Writer) error {
	var b bytes.Buffer
	writeParagraph := func(text string) {
		fmt.Fprintln(&b, strings.Join(wrapText(text, TextWidth), "\n"))
	}
	for _, text := range append(r.describeBenchmarkProblems(), strings.Join(r.Verdict(), " ")) {
		if text != "" {
			writeParagraph(text)
			b.WriteByte('\n')
		}
	}

	const rowFormat = "%-24s %5s %5s %5s %7s %8s %6s %5s %7s\n"
	t := addHostOverloadFootnote(r.summaryTable())
	var upper, lower []any // the last word of each heading goes on a second line
	for _, heading := range t.Head {
		space := strings.LastIndex(heading, " ")
		upper = append(upper, heading[:max(0, space)])
		lower = append(lower, heading[space+1:])
	}
	fmt.Fprintf(&b, rowFormat, upper...)
	fmt.Fprintf(&b, rowFormat, lower...)
	indent := ""
	for i, row := range t.Rows {
		if heading, ok := t.Groups[i]; ok {
			fmt.Fprintln(&b, heading)
			indent = "  "
		}
		cells := []any{indent + row[0]}
		for _, cell := range row[1:] {
			cells = append(cells, cell)
		}
		fmt.Fprintf(&b, rowFormat, cells...)
	}
	b.WriteByte('\n')
	writeParagraph(t.Note)
	if _, err := w.Write(b.Bytes()); err != nil {
		return fmt.Errorf("report: %w", err)
	}
	return nil
}

// expectedLossTables returns tables of the expected data loss by number of failed disks, nodes and
// racks.
func (r *Report) expectedLossTables() []Table {
	const maxColumns = 6
	var tables []Table
	for _, f := range []failureScenario{oneDisk, oneNode, oneRack} {
		t := Table{
			Name:  "loss-" + f.noun,
			Title: "Expected data loss by number of failed " + f.noun + "s",
			Note:  "The share of the data that is unreadable, averaged over all combinations of that many " + f.noun + "s.",
			Head:  []string{"scheme"},
		}
		for _, s := range r.Run.Schemes {
			shares := f.shares(s.ExpectedLoss)
			if len(shares) == 0 {
				continue
			}
			row := []string{s.Title}
			for i, share := range shares[:min(len(shares), maxColumns)] {
				row = append(row, formatLoss(share))
				if len(t.Head) < len(row) {
					t.Head = append(t.Head, fmt.Sprint(i+1))
				}
			}
			t.Rows = append(t.Rows, row)
		}
		tables = append(tables, t)
	}
	return tables
}

// injectedFaultsTable returns a table of the predicted and the observed data loss for each injected
// fault.
func (r *Report) injectedFaultsTable() Table {
	t := Table{
		Name:  "live",
		Title: "Live faults",
		Head:  []string{"scheme", "fault", "stored on victims", "predicted loss", "observed loss"},
		Note: "Each fault hits randomly chosen components, and all data is read and verified. The prediction " +
			"for those components comes from the block placement.",
	}
	for _, s := range r.Run.Schemes {
		for _, f := range s.Faults {
			predicted, observed := emptyCell, formatBytes(float64(f.Survived.LostBytes))
			switch {
			case f.Untested != "":
				observed = untested
			case f.Survived.WrongBytes > 0:
				observed = "WRONG BYTES"
			case f.Fault.LosesComponents():
				predicted = formatBytes(float64(f.PredictedBytes))
			}
			t.Rows = append(t.Rows, []string{s.Title, f.Title, formatBytes(float64(f.AtRisk)), predicted, observed})
		}
	}
	return t
}
