package web

import (
	"math"
	"slices"
	"strings"

	"github.com/prometheus/client_golang/prometheus"
	dto "github.com/prometheus/client_model/go"
)

// MetricValues holds the metrics of a registry at one moment, by name. /jmx is built from it, so
// that it agrees with /metrics.
type MetricValues map[string][]*dto.Metric

// GatherMetrics returns the current values of a registry's metrics.
func GatherMetrics(gatherer prometheus.Gatherer) MetricValues {
	families, _ := gatherer.Gather() // partial results are returned even on error
	values := MetricValues{}
	for _, family := range families {
		values[family.GetName()] = family.Metric
	}
	return values
}

// SumSeries sums a metric's series that match labels (alternating names and values), or returns NaN
// if none does. For a histogram, append _sum or _count to the name; the default is _count.
func (mv MetricValues) SumSeries(name string, labels ...string) float64 {
	family, suffix := mv[name], ""
	if cut := strings.LastIndexByte(name, '_'); family == nil && cut > 0 {
		family, suffix = mv[name[:cut]], name[cut:]
	}

	total := math.NaN()
	for _, series := range family {
		if !hasLabels(series, labels) {
			continue
		}

		// A metric is a gauge or a counter, so one term is zero.
		value := series.GetGauge().GetValue() + series.GetCounter().GetValue()
		if h := series.Histogram; h != nil && suffix == "_sum" {
			value = h.GetSampleSum()
		} else if h != nil {
			value = float64(h.GetSampleCount())
		}

		if math.IsNaN(total) {
			total = 0
		}
		total += value
	}
	return total
}

// SumSeriesInt is like SumSeries, but returns an integer, which is 0 if no series matches.
func (mv MetricValues) SumSeriesInt(name string, labels ...string) int64 {
	if v := mv.SumSeries(name, labels...); !math.IsNaN(v) {
		return int64(v)
	}
	return 0
}

// MeanMillis returns the mean of a histogram of seconds, in milliseconds, or 0 if it is empty.
func (mv MetricValues) MeanMillis(name string, labels ...string) float64 {
	count := mv.SumSeriesInt(name, labels...)
	if count == 0 {
		return 0
	}
	return 1000 * mv.SumSeries(name+"_sum", labels...) / float64(count)
}

// LabelValues returns the distinct values of a label in a metric, sorted.
func (mv MetricValues) LabelValues(name, label string) (values []string) {
	for _, m := range mv[name] {
		for _, l := range m.Label {
			if l.GetName() == label && !slices.Contains(values, l.GetValue()) {
				values = append(values, l.GetValue())
			}
		}
	}
	slices.Sort(values)
	return values
}

func hasLabels(m *dto.Metric, labels []string) bool {
	for i := 0; i < len(labels); i += 2 {
		isWanted := func(l *dto.LabelPair) bool { return l.GetName() == labels[i] && l.GetValue() == labels[i+1] }
		if !slices.ContainsFunc(m.Label, isWanted) {
			return false
		}
	}
	return true
}
