package admin

import (
	"context"

	"redoubt/client"
)

// refreshConfigOnAllNameNodes calls a refresh RPC on every NameNode and prints each outcome.
func (a *adminSession) refreshConfigOnAllNameNodes(ctx context.Context, rpcMethod, opName string) error {
	return a.forEachNameNode(ctx, opName, func(ctx context.Context, c *client.Client, at string) (string, error) {
		return opName + " successful" + prefixIfNonEmpty(" for ", at), c.Admin().RefreshNameNodeConfig(ctx, rpcMethod)
	})
}

func refreshServiceACL(ctx context.Context, a *adminSession, _ []string) error {
	return a.refreshConfigOnAllNameNodes(ctx, "refreshServiceAcl", "Refresh service acl")
}

func refreshUserGroupMappings(ctx context.Context, a *adminSession, _ []string) error {
	return a.refreshConfigOnAllNameNodes(ctx, "refreshUserToGroupsMappings", "Refresh user to groups mapping")
}

func refreshProxyUsers(ctx context.Context, a *adminSession, _ []string) error {
	return a.refreshConfigOnAllNameNodes(ctx, "refreshSuperUserGroupsConfiguration", "Refresh super user groups configuration")
}

func refreshCallQueue(ctx context.Context, a *adminSession, _ []string) error {
	return a.refreshConfigOnAllNameNodes(ctx, "refreshCallQueue", "Refresh call queue")
}
