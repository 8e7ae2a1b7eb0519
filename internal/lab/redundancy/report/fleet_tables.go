package report

import (
	"fmt"
	"math"
	"strings"

	"redoubt/internal/lab/redundancy/fleet"
)

// modeledSchemeTitle returns a redundancy scheme's display name, with a note if Redoubt does not
// implement the scheme.
func modeledSchemeTitle(m fleet.SchemeModel) string {
	if m.Modelled {
		return m.Title + " (model)"
	}
	return m.Title
}

func (r *Report) fleetDurabilityTable() Table {
	p := r.Fleet.Params
	t := Table{Name: "fleet", Title: "Modeled durability",
		Head: []string{"scheme", "overhead", "disk rebuilt after", "node rebuilt after", "first loss, independent", "first loss, with outages", "annual probability", "lost per PB per year"},
		Note: fmt.Sprintf("%s disks of %s in %s nodes on %d racks. First loss is the mean time until the fleet loses anything at all. Bytes lost are the yearly average per petabyte stored. Schemes marked (model) are for comparison: Redoubt does not implement them.",
			groupThousands(fmt.Sprint(p.DiskCount())), formatBytes(p.DiskBytes), groupThousands(fmt.Sprint(p.NodeCount())), p.Racks)}
	for _, m := range r.Fleet.Schemes {
		disk, node := emptyCell, emptyCell
		if m.DiskHours > 0 {
			disk = formatSeconds(m.DiskHours * 3600)
		}
		if m.NodeHours > 0 {
			node = formatSeconds(m.NodeHours * 3600)
		}
		t.Rows = append(t.Rows, []string{modeledSchemeTitle(m), formatRatio(m.Overhead), disk, node, formatYears(m.Independent.Fleet), formatYears(m.Correlated.Fleet),
			formatPercent(m.Correlated.Year), formatBytes(m.Correlated.LostPerPB)})
	}
	return t
}

func (r *Report) lossCausesTable() Table {
	t := Table{Name: "causes", Title: "Causes of data loss", Head: []string{"scheme", "independent failures", "unreadable sectors", "data center outage", "node under an array"},
		Note: "Data loss events of any size per year in the whole fleet, by cause; outages included."}
	for _, m := range r.Fleet.Schemes {
		o := m.Correlated
		t.Rows = append(t.Rows, []string{modeledSchemeTitle(m), formatNumber(o.Failures), formatNumber(o.Unreadable), formatNumber(o.Burst), formatNumber(o.Ruin)})
	}
	return t
}

func (r *Report) mttdlMethodComparisonTable() Table {
	t := Table{Name: "methods", Title: "MTTDL by three methods", Head: []string{"scheme", "outages", "closed form", "Markov chain", "simulation", "+-", "largest difference"},
		Note: "Mean time to data loss of one redundancy group in years, by formula, by an exact Markov chain, and by simulation with its 95 % confidence interval."}
	for _, m := range r.Fleet.Schemes {
		for i, o := range []struct {
			name                         string
			closed, exact, sim, simError float64
		}{
			{"no", m.Independent.Closed, m.Independent.Exact, m.Independent.Sim, m.Independent.SimError},
			{"yes", m.Correlated.Closed, m.Correlated.Exact, m.Correlated.Sim, m.Correlated.SimError},
		} {
			title := modeledSchemeTitle(m)
			if i > 0 {
				title = ""
			}
			sim := emptyCell
			about := emptyCell
			apart := emptyCell
			if o.sim > 0 {
				sim, about = formatNumber(o.sim), formatPercent(o.simError/o.sim)
				apart = formatPercent(max(o.closed, o.exact, o.sim)/min(o.closed, o.exact, o.sim) - 1)
			}
			t.Rows = append(t.Rows, []string{title, o.name, formatNumber(o.closed), formatNumber(o.exact), sim, about, apart})
		}
	}
	return t
}

func (r *Report) publishedResultsComparisonTable() Table {
	t := Table{Name: "published", Title: "Comparison with published results", Head: []string{"source", "case", "published", "model", "unit", "agrees"},
		Note: "The model with the inputs of published figures."}
	last := ""
	for _, c := range r.Fleet.Checks {
		met := "yes"
		if !c.Met {
			met = "no: " + c.Note
		}
		source := c.Source
		if source == last {
			source = ""
		}
		last = c.Source
		t.Rows = append(t.Rows, []string{source, c.What, formatSignificantDigits(c.Printed, c.Digits), formatSignificantDigits(c.Ours, c.Digits+1), c.Unit, met})
	}
	return t
}

func formatSignificantDigits(x float64, digits int) string {
	if x >= 0.1 && x < math.Pow(10, float64(digits)) {
		return fmt.Sprintf("%.*g", digits, x)
	}
	s := fmt.Sprintf("%.*e", digits-1, x)
	return strings.Replace(strings.Replace(s, "e+0", "e", 1), "e+", "e", 1)
}

// parameterSensitivityTable shows how the bytes lost vary with one fleet parameter.
func parameterSensitivityTable(s fleet.Sweep) Table {
	t := Table{Name: "sensitivity-" + s.Name, Title: "Bytes lost per PB and year, by " + s.Title, Head: []string{"scheme", "outages"},
		Note: "Everything else as in the fleet above."}
	for _, x := range s.At {
		t.Head = append(t.Head, formatSweptParameterValue(s, x))
	}
	for _, l := range s.Lines {
		without, with := []string{l.Title, "no"}, []string{"", "yes"}
		for i := range s.At {
			without = append(without, formatBytes(l.Independent[i]))
			with = append(with, formatBytes(l.Correlated[i]))
		}
		t.Rows = append(t.Rows, without, with)
	}
	return t
}

// formatSweptParameterValue formats a value of the swept parameter without trailing zeros.
func formatSweptParameterValue(s fleet.Sweep, x float64) string {
	if s.Name == "detect" {
		return trimTrailingZeros(formatSeconds(x * 3600))
	}
	return trimTrailingZeros(formatBytes(x))
}

func trimTrailingZeros(s string) string {
	return formatPatterns().zeroes.ReplaceAllString(s, "$1$2$3$4")
}
