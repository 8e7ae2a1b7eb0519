package report

import (
	"bytes"
	"fmt"
	"io"
	"strconv"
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

// newSummaryTable returns a table with a row for each scheme, under the headings of their families.
func (r *Report) newSummaryTable(t Table, formatCells func(*result.SchemeResult) []string) Table {
	t.Groups = map[int]string{}
	family := ""
	for i := range r.Run.Schemes {
		s := &r.Run.Schemes[i]
		if s.Scheme.Family() != family {
			family = s.Scheme.Family()
			t.Groups[len(t.Rows)] = family
		}
		t.Rows = append(t.Rows, append([]string{capitalize(s.Title)}, formatCells(s)...))
	}
	return t
}

// protectionTable returns the first table of the summary: what each scheme survives, and its space.
func (r *Report) protectionTable() Table {
	failures := []failureScenario{oneDisk, oneNode, oneRack, twoNodes}
	table := Table{
		Name:  "summary",
		Title: "Protection and space",
		Head:  []string{"Scheme"},
		Note:  r.describeProtectionTable(),
	}
	for _, f := range failures {
		table.Head = append(table.Head, f.heading)
	}
	table.Head = append(table.Head, "Annual risk", "Expected loss/PB", "Space, large", "Space, mixed")

	return r.newSummaryTable(table, func(s *result.SchemeResult) (cells []string) {
		for _, f := range failures {
			share, ok := f.expectedLoss(s)
			cells = append(cells, formatIf(ok, formatLoss(share)))
		}

		risk, loss := emptyCell, emptyCell
		if e := r.Fleet.LookUp(s.Scheme); e != nil {
			risk, loss = FormatRisk(e.LossProbability), FormatLossPerPB(e.LostShare())
		}
		return append(cells, risk, loss,
			formatIf(s.Space.Ratio > 0, formatRatio(s.Space.Ratio)),
			formatIf(s.MixedOverhead > 0, formatRatio(s.MixedOverhead)))
	})
}

// performanceTable returns the second table of the summary: the cost of writes, reads and rebuilds.
func (r *Report) performanceTable() Table {
	table := Table{
		Name:  "performance",
		Title: "Performance",
		Head: []string{
			"Scheme", "Write MB/s", "Disk I/O", "Read MB/s", "Degraded MB/s", "Rebuild time", "Rebuild traffic",
		},
		Note: "Emulated hardware: speeds are relative. Disk I/O and rebuild traffic are per byte, " +
			"with encoding but no churn. Degraded: a node is down, or a disk if that is fatal. The arrays " +
			"are copy-on-write: no write hole, but no controller cache.",
	}

	return r.newSummaryTable(table, func(s *result.SchemeResult) []string {
		degraded := emptyCell
		if f := s.ResultForFault(s.Scheme.DegradingFault()); f != nil && f.Survived.LostBytes == 0 {
			degraded = formatSummaryRate(f.Read)
		}

		return []string{
			formatSummaryRate(s.Write),
			formatIf(s.Write.Measured, fmt.Sprintf("%.1fx", s.Write.DiskReadPerByte+s.Write.DiskWritePerByte)),
			formatSummaryRate(s.Read),
			degraded,
			formatRebuildTime(s.Rebuild),
			formatIf(s.Rebuild.Needed && s.Rebuild.Complete, fmt.Sprintf("%.1fx", s.Rebuild.NetPerByte)),
		}
	})
}

func formatIf(isKnown bool, cell string) string {
	if !isKnown {
		return emptyCell
	}
	return cell
}

// FormatRisk formats a probability as a percentage with two significant digits. It rounds neither
// to 0% nor to 100%.
func FormatRisk(p float64) string {
	switch percent := 100 * p; {
	case p == 0:
		return "0%"
	case percent > 99:
		return ">99%"
	case percent < 0.001:
		return formatScientific(percent) + "%"
	default:
		return strconv.FormatFloat(percent, 'g', 2, 64) + "%"
	}
}

// FormatLossPerPB formats a share of the data as the amount that it is of one petabyte.
func FormatLossPerPB(share float64) string {
	if share > 0 && share < 1e-15 {
		return "<1 B"
	}
	return formatBytes(1e15 * share)
}

func formatSummaryRate(load result.Workload) string {
	if !load.Measured {
		return emptyCell
	}
	text := fmt.Sprintf("%.0f", load.Rate/1e6)
	switch {
	case load.Rate < 10e6:
		text = fmt.Sprintf("%.1f", load.Rate/1e6)
	case len(text) > 4:
		text = "9999+"
	}
	return markIfHostOverloaded(text, load.Strain)
}

func formatRebuildTime(repair result.Repair) string {
	if !repair.Needed || !repair.Complete {
		return emptyCell
	}
	return markIfHostOverloaded(fmt.Sprintf("%.1f s", repair.Seconds), repair.Strain)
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

func (r *Report) describeProtectionTable() string {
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

	return strings.TrimSpace(fmt.Sprintf(
		"A failure loses the given share of the data on average (%d nodes, %d racks); "+
			"%d of %d live failures lost what was predicted. The risk of any loss and the "+
			"expected loss are modeled per year. Mixed files have log-normal sizes. %s",
		r.Run.Setup.Datanodes, r.Run.Setup.Racks, confirmed, injected, DescribeSectorRisk(r.Fleet)))
}

// joinWords returns a list such as "disk, node or rack".
func joinWords(words []string, conjunction string) string {
	last := len(words) - 1
	if last == 0 {
		return words[0]
	}
	return strings.Join(words[:last], ", ") + " " + conjunction + " " + words[last]
}

// WriteSummary writes the verdict, the recommendations and the two summary tables, which together
// fit on one screen.
func (r *Report) WriteSummary(w io.Writer) error {
	var b bytes.Buffer
	writeParagraph := func(text string) {
		if text != "" {
			fmt.Fprintln(&b, strings.Join(wrapText(text, TextWidth), "\n"))
		}
	}

	for _, text := range r.describeBenchmarkProblems() {
		writeParagraph(text)
		b.WriteByte('\n')
	}

	if reason := r.explainMissingVerdict(); reason != "" {
		writeParagraph(reason)
	} else {
		b.WriteString(FormatVerdict(r.Fleet))
	}
	for _, text := range r.listRecommendations() {
		fmt.Fprintln(&b, formatListItem(text, TextWidth))
	}
	b.WriteByte('\n')

	protection, performance := r.protectionTable(), addHostOverloadFootnote(r.performanceTable())
	protection.writeSummary(&b, "%-23s%5s %5s %5s %7s %8s %8s %6s %6s\n", true)
	writeParagraph(protection.Note)
	b.WriteByte('\n')
	performance.writeSummary(&b, "%-23s %6s %6s %6s %9s %8s %8s\n", false)
	writeParagraph(performance.Note)

	if _, err := w.Write(b.Bytes()); err != nil {
		return fmt.Errorf("report: %w", err)
	}
	return nil
}

// formatListItem returns text as an item of a bulleted list, wrapped at width.
func formatListItem(text string, width int) string {
	return "- " + strings.Join(wrapText(text, width-2), "\n  ")
}

// writeSummary writes t in fixed columns. The last word of each heading goes on a second line.
func (t Table) writeSummary(b *bytes.Buffer, rowFormat string, withGroups bool) {
	var upper, lower []any
	for _, heading := range t.Head {
		space := strings.LastIndex(heading, " ")
		upper = append(upper, heading[:max(0, space)])
		lower = append(lower, heading[space+1:])
	}
	fmt.Fprintf(b, rowFormat, upper...)
	fmt.Fprintf(b, rowFormat, lower...)

	indent := ""
	for i, row := range t.Rows {
		if heading, ok := t.Groups[i]; ok {
			indent = "  "
			if withGroups {
				fmt.Fprintln(b, heading)
			}
		}
		cells := []any{indent + row[0]}
		for _, cell := range row[1:] {
			cells = append(cells, cell)
		}
		fmt.Fprintf(b, rowFormat, cells...)
	}
}

// expectedLossTables returns tables of the expected data loss by number of failed disks, nodes and
// racks.
func (r *Report) expectedLossTables() []Table {
	const maxColumns = 6
	var tables []Table
	for _, failure := range []failureScenario{oneDisk, oneNode, oneRack} {
		table := Table{
			Name:  "loss-" + failure.noun,
			Title: "Expected data loss by number of failed " + failure.noun + "s",
			Note: "The share of the data that is unreadable, " +
				"averaged over all combinations of that many " + failure.noun + "s.",
			Head: []string{"scheme"},
		}

		for _, s := range r.Run.Schemes {
			shares := failure.shares(s.ExpectedLoss)
			if len(shares) == 0 {
				continue
			}
			row := []string{s.Title}
			for i, share := range shares[:min(len(shares), maxColumns)] {
				row = append(row, formatLoss(share))
				if len(table.Head) < len(row) {
					table.Head = append(table.Head, fmt.Sprint(i+1))
				}
			}
			table.Rows = append(table.Rows, row)
		}
		tables = append(tables, table)
	}
	return tables
}

// injectedFaultsTable returns a table of the predicted and the observed data loss for each injected
// fault.
func (r *Report) injectedFaultsTable() Table {
	table := Table{
		Name:  "live",
		Title: "Live faults",
		Head:  []string{"scheme", "fault", "stored on victims", "predicted loss", "observed loss"},
		Note: "Each fault hits randomly chosen components, and all data is read and verified. The prediction " +
			"for those components comes from the block placement.",
	}

	for _, s := range r.Run.Schemes {
		for _, fault := range s.Faults {
			predicted, observed := emptyCell, formatBytes(float64(fault.Survived.LostBytes))
			switch {
			case fault.Untested != "":
				observed = untested
			case fault.Survived.WrongBytes > 0:
				observed = "WRONG BYTES"
			case fault.Fault.LosesComponents():
				predicted = formatBytes(float64(fault.PredictedBytes))
			}
			table.Rows = append(table.Rows, []string{
				s.Title, fault.Title, formatBytes(float64(fault.AtRisk)), predicted, observed,
			})
		}
	}
	return table
}
