package hadoop

import (
	"context"
	"errors"
	"io"
	"net"
)

// legacyPortsEnv is the environment variable that makes servers also listen on Hadoop 2's HTTP
// ports. The container image sets it.
const legacyPortsEnv = "HADOOP_2_PORTS"

// forwardLegacyHTTPPort forwards a Hadoop 2 port to the server's HTTP port until ctx is done. It
// does nothing if the port is already in use.
func (in *invocation) forwardLegacyHTTPPort(ctx context.Context, legacyPort string, httpAddr net.Addr) {
	if in.getenv(legacyPortsEnv) == "" || httpAddr == nil {
		return
	}

	listener, err := net.Listen("tcp", net.JoinHostPort("", legacyPort))
	if err != nil {
		return
	}
	context.AfterFunc(ctx, func() { _ = listener.Close() }) // a close error cannot be reported here

	_, httpPort, _ := net.SplitHostPort(httpAddr.String())
	go func() {
		for {
			conn, err := listener.Accept()
			if errors.Is(err, net.ErrClosed) {
				return
			}
			if err == nil {
				go proxyConn(ctx, conn, net.JoinHostPort("127.0.0.1", httpPort))
			}
		}
	}()
}

// proxyConn copies data in both directions between from and a new connection to address.
func proxyConn(ctx context.Context, from net.Conn, address string) {
	defer from.Close()
	to, err := new(net.Dialer).DialContext(ctx, "tcp", address)
	if err != nil {
		return
	}
	defer to.Close()

	go func() {
		_, _ = io.Copy(to, from) // ignore copy errors: either side may disconnect at any time
		_ = to.(*net.TCPConn).CloseWrite()
	}()
	_, _ = io.Copy(from, to)
}
