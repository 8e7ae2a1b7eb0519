package server

import (
	"context"
	"fmt"

	"github.com/prometheus/client_golang/prometheus"

	"redoubt/dfs"
	"redoubt/internal/namenode"
	"redoubt/internal/web"
	"redoubt/internal/wire/control"
)

// Metrics of an HA cluster.

var (
	descIsActive = newMetricDesc("active",
		"1 while this NameNode is active. A single NameNode is always active.")
	descTerm  = newMetricDesc("term", "The current Raft term.")
	descPeers = newMetricDesc("members",
		"NameNodes in the Raft group, by state: answers (reachable) or silent (unreachable).", "state")
	descPeerLag = newMetricDesc("peer_lag_transactions",
		"Transactions by which a NameNode lags behind the most up-to-date one in the Raft group.", "name")
)

func queryPeerStatuses(nn *namenode.NameNode) []control.Member {
	return nn.QueryPeers(context.Background())
}

func describeHAMetrics(ch chan<- *prometheus.Desc) {
	for _, d := range []*prometheus.Desc{descIsActive, descTerm, descPeers, descPeerLag} {
		ch <- d
	}
}

func collectHAMetrics(
	nn *namenode.NameNode, peers []control.Member, gauge func(*prometheus.Desc, float64, ...string),
) {
	isActive := 0.0
	if nn.State() == dfs.HAActive {
		isActive = 1
	}
	gauge(descIsActive, isActive)

	role, haEnabled := nn.Role()
	if !haEnabled {
		return
	}
	gauge(descTerm, float64(role.Term))

	var newest dfs.TxID
	responding := 0
	for _, peer := range peers {
		if peer.Problem == "" {
			newest = max(newest, peer.Applied)
			responding++
		}
	}
	gauge(descPeers, float64(responding), "answers")
	gauge(descPeers, float64(len(peers)-responding), "silent")

	for _, peer := range peers {
		if peer.Problem == "" {
			gauge(descPeerLag, float64(newest-peer.Applied), peer.Name)
		}
	}
}

// haStateName returns HDFS's name for an HA state.
func haStateName(state dfs.HAState) string {
	return map[dfs.HAState]string{
		dfs.HAInitializing: "initializing",
		dfs.HAActive:       "active",
		dfs.HAStandby:      "standby",
		dfs.HAObserver:     "observer",
	}[state]
}

// raftGroupJMXBean returns the JMX bean with the HA peers' status, or nil without HA.
func (s *Server) raftGroupJMXBean() []web.Bean {
	role, haEnabled := s.nn.Role()
	if !haEnabled {
		return nil
	}

	peers := queryPeerStatuses(s.nn)
	return []web.Bean{{
		Name: "Hadoop:service=NameNode,name=Group",
		Type: "redoubt.Group",
		Attrs: []web.Attr{
			{Name: "Leader", Value: role.Leader},
			{Name: "Term", Value: role.Term},
			{Name: "Members", Value: peers},
			{Name: "Problems", Value: control.RaftGroupWarnings(peers)},
		},
	}}
}

// isConfirmedLeader reports whether this NameNode is active, and a Raft majority confirms that. It
// waits for the confirmation without a timeout, which is safe because a leader without a majority
// steps down.
func (s *Server) isConfirmedLeader() bool {
	term := s.nn.ActiveTerm()
	return term != 0 && s.nn.ConfirmTerm(context.Background(), term) == nil
}

// haStatusLinesForHealthCheck returns the HA status lines for /healthz. A standby counts as
// healthy.
func (s *Server) haStatusLinesForHealthCheck() []string {
	role, haEnabled := s.nn.Role()
	switch {
	case !haEnabled:
		return nil
	case role.Leader == "" || role.IsLeader && !s.isConfirmedLeader(): // role may be outdated
		return []string{"no NameNode is active: a majority of the NameNodes is down, or an election is in progress"}
	}
	return []string{fmt.Sprintf("%s: NameNode %s is active in term %d",
		haStateName(s.nn.State()), role.Leader, role.Term)}
}
