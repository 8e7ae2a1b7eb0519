package web

import (
	"net/http"
	"net/http/httptest"
	"testing"

	"github.com/prometheus/client_golang/prometheus"
	"github.com/prometheus/client_golang/prometheus/promhttp"
	"github.com/stretchr/testify/require"
)

func TestMetricsHandlerMatchesPromhttp(t *testing.T) {
	reg := prometheus.NewRegistry()
	reg.MustRegister(prometheus.NewCounter(prometheus.CounterOpts{Name: "a_total", Help: "h"}), prometheus.NewGauge(prometheus.GaugeOpts{Name: "b", Help: "h"}))
	library := promhttp.HandlerFor(reg, promhttp.HandlerOpts{EnableOpenMetrics: true})
	for _, target := range []string{"/metrics", "/metrics?name[]=b"} {
		for _, accept := range []string{"", "application/openmetrics-text;version=1.0.0,text/plain;q=0.5",
			"application/vnd.google.protobuf;proto=io.prometheus.client.MetricFamily;encoding=delimited"} {
			for _, encoding := range []string{"", "gzip", "br, gzip; q=0.5", "gzip;q=0"} {
				r := httptest.NewRequest("GET", target, nil)
				r.Header = http.Header{"Accept": {accept}, "Accept-Encoding": {encoding}}
				want, got := httptest.NewRecorder(), httptest.NewRecorder()
				library.ServeHTTP(want, r)
				NewMux(Config{Metrics: reg}).ServeHTTP(got, r)
				require.Equal(t, want.Body.String(), got.Body.String(), "%s %v", target, r.Header)
				for _, name := range []string{"Content-Type", "Content-Encoding"} {
					require.Equal(t, want.Header().Get(name), got.Header().Get(name))
				}
			}
		}
	}
}

func TestProcessCPUTimeKeepsFractionsOfSeconds(t *testing.T) {
	cpu := prometheus.NewCounter(prometheus.CounterOpts{Name: "process_cpu_seconds_total", Help: "h"})
	cpu.Add(1.25)
	reg := prometheus.NewRegistry()
	reg.MustRegister(cpu)

	var jvm JVMMetrics
	var attrs []Attr
	for _, bean := range jvm.Beans(GatherMetrics(reg), "host") {
		attrs = append(attrs, bean.Attrs...)
	}
	require.Contains(t, attrs, Attr{"ProcessCpuTime", 1.25e9})
	require.InDelta(t, 1.25, jvm.last.own, 0, "the basis of ProcessCpuLoad")
}
