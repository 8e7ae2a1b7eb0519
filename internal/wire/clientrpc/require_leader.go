package clientrpc

import (
	"context"

	"redoubt/dfs"
	"redoubt/internal/wire/hadooprpc"
	"redoubt/internal/wire/hdfsrpc"
)

// HAService reports which NameNode serves clients. It must be safe for concurrent use.
type HAService interface {
	// State returns this NameNode's HA state. It is called for every RPC.
	State() dfs.HAState
	// ActiveTerm returns the Raft term in which this NameNode is active, or 0. It must be cheap.
	ActiveTerm() uint64
	// AwaitLeader waits briefly for an election to end, and fails unless this NameNode is leader.
	AwaitLeader(ctx context.Context) error
	Observer
	HATransitions
}

// requireActiveNameNode wraps methods so that only the active NameNode serves them:
//
//	this NameNode is the leader   the call is served
//	another one is the leader     StandbyException; the client tries the next NameNode
//	an election is in progress    the call waits, so a failover looks like one slow call
//
// A leader may have been deposed without knowing it, so a response that could be stale waits until
// a quorum confirms the term. That applies to every response to a read, but only to the errors of a
// write, because a successful write was committed.
func requireActiveNameNode(ha HAService, methods hadooprpc.Methods) hadooprpc.Methods {
	all := hadooprpc.Methods{}
	for name, method := range methods {
		if hdfsrpc.IsServedInAnyHAState(name) {
			all[name] = method
			continue
		}

		category, check := "WRITE", hadooprpc.CheckErrors
		switch {
		case hdfsrpc.IsReadOnlyMethod(name):
			category, check = "READ", hadooprpc.CheckAll
		case name == "msync":
			// Treat msync as a read when confirming leadership. It is not listed among the reads
			// only because observers must not serve it.
			check = hadooprpc.CheckAll
		}

		serve := method.Serve
		method.Serve = func(c *hadooprpc.Call) {
			if term := ha.ActiveTerm(); term > 0 {
				c.RequireLeaderCheck(check, term)
				serve(c)
				return
			}
			c.Go(func() {
				if !awaitActiveState(ha, c, check) {
					c.Fail(hdfsrpc.ToException(newStandbyError(category, ha.State())))
					return
				}
				serve(c)
			})
		}
		all[name] = method
	}
	return all
}

// awaitActiveState waits for an election to end, and reports whether this NameNode is active. If
// so, the call's response is subject to check.
func awaitActiveState(ha HAService, c *hadooprpc.Call, check hadooprpc.LeaderCheck) bool {
	if ha.AwaitLeader(c.Context()) != nil {
		return false
	}
	term := ha.ActiveTerm()
	if term == 0 {
		return false // this NameNode lost leadership again right after the election
	}
	c.RequireLeaderCheck(check, term)
	return true
}

// newStandbyError returns HDFS's StandbyException, which makes the client try another NameNode.
func newStandbyError(opCategory string, state dfs.HAState) error {
	name := "standby"
	if state == dfs.HAObserver {
		name = "observer"
	}
	return &dfs.Error{
		Kind: dfs.Standby,
		Msg: "Operation category " + opCategory + " is not supported in state " + name +
			". Visit https://s.apache.org/sbnn-error",
	}
}
