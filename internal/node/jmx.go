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
	traffic := s.Traffic()
	ms := func(d time.Duration) float64 { return float64(d) / 1e6 }
	queued := traffic.QueueTime / time.Duration(max(calls.Completed, 1))
	name := "RpcActivityForPort" + port

	return web.Bean{Name: "Hadoop:service=" + service + ",name=" + name, Type: name, Attrs: web.BeanAttrs(
		"tag.port", port,
		"tag.Context", "rpc",
		"tag.Hostname", host,
		"ReceivedBytes", traffic.Received,
		"SentBytes", traffic.Sent,
		"NumOpenConnections", traffic.Conns,
		"NumDroppedConnections", s.RefusedConns(),
		"CallQueueLength", traffic.Queued,
		"NumInProcessHandler", max(0, traffic.Waiting-traffic.Queued),
		"RpcQueueTimeNumOps", calls.Completed,
		"RpcQueueTimeAvgTime", ms(queued),
		"RpcProcessingTimeNumOps", calls.Completed,
		"RpcProcessingTimeAvgTime", ms(max(0, calls.MeanLatency-queued)),
		"DeferredRpcProcessingTimeNumOps", 0,
		"DeferredRpcProcessingTimeAvgTime", 0.0,
		"TotalRequests", calls.Completed,
		"RpcCallSuccesses", calls.Completed-calls.Failed,
		"RpcAuthenticationFailures", traffic.AuthFailures,
		"RpcAuthenticationSuccesses", traffic.AuthSuccesses,
		"RpcAuthorizationFailures", traffic.Denied,
		"RpcAuthorizationSuccesses", traffic.Admitted,
		"RpcClientBackoff", traffic.Busy,
		"RpcClientBackoffDisconnected", traffic.Busy,
		"RpcRequeueCalls", 0,
		"RpcSlowCalls", 0,
	)}
}
