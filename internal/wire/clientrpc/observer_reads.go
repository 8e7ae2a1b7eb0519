package clientrpc

import (
	"context"
	"fmt"

	"redoubt/dfs"
	"redoubt/internal/wire/hadooprpc"
	"redoubt/internal/wire/hdfsrpc"
)

// An observer serves reads from its own state, which may lag behind the active NameNode's. Each
// request carries the last transaction ID that its client has seen, and each response the server's
// (hadooprpc.Server.StateID). The observer delays a call until it has caught up. A client therefore
// always reads its own writes and never goes back in time, whichever NameNode it calls.

// Observer is a NameNode that can act as an observer. It must be safe for concurrent use.
type Observer interface {
	// IsServingAsObserver reports whether this NameNode serves reads while another is the leader.
	// It is called for every RPC.
	IsServingAsObserver() bool
	// AppliedTxID returns the ID of the last applied transaction. It is called for every RPC.
	AppliedTxID() dfs.TxID
	// AwaitApplied waits until a transaction is applied. An error makes the client fail over.
	AwaitApplied(ctx context.Context, id dfs.TxID) error
}

// withObserverReads makes the read RPCs in activeMethods use their handlers from observerMethods
// while this NameNode is an observer. It modifies and returns activeMethods.
func withObserverReads(observer Observer, observerMethods, activeMethods hadooprpc.Methods) hadooprpc.Methods {
	for name, method := range activeMethods {
		if !hdfsrpc.IsObserverRead(name) {
			continue
		}

		asObserver, asActive := observerMethods[name].Serve, method.Serve
		method.Serve = func(c *hadooprpc.Call) {
			if observer.IsServingAsObserver() {
				serveObserverRead(observer, c, asObserver)
				return
			}
			asActive(c)
		}
		activeMethods[name] = method
	}
	return activeMethods
}

// serveObserverRead serves a read once this observer has caught up with the client's state ID.
func serveObserverRead(observer Observer, c *hadooprpc.Call, method func(*hadooprpc.Call)) {
	seen, ok := c.StateID()
	if !ok { // without a state ID the client cannot detect a stale response
		rejectObserverRead(c, dfs.Standby, "Observer Node received request without stateId. "+
			"This mostly likely is because client is not configured with ObserverReadProxyProvider")
		return
	}

	clientTxID := dfs.TxID(max(seen, 0))
	if observer.AppliedTxID() >= clientTxID {
		method(c)
		return
	}

	c.Go(func() {
		if err := observer.AwaitApplied(c.Context(), clientTxID); err != nil {
			message := fmt.Sprintf("Observer Node is too far behind: serverStateId = %d clientStateId = %d",
				observer.AppliedTxID(), clientTxID)
			rejectObserverRead(c, dfs.Retriable, message)
			return
		}
		method(c)
	})
}

// rejectObserverRead fails a read in the way that an HDFS observer does when the request has no
// state ID or the observer is too far behind.
func rejectObserverRead(c *hadooprpc.Call, kind dfs.Kind, message string) {
	c.FailWithRemoteError(&hadooprpc.RemoteError{
		Class:   hdfsrpc.ExceptionClass(kind),
		Message: message,
		Detail:  hadooprpc.ErrorServer,
	})
}
