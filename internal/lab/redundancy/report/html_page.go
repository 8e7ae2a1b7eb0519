package report

import (
	_ "embed" // needed for the go:embed directives of the style sheets
	"fmt"
	"html/template"
	"io"
	"regexp"
	"slices"
	"sync"
)

//go:embed chart.css
var svgStyle string

//go:embed page.css
var pageStyle string

// preventLineBreaks uses non-breaking characters between a number and its unit, and within a range.
func preventLineBreaks(s string) string {
	p := formatPatterns()
	return p.ranges.ReplaceAllString(p.units.ReplaceAllString(s, "$1\u00a0$2"), "$1\u2011$2")
}

// formatPatterns compiles the regular expressions lazily, so that other commands start faster.
var formatPatterns = sync.OnceValue(func() (p struct{ ranges, units, zeroes *regexp.Regexp }) {
	p.ranges = regexp.MustCompile(`(\([^ ()]+)-([^ ()]+\))`)
	p.units = regexp.MustCompile(`(\d\*?) (MB/s|[kMGTP]?B\b|%|years\b|min\b|[mun]?s\b|h\b|d\b)`)
	p.zeroes = regexp.MustCompile(`(\d\.\d*[1-9])0+\b|(\d)\.0+\b|(\d)\.0(e)`)
	return p
})

// page is the content of an HTML report.
type page struct {
	Title, When   string
	Lead          string   // introductory paragraph
	Command, Data string   // names the command that made the report, and its data files
	Advice        []string // recommendations, listed after Lead
	Errors        []string // warnings shown at the top
	Sections      []section
}

type section struct {
	ID, Title, Text string
	Facts           []fact
	Parts           []sectionItem
}

type fact struct{ Name, Value string }

// sectionItem is one element of a section of the HTML report: a chart with its tables, or tables
// alone.
type sectionItem struct {
	Title, Text string
	Chart       template.HTML
	Tables      []Table
	Bare        bool // omit the table's heading, which the section heading replaces
}

// chartGuides holds, for each chart, an explanation and the names of the tables with its data.
var chartGuides = map[string]struct {
	text   string
	tables []string
}{
	"durability": {"Both measures come from the reliability model below. The chance of any loss counts one " +
		"block like a whole cluster, whereas a rare but large loss can dominate the expected loss.", nil},
	"space": {"With RAID-5 across nodes, a client writes two replicas, and the second is later replaced " +
		"by parity in the background.", nil},
	"speed": {"The second bar is with a node lost, or a disk for schemes that cannot survive a node. " +
		"The thin line is the range over all rounds. A degraded read from a parity group needs all " +
		"its other blocks, whereas a replicated read needs only another replica.", []string{"speed"}},
	"cost": {"The figures include the background encoding of replicas into parity.", []string{"costs"}},
	"moved": {"Re-replication reads and sends one byte per lost byte. Reconstruction reads one byte from " +
		"each of k other blocks. An array reads as much, but uses no network.", []string{"repair"}},
	"time": {"An array rebuilds at the speed of its spare disk. Software schemes spread the work over all " +
		"other nodes.", nil},
	"danger": {"The time from a failure until redundancy is restored. Software spreads a rebuild over many " +
		"nodes, whereas an array writes to one spare disk.", nil},
}

// WriteHTML writes the report as a self-contained HTML page. It begins with the verdict, the
// recommendations, the summary tables and the chart of durability against cost.
func (r *Report) WriteHTML(w io.Writer) error {
	content := r.indexTablesAndCharts()
	p := page{
		Title:   "Hardware or software redundancy?",
		Command: "fs redundancy",
		Data:    "results.csv and results.json",
		Lead:    r.Verdict(),
		Advice:  r.listRecommendations(),
		Errors:  r.Warnings(),
	}
	add := func(s section, items ...[]sectionItem) {
		s.Parts = slices.Concat(items...)
		if len(s.Parts) > 0 {
			p.Sections = append(p.Sections, s)
		}
	}
	p.When = fmt.Sprintf("Measured on %s, in %s.",
		r.Run.Begun.UTC().Format("2 January 2006, 15:04 UTC"), formatSeconds(r.Run.Seconds))

	add(section{ID: "summary", Title: "Summary"},
		content.lookupTables("equal-cost"),
		content.lookupTables("summary"),
		content.lookupCharts("durability"),
		content.lookupTables("performance"))

	method := section{
		ID:    "method",
		Title: "Method",
		Facts: r.describeBenchmarkSetup(),
		Text: "Each scheme runs on its own cluster with a real NameNode, DataNodes and clients. Disks and " +
			"links are emulated at low rates, so that they are the bottleneck. Expected losses are " +
			"calculated from the cluster's block placement, and live faults check the calculation. The " +
			"disk rebuild may use a fifth of each disk and link. The arrays never overwrite a stripe, " +
			"so they have neither the write hole of RAID-5 nor its read-modify-write penalty. A " +
			"controller acknowledges small synced writes from its battery-backed cache; the arrays " +
			"append them to a log on every disk. " + r.describeRepetitions(),
	}
	add(method, content.lookupTables("loss-disk", "loss-node", "loss-rack", "live"))

	// Only a full run has the charts of the costs.
	costs := content.lookupCharts("space", "cost")
	if !r.Run.Setup.Full {
		costs = content.lookupTables("costs")
	}
	add(section{ID: "costs", Title: "Costs"}, costs, content.lookupTables("small", "array"))

	add(section{ID: "failures", Title: "Performance after a failure"},
		content.lookupCharts("speed", "time", "moved"),
		content.lookupTables("slow", "latency", "notes"))

	model := section{
		ID:    "fleet",
		Title: "Reliability model",
		Facts: r.describeModeledCluster(),
		Text:  "The model has the cluster of this run, with full-size hardware.",
	}
	add(model,
		content.lookupTables("fleet", "namespace", "rates", "contrast", "assumptions"),
		content.lookupCharts("danger"))

	return p.writeHTML(w)
}

