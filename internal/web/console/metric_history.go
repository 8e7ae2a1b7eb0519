package console

import (
	"encoding/json"
	"math"
	"net/http"
	"strconv"
	"sync"
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"redoubt/dfs"
	"redoubt/internal/plainjson"
	"redoubt/internal/web"
)

// Chart plots metrics with a common unit over time.
type Chart struct {
	Title string
	Unit  string // "bytes", "seconds" or ""; with "/s" appended for rates
	Lines []Line
}

// Line is one line of a chart. It plots the sum of a Prometheus metric's matching time series.
type Line struct {
	Label  string   // name shown in the chart's legend
	Metric string   // name in /metrics; add _sum or _count for a histogram
	Labels []string // filter: alternating label names and values
	Rate   bool     // plot the increase per second
	// Per optionally names a second metric. The line then shows the increase of Metric divided by
	// the increase of Per.
	Per string
}

// Charts common to all servers.
var (
	MemoryChart = Chart{
		Title: "Memory",
		Unit:  "bytes",
		Lines: []Line{
			{Label: "Heap", Metric: "go_memstats_heap_inuse_bytes"},
			{Label: "Obtained from the OS", Metric: "go_memstats_sys_bytes"},
		},
	}
	CPUChart = Chart{
		Title: "CPU usage",
		Unit:  " cores",
		Lines: []Line{{Label: "Used", Metric: "process_cpu_seconds_total", Rate: true}},
	}
)

const (
	sampleInterval = 10 * time.Second
	retention      = 4 * time.Hour
	// maxChartPoints limits the number of points per line.
	maxChartPoints = 240
)

// MetricHistory keeps the last few hours of metrics in memory, so that the console has charts
// without Prometheus. It samples the same registry as /metrics.
type MetricHistory struct {
	gatherer prometheus.Gatherer
	charts   []Chart
	stop     chan struct{}
	wg       sync.WaitGroup

	mu          sync.Mutex
	sampleTimes []int64 // time of each sample, in Unix milliseconds
	// values holds two series of samples for each chart line: those of Line.Metric and those of
	// Line.Per.
	values [][2][]float64
}

// StartMetricHistory starts sampling the charts' metrics until Close is called.
func StartMetricHistory(gatherer prometheus.Gatherer, charts []Chart) *MetricHistory {
	h := &MetricHistory{gatherer: gatherer, charts: charts, stop: make(chan struct{})}
	for _, c := range charts {
		h.values = append(h.values, make([][2][]float64, len(c.Lines))...)
	}

	h.wg.Go(func() {
		ticker := time.NewTicker(sampleInterval)
		defer ticker.Stop()
		for {
			select {
			case <-h.stop:
				return
			case now := <-ticker.C:
				h.takeSample(now)
			}
		}
	})
	return h
}

// Close stops sampling. It does nothing if h is nil.
func (h *MetricHistory) Close() {
	if h != nil {
		close(h.stop)
		h.wg.Wait()
	}
}

func (h *MetricHistory) takeSample(now time.Time) {
	current := web.GatherMetrics(h.gatherer)

	h.mu.Lock()
	defer h.mu.Unlock()

	// Drop old samples in batches, once there are a quarter more than the retention needs.
	drop := 0
	if len(h.sampleTimes) >= int(retention/sampleInterval)*5/4 {
		drop = len(h.sampleTimes) - int(retention/sampleInterval)
	}
	h.sampleTimes = append(h.sampleTimes[:copy(h.sampleTimes, h.sampleTimes[drop:])], now.UnixMilli())

	lineIndex := 0
	for _, chart := range h.charts {
		for _, line := range chart.Lines {
			for part, metric := range []string{line.Metric, line.Per} {
				series := &h.values[lineIndex][part]
				kept := copy(*series, (*series)[drop:])
				*series = append((*series)[:kept], current.SumSeries(metric, line.Labels...))
			}
			lineIndex++
		}
	}
}

// chartValue is a number that is encoded as null if it is NaN or infinite.
type chartValue float64

// MarshalJSON encodes v with six significant digits, enough for a chart.
func (v chartValue) MarshalJSON() ([]byte, error) {
	if math.IsNaN(float64(v)) || math.IsInf(float64(v), 0) {
		return []byte("null"), nil
	}
	return plainjson.Marshal(json.Number(strconv.FormatFloat(float64(v), 'g', 6, 64)))
}

type lineJSON struct {
	Label  string
	Values []chartValue
}

type chartJSON struct {
	Title, Unit string
	Lines       []lineJSON
}

// View returns the chart data for the last N minutes, where N is the request's "for" parameter.
func (h *MetricHistory) View(r *http.Request) (any, error) {
	minutes, err := strconv.Atoi(r.FormValue("for"))
	if err != nil || minutes < 1 || minutes > int(retention.Minutes()) {
		return nil, dfs.Errorf(dfs.IllegalArgument, "for=%q is not a number of minutes up to %v",
			r.FormValue("for"), retention.Minutes())
	}

	h.mu.Lock()
	defer h.mu.Unlock()

	// Pick evenly spaced samples, from the newest to the oldest.
	count := min(len(h.sampleTimes), minutes*int(time.Minute/sampleInterval)+1)
	step := max(1, (count+maxChartPoints-1)/maxChartPoints)
	var picked []int
	for i := len(h.sampleTimes) - 1; i >= len(h.sampleTimes)-count; i -= step {
		picked = append(picked, i)
	}

	reply := struct {
		EveryMs int64
		At      []int64
		Charts  []chartJSON
	}{EveryMs: sampleInterval.Milliseconds(), At: []int64{}}
	// A chart point is computed from a sample and the one before it, so skip the oldest sample.
	for k := len(picked) - 2; k >= 0; k-- {
		reply.At = append(reply.At, h.sampleTimes[picked[k]])
	}

	lineIndex := 0
	for _, c := range h.charts {
		chart := chartJSON{c.Title, c.Unit, nil}
		for _, l := range c.Lines {
			line := lineJSON{l.Label, []chartValue{}}
			for k := len(picked) - 2; k >= 0; k-- {
				point := h.chartPointLocked(&l, &h.values[lineIndex], picked[k+1], picked[k])
				line.Values = append(line.Values, point)
			}
			chart.Lines = append(chart.Lines, line)
			lineIndex++
		}
		reply.Charts = append(reply.Charts, chart)
	}
	return reply, nil
}

// chartPointLocked returns the value to plot at toSample. Rates and ratios are computed over the
// interval since fromSample.
func (h *MetricHistory) chartPointLocked(line *Line, series *[2][]float64, fromSample, toSample int) chartValue {
	switch increase := series[0][toSample] - series[0][fromSample]; {
	case line.Per != "":
		// The ratio is NaN while the server is idle.
		return chartValue(increase / (series[1][toSample] - series[1][fromSample]))
	case line.Rate:
		return chartValue(increase / (float64(h.sampleTimes[toSample]-h.sampleTimes[fromSample]) / 1000))
	}
	return chartValue(series[0][toSample])
}
