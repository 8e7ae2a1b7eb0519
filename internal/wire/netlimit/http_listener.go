package netlimit

import (
	"fmt"
	"log/slog"
	"net"
)

// NewHTTPListener limits a web server to max connections. name identifies it in the log.
func NewHTTPListener(l net.Listener, max int, name string, log *slog.Logger) *Listener {
	response := fmt.Appendf(nil, "HTTP/1.1 503 Service Unavailable\r\n"+
		"Content-Type: text/plain; charset=utf-8\r\n"+
		"Content-Length: %d\r\nRetry-After: 1\r\nConnection: close\r\n\r\n%s",
		len(TooManyConnsMessage), TooManyConnsMessage)

	limited := &Listener{
		Listener: l,
		Slots:    NewSlots(max),
		Refuser:  &Refuser{Response: response, OnReject: LogRejections(log, name, max)},
	}
	limited.Slots.Refuser = limited.Refuser
	return limited
}

// TooManyConnsMessage is the body of the HTTP response to a rejected connection.
const TooManyConnsMessage = "too many connections: try again later\n"

// LogRejections returns a callback that logs rejected connections, or nil if log is nil.
func LogRejections(log *slog.Logger, serverName string, maxConns int) func(int, net.Addr) {
	if log == nil {
		return nil
	}
	return func(n int, last net.Addr) {
		log.Warn(serverName+" has reached its connection limit; refusing new connections",
			"limit", maxConns, "refused", n, "last", last)
	}
}
