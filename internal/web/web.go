// Package web implements the HTTP endpoints common to all servers: /healthz, /metrics in
// Prometheus's text format, /jmx in HDFS's format and, if enabled, profiles under /debug/pprof/.
// Config supplies the server's data. The web UI is in package console.
package web

import (
	"io"
	"net/http"

	"github.com/prometheus/client_golang/prometheus"
	"github.com/prometheus/client_golang/prometheus/promhttp"
)

// Config supplies the data for a server's endpoints. A nil field disables its endpoint.
type Config struct {
	// Health backs /healthz. The response is 503 with err, or else 200 with "ok" and the note text.
	Health func() (note string, err error)
	// Metrics is served at /metrics, in Prometheus or OpenMetrics format as requested.
	Metrics prometheus.Gatherer
	// Beans returns the beans of /jmx. It is called per request and must be safe for concurrent
	// use.
	Beans func() []Bean
	// Profiles serves /debug/pprof/. It is off by default, because profiles reveal internals and
	// cost CPU. The caller supplies the handler, because importing net/http/pprof here would
	// register it on http.DefaultServeMux in every program.
	Profiles http.Handler
}

// IsMonitoringRequest reports whether r is a GET or HEAD of /healthz, /metrics or /jmx. These are
// served even under overload.
func IsMonitoringRequest(r *http.Request) bool {
	isRead := r.Method == http.MethodGet || r.Method == http.MethodHead
	return isRead && (r.URL.Path == "/healthz" || r.URL.Path == "/metrics" || r.URL.Path == "/jmx")
}

// NewMux returns a Mux with the endpoints of c. The caller may add more.
func NewMux(c Config) *Mux {
	mux := new(Mux)
	if c.Health != nil {
		mux.Handle("GET /healthz", Public, healthHandler(c.Health))
	}
	if c.Metrics != nil {
		opts := promhttp.HandlerOpts{EnableOpenMetrics: true}
		mux.Handle("GET /metrics", Monitoring, promhttp.HandlerFor(c.Metrics, opts))
	}
	if c.Beans != nil {
		mux.Handle("GET /jmx", Monitoring, jmxHandler(c.Beans))
	}
	if c.Profiles != nil {
		mux.Handle("/debug/pprof/", Admin, c.Profiles)
	}
	return mux
}

func healthHandler(check func() (string, error)) http.HandlerFunc {
	return func(w http.ResponseWriter, _ *http.Request) {
		note, err := check()
		if err != nil {
			http.Error(w, err.Error(), http.StatusServiceUnavailable)
			return
		}

		text := "ok\n"
		if note != "" {
			text += note + "\n"
		}
		writeTextResponse(w, "text/plain; charset=utf-8", text)
	}
}

func writeTextResponse(w http.ResponseWriter, contentType, text string) {
	w.Header().Set("Content-Type", contentType)
	w.Header().Set("X-Content-Type-Options", "nosniff")
	_, _ = io.WriteString(w, text) // the write fails only if the client has disconnected
}