// contentIndex holds a report's tables and charts by name. A partial benchmark run lacks some of
// them, and lookups skip those.
type contentIndex struct {
	tables map[string]Table
	charts map[string]Chart
}

func (r *Report) indexTablesAndCharts() contentIndex {
	index := contentIndex{map[string]Table{}, map[string]Chart{}}
	for _, t := range r.Tables() {
		index.tables[t.Name] = t
	}
	for _, c := range r.Charts() {
		index.charts[c.Name] = c
	}
	return index
}

// lookupCharts returns the named charts as content for the HTML report, each with its explanation
// and tables.
func (ci contentIndex) lookupCharts(names ...string) (items []sectionItem) {
	for _, name := range names {
		chart, ok := ci.charts[name]
		if !ok {
			continue
		}

		// The chart's SVG text is already escaped, so it is safe to embed as HTML.
		item := sectionItem{Title: chart.Title, Text: chartGuides[name].text, Chart: chart.inlineSVG()}
		for _, tableName := range chartGuides[name].tables {
			if table, ok := ci.tables[tableName]; ok {
				item.Tables = append(item.Tables, table)
			}
		}
		items = append(items, item)
	}
	return items
}

// lookupTables returns the named tables as content for the HTML report. It skips missing and empty
// ones.
func (ci contentIndex) lookupTables(names ...string) (items []sectionItem) {
	for _, name := range names {
		if t, ok := ci.tables[name]; ok && len(t.Rows) > 0 {
			items = append(items, sectionItem{Tables: []Table{t}})
		}
	}
	return items
}

// Warnings returns caveats about the benchmark results, such as an interruption or an overloaded
// host.
func (r *Report) Warnings() []string {
	all := r.describeBenchmarkProblems()
	if busy, total := r.countCellsMeasuredUnderOverload(); busy > 0 {
		all = append(all, fmt.Sprintf("This machine was too busy for the emulation while %d of %d figures "+
			"were measured. They are marked with *.", busy, total))
	}
	return all
}

// describeBenchmarkProblems returns a message for an interruption, and for each unfinished
// redundancy scheme, unexpected data loss and untested fault.
func (r *Report) describeBenchmarkProblems() (all []string) {
	if r.Run.Interrupted != "" {
		all = append(all, "The run was "+r.Run.Interrupted+". The completed measurements are shown.")
	}
	for _, s := range r.Run.Schemes {
		if s.Err != "" {
			all = append(all, s.Title+": the run ended early: "+s.Err)
		}
	}
	return slices.Concat(all, r.Run.FaultToleranceViolations(), r.Run.UntestedFaults())
}

func formatRateOrFallback(rate float64, fallback string) string {
	if rate == 0 {
		return fallback
	}
	return formatRate(rate)
}

// trimZerosFromValues turns values like 2.00 into 2, because settings are exact, not measured.
func trimZerosFromValues(facts []fact) []fact {
	for i := range facts {
		facts[i].Value = trimTrailingZeros(facts[i].Value)
	}
	return facts
}

func (r *Report) describeBenchmarkSetup() []fact {
	setup := r.Run.Setup
	return trimZerosFromValues([]fact{
		{"DataNodes", fmt.Sprintf("%d in %d racks", setup.Datanodes, setup.Racks)},
		{"Disks", fmt.Sprintf("%d per node, %s, %s per seek",
			setup.DisksPerNode, formatRateOrFallback(setup.DiskRate, "unlimited"),
			formatSeconds(setup.DiskLatency))},
		{"Links", fmt.Sprintf("%s each way, %s",
			formatRateOrFallback(setup.LinkRate, "unlimited"), formatSeconds(setup.LinkLatency))},
		{"Repetitions", fmt.Sprint(setup.Repeat)},
		{"Clients", fmt.Sprintf("%d, each with its own link", setup.Clients)},
		{"Data", fmt.Sprintf("%s in files of %s, blocks of %s",
			formatBinaryBytes(setup.DataBytes), formatBinaryBytes(setup.FileBytes),
			formatBinaryBytes(setup.BlockBytes))},
		{"Parity", fmt.Sprintf("%d data blocks per parity block", setup.Parity)},
		{"Machine", fmt.Sprintf("%d CPUs, at most %s busy", setup.CPUs, formatPercent(r.peakCPUUtilization()))},
		{"Seed", fmt.Sprint(setup.Seed)},
	})
}

func (r *Report) peakCPUUtilization() float64 {
	var peak float64
	for _, s := range r.Run.Schemes {
		peak = max(peak, s.CPU)
	}
	return min(1, peak)
}

func (r *Report) describeModeledCluster() []fact {
	cluster := r.Fleet.Cluster
	return trimZerosFromValues([]fact{
		{"Disks", fmt.Sprintf("%s, %s full, %s",
			formatBytes(cluster.DiskBytes), formatPercent(cluster.Fill), formatRate(cluster.DiskSpeed))},
		{"Links", formatRate(cluster.LinkSpeed)},
		{"Rebuilds", formatPercent(cluster.RebuildShare) + " of each disk and link"},
		{"Detected after", formatSeconds(cluster.DetectionTime.Seconds())},
	})
}
