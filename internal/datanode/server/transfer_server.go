package server

import (
	"errors"
	"fmt"
	"log/slog"
	"net"
	"time"

	"redoubt/internal/backoff"
	"redoubt/internal/datanode"
	"redoubt/internal/wire/datatransfer"
	"redoubt/internal/wire/netlimit"
)

// transferServer accepts data transfer connections, like DataXceiverServer in HDFS. Its limit
// includes outgoing connections, which also take file descriptors that the disks need.
type transferServer struct {
	l            net.Listener
	log          *slog.Logger
	capByFDLimit func(want int) int // lowers a connection limit to fit the available file descriptors
	refuser      netlimit.Refuser
}

func newTransferServer(l net.Listener, cfg *Config, fdLimit int) *transferServer {
	percent := 70 // of the descriptors
	if cfg.DataNode.ShortCircuit.UsesSocket() {
		percent = 56 // the domain socket may have a quarter as many connections again
	}
	s := &transferServer{
		l:   l,
		log: cfg.DataNode.Log,
		capByFDLimit: func(want int) int {
			return netlimit.PortConnLimit(want, fdLimit, percent, filesPerStream)
		},
	}

	// The default adapts to the host silently. Only a value that the user has set gets a warning.
	limit := s.capByFDLimit(cfg.DataNode.WithDefaults().Limits.Streams)
	if configured := cfg.DataNode.Limits.Streams; configured != 0 {
		limit = s.capStreamsByFileLimit(configured)
	}
	cfg.DataNode.Limits.Streams = limit

	// If this response can't be encoded, rejected clients get none.
	if response, err := datatransfer.AppendResponse(nil, datanode.TooManyStreamsResponse()); err == nil {
		s.refuser.Response = response
	}
	s.refuser.OnReject = netlimit.LogRejections(s.log, "the data transfer port", limit)
	return s
}

// capStreamsByFileLimit returns want, or fewer if there are too few file descriptors for that many
// data transfer connections. In that case it logs a warning.
func (s *transferServer) capStreamsByFileLimit(want int) int {
	limit := s.capByFDLimit(want)
	if limit < want {
		s.log.Warn("fewer transfer threads than configured: the file descriptor limit is too low (ulimit -n)",
			"configured", want, "streams", limit)
	}
	return limit
}

// serve accepts connections until l, the port or the domain socket, is closed.
func (s *transferServer) serve(dn *datanode.DataNode, l net.Listener) {
	delays := backoff.New(time.Millisecond, time.Second)
	for {
		nc, err := l.Accept()
		switch {
		case err == nil:
			if !dn.Serve(nc) {
				s.refuser.Refuse(nc)
			}
		case errors.Is(err, net.ErrClosed):
			dn.Fail(fmt.Errorf("datanode: data transfer port: %w", err))
			return
		default: // back off and retry, e.g. when out of file descriptors
			s.log.Warn("accept failed", "err", err)
			select {
			case <-dn.Done():
				return
			case <-time.After(delays.NextBackOff()):
			}
			continue
		}
		delays.Reset()
	}
}
