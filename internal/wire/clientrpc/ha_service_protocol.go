package clientrpc

import (
	"context"

	"redoubt/internal/wire/hadooprpc"
	"redoubt/internal/wire/hdfspb"
	"redoubt/internal/wire/hdfsrpc"
)

// HATransitions is the set of HA state changes that an administrator can request. An error means
// that nothing changed, or that a different NameNode became the leader.
type HATransitions interface {
	// TransitionToActive makes this NameNode the Raft leader, and waits until it is active.
	TransitionToActive(ctx context.Context) error
	// TransitionToStandby transfers leadership to another NameNode if this one is the leader.
	TransitionToStandby(ctx context.Context) error
	// TransitionToObserver makes a standby serve reads.
	TransitionToObserver(ctx context.Context) error
	// NotReadyReason explains why this NameNode is not ready to become active, or returns "".
	NotReadyReason(ctx context.Context) string
}

// haServiceMethods returns the handlers of HAServiceProtocol, which haadmin uses.
func (s *server) haServiceMethods() hadooprpc.Methods {
	return hadooprpc.Methods{
		"getServiceStatus":     hdfsrpc.WorkerMethod(hadooprpc.AnyUser, s.getServiceStatus),
		"monitorHealth":        hdfsrpc.InlineMethod(hadooprpc.AnyUser, s.monitorHealth),
		"transitionToActive":   s.newHATransitionHandler(HAService.TransitionToActive),
		"transitionToStandby":  s.newHATransitionHandler(HAService.TransitionToStandby),
		"transitionToObserver": s.newHATransitionHandler(HAService.TransitionToObserver),
	}
}

func (s *server) getServiceStatus(c *hadooprpc.Call, _ *hdfspb.Empty) (hadooprpc.Marshaler, error) {
	reason := ""
	if s.opt.Group != nil {
		reason = s.opt.Group.NotReadyReason(c.Context())
	}

	ready := reason == ""
	status := &hdfspb.GetServiceStatusResponse{State: new(uint32(s.currentHAState())), ReadyToBecomeActive: &ready}
	if !ready {
		status.NotReadyReason = &reason
	}
	return status, nil
}

// monitorHealth always succeeds, because a NameNode that can't write its edit log exits.
func (s *server) monitorHealth(*hadooprpc.Call, *hdfspb.Empty) (hadooprpc.Marshaler, error) {
	return hdfsrpc.Empty, nil
}

// classServiceFailed is the exception class for a failed HA transition.
const classServiceFailed = "org.apache.hadoop.ha.ServiceFailedException"

// newHATransitionHandler returns the handler for an HA state transition. Requests from users and
// from failover controllers are treated alike, because Raft decides the outcome.
func (s *server) newHATransitionHandler(change func(HAService, context.Context) error) hadooprpc.Method {
	transition := func(c *hadooprpc.Call, _ *hdfspb.HATransitionRequest) (hadooprpc.Marshaler, error) {
		if s.opt.Group == nil {
			return nil, hdfsrpc.NewException(classServiceFailed, "HA for namenode is not enabled")
		}
		if err := change(s.opt.Group, c.Context()); err != nil {
			_, message := hdfsrpc.ToException(err)
			return nil, hdfsrpc.NewException(classServiceFailed, message)
		}
		return hdfsrpc.Empty, nil
	}
	return hdfsrpc.WorkerMethod(hadooprpc.Superuser, transition)
}
