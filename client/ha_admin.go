package client

import (
	"context"

	"redoubt/dfs"
	"redoubt/internal/wire/hdfspb"
)

// The HA admin methods in this file act on one NameNode. Call them on a Client whose
// Config.NameNodes lists only that NameNode.

// HAStatus is a NameNode's HA state and whether it can become active.
type HAStatus struct {
	State    dfs.HAState
	Ready    bool   // the NameNode is ready to become active
	NotReady string // reason why the NameNode is not ready
}

// HAStatus returns the NameNode's HA status.
func (a Admin) HAStatus(ctx context.Context) (HAStatus, error) {
	var resp hdfspb.GetServiceStatusResponse
	err := a.c.names.callWithFailover(ctx, hdfspb.HAServiceProtocol, "getServiceStatus", emptyRequest, &resp)
	return HAStatus{
		State:    dfs.HAState(resp.GetState()),
		Ready:    resp.GetReadyToBecomeActive(),
		NotReady: resp.GetNotReadyReason(),
	}, err
}

// CheckHealth runs the NameNode's health check (monitorHealth).
func (a Admin) CheckHealth(ctx context.Context) error {
	return a.c.names.callWithFailover(ctx, hdfspb.HAServiceProtocol,
		"monitorHealth", emptyRequest, new(hdfspb.Empty))
}

// TransitionTo makes the NameNode active, standby or an observer.
func (a Admin) TransitionTo(ctx context.Context, state dfs.HAState) error {
	method := map[dfs.HAState]string{
		dfs.HAActive:   "transitionToActive",
		dfs.HAStandby:  "transitionToStandby",
		dfs.HAObserver: "transitionToObserver",
	}[state]

	byUser := uint32(0)
	req := &hdfspb.HATransitionRequest{ReqInfo: &hdfspb.HAStateChangeRequestInfo{ReqSource: &byUser}}
	return a.c.names.callWithFailover(ctx, hdfspb.HAServiceProtocol, method, req, new(hdfspb.Empty))
}
