package clientrpc

import (
	"redoubt/dfs"
	"redoubt/internal/wire/hadooprpc"
	"redoubt/internal/wire/hdfsconv"
	"redoubt/internal/wire/hdfspb"
	"redoubt/internal/wire/hdfsrpc"
)

// adminProtocols returns the methods of the protocols other than ClientProtocol.
func (s *server) adminProtocols() map[string]hadooprpc.Methods {
	return map[string]hadooprpc.Methods{
		hdfspb.NamenodeProtocol: {
			"versionRequest": hdfsrpc.WorkerMethod(hadooprpc.Superuser, s.versionRequest),
			"getTransactionId": hdfsrpc.WorkerMethod(hadooprpc.Superuser, s.getCurrentEditLogTxID).
				AuditedAs("getCurrentEditLogTxid"),
			"isUpgradeFinalized": hdfsrpc.WorkerMethod(hadooprpc.Superuser, s.isUpgradeFinalized),
			"isRollingUpgrade":   hdfsrpc.WorkerMethod(hadooprpc.Superuser, s.isRollingUpgrade),
			"getBlocks":          hdfsrpc.WorkerMethod(hadooprpc.Superuser, s.getBlocks),
			"getBlockKeys":       hdfsrpc.WorkerMethod(hadooprpc.Superuser, s.getBlockKeys),
		},
		hdfspb.HAServiceProtocol: s.haServiceMethods(),
		hdfspb.GetUserMappingsProtocol: {
			"getGroupsForUser": hdfsrpc.WorkerMethod(hadooprpc.AnyUser, s.getGroupsForUser),
		},
		hdfspb.RefreshUserMappingsProtocol: {
			"refreshUserToGroupsMappings":         hdfsrpc.WorkerMethod(hadooprpc.AnyUser, s.refreshGroups),
			"refreshSuperUserGroupsConfiguration": hdfsrpc.WorkerMethod(hadooprpc.AnyUser, s.refreshProxyUsers),
		},
		hdfspb.RefreshAuthorizationPolicyProtocol: {
			"refreshServiceAcl": hdfsrpc.WorkerMethod(hadooprpc.AnyUser, s.refreshServiceACL),
		},
		hdfspb.RefreshCallQueueProtocol: {
			// There is nothing to refresh, as Redoubt has no per-user call queue.
			"refreshCallQueue": emptyMessageMethod,
		},
		hdfspb.GenericRefreshProtocol: {
			"refresh": hdfsrpc.InlineMethod(hadooprpc.AnyUser, s.genericRefresh),
		},
		hdfspb.ReconfigurationProtocol: s.opt.Reconfiguration,
	}
}

// versionRequest returns HDFS's NamespaceInfo, which identifies the cluster and its software
// version.
func (s *server) versionRequest(*hadooprpc.Call, *hdfspb.Empty) (hadooprpc.Marshaler, error) {
	return &hdfspb.VersionResponse{
		Info: hdfsconv.NamespaceInfoToProto(s.nn.ClusterInfo(), s.opt.SoftwareVersion, s.currentHAState()),
	}, nil
}

func (s *server) isRollingUpgrade(*hadooprpc.Call, *hdfspb.Empty) (hadooprpc.Marshaler, error) {
	return hdfsrpc.BoolResponse(s.nn.UpgradeStartTime() != 0), nil
}

// getGroupsForUser returns a user's groups, or none for an unknown user.
func (s *server) getGroupsForUser(_ *hadooprpc.Call, r *hdfspb.GetGroupsForUserRequest) (hadooprpc.Marshaler, error) {
	groups, err := s.nn.Groups(r.GetUser())
	if dfs.Is(err, dfs.NotFound) {
		groups, err = nil, nil
	}
	return &hdfspb.GetGroupsForUserResponse{Groups: groups}, err
}

// refreshServiceACL reloads the service ACLs. As in HDFS, the refresh protocols are protected only
// by service level authorization, so any user may call them while that is off.
func (s *server) refreshServiceACL(*hadooprpc.Call, *hdfspb.Empty) (hadooprpc.Marshaler, error) {
	if s.opt.Access == nil {
		return nil, dfs.Errorf(dfs.Authorization, "Service Level Authorization not enabled!")
	}
	return hdfsrpc.Empty, s.opt.Access.RefreshServiceACLs()
}

func (s *server) refreshProxyUsers(*hadooprpc.Call, *hdfspb.Empty) (hadooprpc.Marshaler, error) {
	if s.opt.Access == nil {
		return hdfsrpc.Empty, nil
	}
	return hdfsrpc.Empty, s.opt.Access.RefreshProxyUsers()
}

func (s *server) refreshGroups(c *hadooprpc.Call, _ *hdfspb.Empty) (hadooprpc.Marshaler, error) {
	return hdfsrpc.Empty, s.nn.RefreshGroups(&c.Caller)
}

func (s *server) genericRefresh(_ *hadooprpc.Call, r *hdfspb.GenericRefreshRequest) (hadooprpc.Marshaler, error) {
	return nil, dfs.Errorf(dfs.RuntimeIllegal,
		"Identifier '%s' does not exist in RefreshRegistry. Valid options are: ", r.GetIdentifier())
}
