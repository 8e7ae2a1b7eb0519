package node

import (
	"time"

	"redoubt/internal/web"
	"redoubt/internal/wire/hadooprpc"
)

// CallStats summarizes the calls that an RPC server has completed.
type CallStats struct {
	Completed, Failed int64
	MeanLatency       time.Duration // mean time from a request's arrival to its response
}

// NewRPCActivityJMXBean returns Hadoop's RpcActivityForPort JMX bean for an RPC server.
func NewRPCActivityJMXBean(service, host, port string, s *hadooprpc.Server, calls CallStats) web.Bean {
	t := s.Traffic()
	ms := func(d time.Duration) float64 { return float64(d) / 1e6 }
	queued := t.QueueTime / time.Duration(max(calls.Completed, 1))
	name := "RpcActivityForPort" + port
	return web.Bean{Name: "Hadoop:service=" + service + ",name=" + name, Type: name, Attrs: web.BeanAttrs(
		"tag.port",
		port,
		"tag.Context",
		"rpc",
		"tag.Hostname",
		host,
		"ReceivedBytes",
		t.Received,
		"SentBytes",
		t.Sent,
		"NumOpenConnections",
		t.Conns,
		"NumDroppedConnections",
		s.RefusedConns(),
		"CallQueueLength",
		t.Queued,
		"NumInProcessHandler",
		max(0, t.Waiting-t.Queued),
		"RpcQueueTimeNumOps",
		calls.Completed,
		"RpcQueueTimeAvgTime",
		ms(queued),
		"RpcProcessingTimeNumOps",
		calls.Completed,
		"RpcProcessingTimeAvgTime",
		ms(max(0, calls.MeanLatency-queued)),
		"DeferredRpcProcessingTimeNumOps",
		0,
		"DeferredRpcProcessingTimeAvgTime",
		0.0,
		"TotalRequests",
		calls.Completed,
		"RpcCallSuccesses",
		calls.Completed-calls.Failed,
		"RpcAuthenticationFailures",
		t.AuthFailures,
		"RpcAuthenticationSuccesses",
		t.AuthSuccesses,
		"RpcAuthorizationFailures",
		t.Denied,
		"RpcAuthorizationSuccesses",
		t.Admitted,
		"RpcClientBackoff",
		t.Busy,
		"RpcClientBackoffDisconnected",
		t.Busy,
		"RpcRequeueCalls",
		0,
		"RpcSlowCalls",
		0,
	)}
}
