package node

import (
	"context"
	"crypto/tls"
	"errors"
	"log/slog"
	"net"
	"strings"

	"github.com/prometheus/client_golang/prometheus"

	"redoubt/internal/security/certs"
	"redoubt/internal/web"
)

// Policy selects whether a server uses HTTP, HTTPS or both, as dfs.http.policy does.
type Policy uint8

// Values of dfs.http.policy.
const (
	HTTPOnly Policy = iota
	HTTPAndHTTPS
	HTTPSOnly
)

// WebConfig holds the TLS and access settings of the web ports. The zero value is plain HTTP.
type WebConfig struct {
	Policy Policy
	HTTPS  string // HTTPS listen address, or "-" for none; ignored for HTTPOnly
	Certs  certs.Config

	StaticUser  string           // hadoop.http.staticuser.user; the default is web.StaticUser
	CrossOrigin *web.CrossOrigin // CORS settings; nil rejects all cross-origin requests
}

// WebPorts holds a server's HTTP and HTTPS listeners. Either may be nil.
type WebPorts struct {
	Plain, Secure net.Listener
	certs         *certs.Source // certificates for the HTTPS listener
	tls           *tls.Config
	staticUser    string
	crossOrigin   *web.CrossOrigin
}

// OpenWebPorts opens the HTTP and HTTPS ports that dfs.http.policy requires, or returns nil if
// there are none. httpAddr is the HTTP address, or "-" for none. namePrefix prefixes port names in
// errors. On any error, it closes every port opened so far.
func (p *Ports) OpenWebPorts(
	ctx context.Context, namePrefix, httpAddr string, cfg *WebConfig, log *slog.Logger,
) (ports *WebPorts, err error) {
	ports = &WebPorts{staticUser: cfg.StaticUser, crossOrigin: cfg.CrossOrigin}
	if cfg.Policy != HTTPOnly && cfg.HTTPS != "-" {
		ports.certs, err = certs.Open(cfg.Certs, log)
		if err == nil {
			ports.tls, err = ports.certs.ServerTLSConfig()
		}
		if err != nil {
			p.Close()
			return nil, err
		}
		if ports.Secure, err = p.Open(ctx, namePrefix+"HTTPS", cfg.HTTPS); err != nil {
			return nil, err
		}
	}

	if cfg.Policy != HTTPSOnly && httpAddr != "-" {
		if ports.Plain, err = p.Open(ctx, namePrefix+"HTTP", httpAddr); err != nil {
			return nil, err
		}
	}

	if ports.Plain == nil && ports.Secure == nil {
		return nil, nil
	}
	return ports, nil
}

// Addrs returns the listeners' addresses, with nil for a disabled port. w may be nil.
func (w *WebPorts) Addrs() (httpAddr, httpsAddr net.Addr) {
	if w != nil && w.Plain != nil {
		httpAddr = w.Plain.Addr()
	}
	if w != nil && w.Secure != nil {
		httpsAddr = w.Secure.Addr()
	}
	return httpAddr, httpsAddr
}

// registerCertMetrics registers the expiry and reload metrics of the server's certificate.
func registerCertMetrics(reg prometheus.Registerer, source *certs.Source) error {
	expires := prometheus.NewGaugeFunc(prometheus.GaugeOpts{
		Namespace: "redoubt",
		Subsystem: "http",
		Name:      "certificate_expiry_timestamp_seconds",
		Help:      "Expiry time of the HTTPS certificate, in seconds since the Unix epoch.",
	}, func() float64 { return float64(source.CertificateExpiry().Unix()) })

	return errors.Join(
		reg.Register(expires),
		registerPortCounter(reg, "http", "certificate_reload_failures_total",
			"Certificate reloads that found no usable certificate.", source.ReloadFailureCount),
	)
}

// handshakeLogFilter intercepts failed TLS handshakes in an HTTP server's error log, the only place
// where net/http reports them.
type handshakeLogFilter struct {
	slog.Handler
	refusals *web.RefusalLog
}

// Handle counts failed TLS handshakes and forwards all other log records.
func (h handshakeLogFilter) Handle(ctx context.Context, r slog.Record) error {
	rest, failed := strings.CutPrefix(r.Message, "http: TLS handshake error from ")
	if !failed {
		return h.Handler.Handle(ctx, r)
	}

	// A handshake that ends in EOF is a port probe, not a failure.
	if from, reason, _ := strings.Cut(rest, ": "); reason != "EOF" {
		h.refusals.Record("tls", reason, "from", from)
	}
	return nil
}
