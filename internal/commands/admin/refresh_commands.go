package admin

import (
	"context"

	"redoubt/client"
)

// refreshConfigOnAllNameNodes calls a refresh RPC on every NameNode and prints each outcome.
func (a *adminSession) refreshConfigOnAllNameNodes(
	ctx context.Context, refresh func(client.Admin, context.Context) error, opName string,
) error {
	refreshOne := func(ctx context.Context, c *client.Client, addr string) (string, error) {
		return opName + " successful" + prefixIfNonEmpty(" for ", addr), refresh(c.Admin(), ctx)
	}
	return a.forEachNameNode(ctx, opName, refreshOne)
}

func refreshServiceACL(ctx context.Context, a *adminSession, _ []string) error {
	return a.refreshConfigOnAllNameNodes(ctx, client.Admin.RefreshServiceACL, "Refresh service acl")
}

func refreshUserGroupMappings(ctx context.Context, a *adminSession, _ []string) error {
	return a.refreshConfigOnAllNameNodes(ctx, client.Admin.RefreshUserGroups, "Refresh user to groups mapping")
}

func refreshProxyUsers(ctx context.Context, a *adminSession, _ []string) error {
	return a.refreshConfigOnAllNameNodes(ctx, client.Admin.RefreshProxyUsers,
		"Refresh super user groups configuration")
}

func refreshCallQueue(ctx context.Context, a *adminSession, _ []string) error {
	return a.refreshConfigOnAllNameNodes(ctx, client.Admin.RefreshCallQueue, "Refresh call queue")
}
