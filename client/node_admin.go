package client

import (
	"context"
	"time"

	"redoubt/dfs"
	"redoubt/internal/wire/hadooprpc"
	"redoubt/internal/wire/hdfsconv"
	"redoubt/internal/wire/hdfspb"
)

// Node sends administrative RPCs to one DataNode or NameNode, each on its own connection.
type Node struct {
	c     *Client
	addr  string     // server address as host:port
	token *dfs.Token // block token, for DataNode RPCs that concern a block; otherwise nil
}

// Node returns a handle for the server at an RPC address.
func (a Admin) Node(addr string) *Node { return &Node{c: a.c, addr: addr} }

// callRPC dials the server and makes one RPC.
func (n *Node) callRPC(
	ctx context.Context, protocol, method string, req hadooprpc.Marshaler, resp hadooprpc.Unmarshaler,
) error {
	cfg := &n.c.cfg
	auth := cfg.Security.rpcCredentials(protocol == hdfspb.ClientDatanodeProtocol)
	if auth != nil && n.token != nil {
		auth.Token = n.token
	}

	conn, err := hadooprpc.Dial(ctx, n.addr, hadooprpc.Options{
		User:        cfg.User,
		RealUser:    cfg.RealUser,
		Auth:        auth,
		Protocol:    protocol,
		Dial:        cfg.Dial,
		DialTimeout: cfg.DialTimeout,
	})
	if err != nil {
		return wrapDialError(n.addr, err)
	}

	err = conn.Call(ctx, hadooprpc.Target{Protocol: protocol, Version: 1, Method: method}, req, resp)
	_ = conn.Close() // ignore the close error: the connection served only this RPC
	if err != nil {
		return convertRPCError(method, err)
	}
	return nil
}

func (n *Node) callClientDatanodeProtocol(
	ctx context.Context, method string, req hadooprpc.Marshaler, resp hadooprpc.Unmarshaler,
) error {
	return n.callRPC(ctx, hdfspb.ClientDatanodeProtocol, method, req, resp)
}

// LocalInfo holds a DataNode's version and uptime.
type LocalInfo struct {
	Version, ConfigVersion string
	Uptime                 time.Duration
}

// LocalInfo returns a DataNode's version and uptime. It requires no privileges.
func (n *Node) LocalInfo(ctx context.Context) (LocalInfo, error) {
	var resp hdfspb.GetDatanodeInfoResponse
	err := n.callClientDatanodeProtocol(ctx, "getDatanodeInfo", emptyRequest, &resp)
	info := resp.GetLocalInfo()
	return LocalInfo{
		Version:       info.GetSoftwareVersion(),
		ConfigVersion: info.GetConfigVersion(),
		Uptime:        time.Duration(info.GetUptime()) * time.Second,
	}, err
}

// TriggerBlockReport makes a DataNode send a full or incremental block report. If nameNode is a
// HOST:PORT, the report goes only to that NameNode.
func (n *Node) TriggerBlockReport(ctx context.Context, incremental bool, nameNode string) error {
	req := &hdfspb.TriggerBlockReportRequest{Incremental: &incremental}
	if nameNode != "" {
		req.NnAddress = &nameNode
	}
	return n.callClientDatanodeProtocol(ctx, "triggerBlockReport", req, nil)
}

// Volume describes a DataNode's volume. Sizes are in bytes.
type Volume struct {
	Dir                                    string
	Type                                   dfs.StorageType
	Used, Free, Reserved, ReservedReplicas int64
	Blocks                                 int64
}

// Volumes returns a DataNode's volumes.
func (n *Node) Volumes(ctx context.Context) ([]Volume, error) {
	var resp hdfspb.GetVolumeReportResponse
	err := n.callClientDatanodeProtocol(ctx, "getVolumeReport", emptyRequest, &resp)

	var volumes []Volume
	for _, volume := range resp.VolumeInfo {
		volumes = append(volumes, Volume{
			Dir:              volume.GetPath(),
			Type:             dfs.StorageType(volume.GetStorageType()),
			Used:             int64(volume.GetUsedSpace()),
			Free:             int64(volume.GetFreeSpace()),
			Reserved:         int64(volume.GetReservedSpace()),
			ReservedReplicas: int64(volume.GetReservedSpaceForReplicas()),
			Blocks:           int64(volume.GetNumBlocks()),
		})
	}
	return volumes, err
}

// BalancerBandwidth returns a DataNode's balancer bandwidth limit in bytes per second.
func (n *Node) BalancerBandwidth(ctx context.Context) (int64, error) {
	var resp hdfspb.GetBalancerBandwidthResponse
	err := n.callClientDatanodeProtocol(ctx, "getBalancerBandwidth", emptyRequest, &resp)
	return int64(resp.GetBandwidth()), err
}

// Shutdown stops a DataNode. If upgrade is true, the DataNode may ask clients that are writing to
// it to wait for its restart.
func (n *Node) Shutdown(ctx context.Context, upgrade bool) error {
	req := &hdfspb.ShutdownDatanodeRequest{ForUpgrade: &upgrade}
	return n.callClientDatanodeProtocol(ctx, "shutdownDatanode", req, nil)
}

// EvictWriters makes a DataNode disconnect its writers, which continue on other DataNodes.
func (n *Node) EvictWriters(ctx context.Context) error {
	return n.callClientDatanodeProtocol(ctx, "evictWriters", emptyRequest, nil)
}

// RefreshNameNodes makes a DataNode reload its list of NameNodes.
func (n *Node) RefreshNameNodes(ctx context.Context) error {
	return n.callClientDatanodeProtocol(ctx, "refreshNamenodes", emptyRequest, nil)
}

// DeleteBlockPool makes a DataNode delete a block pool that it no longer serves.
func (n *Node) DeleteBlockPool(ctx context.Context, pool string, force bool) error {
	req := &hdfspb.DeleteBlockPoolRequest{BlockPool: &pool, Force: &force}
	return n.callClientDatanodeProtocol(ctx, "deleteBlockPool", req, nil)
}

// RefreshResponse is one handler's response to a dfsadmin -refresh request.
type RefreshResponse struct {
	Status       int
	Text, Sender string
}

// Refresh runs the server's refresh handlers that have the given name, like "hdfs dfsadmin
// -refresh".
func (n *Node) Refresh(ctx context.Context, name string, args []string) (out []RefreshResponse, err error) {
	req := &hdfspb.GenericRefreshRequest{Identifier: &name, Args: args}
	var resp hdfspb.GenericRefreshResponses
	err = n.callRPC(ctx, hdfspb.GenericRefreshProtocol, "refresh", req, &resp)
	for _, r := range resp.Responses {
		out = append(out, RefreshResponse{int(r.GetExitStatus()), r.GetUserMessage(), r.GetSenderName()})
	}
	return out, err
}

// ReconfigurableProperties returns the settings that the server, a NameNode or a DataNode, can
// change at run time.
func (n *Node) ReconfigurableProperties(ctx context.Context, isNameNode bool) ([]string, error) {
	var resp hdfspb.ListReconfigurablePropertiesResponse
	err := n.callRPC(ctx, reconfigurationProtocol(isNameNode),
		"listReconfigurableProperties", emptyRequest, &resp)
	return resp.Name, err
}

// Reconfigure makes the server reload its configuration and apply changes to reconfigurable
// settings. It does not wait for completion.
func (n *Node) Reconfigure(ctx context.Context, isNameNode bool) error {
	return n.callRPC(ctx, reconfigurationProtocol(isNameNode), "startReconfiguration", emptyRequest, nil)
}

// Reconfiguration is the status of a server's last reconfiguration.
type Reconfiguration struct {
	Started, Ended time.Time // start and end time of the reconfiguration; zero until they happen
	Changes        []ConfigChange
}

// ConfigChange is one changed setting found by a reconfiguration.
type ConfigChange struct {
	Name, Old, New string
	Unset          bool   // the setting was removed
	Err            string // why the change was not applied; "" on success
}

// ReconfigurationStatus returns the status of the server's last reconfiguration.
func (n *Node) ReconfigurationStatus(
	ctx context.Context, isNameNode bool,
) (status Reconfiguration, err error) {
	var resp hdfspb.GetReconfigurationStatusResponse
	err = n.callRPC(ctx, reconfigurationProtocol(isNameNode), "getReconfigurationStatus", emptyRequest, &resp)
	if err != nil {
		return status, err
	}

	if millis := resp.GetStartTime(); millis > 0 {
		status.Started = time.UnixMilli(millis)
	}
	if millis := resp.GetEndTime(); millis > 0 {
		status.Ended = time.UnixMilli(millis)
	}

	for _, change := range resp.Changes {
		status.Changes = append(status.Changes, ConfigChange{
			Name:  change.GetName(),
			Old:   change.GetOldValue(),
			New:   change.GetNewValue(),
			Unset: change.NewValue == nil,
			Err:   change.GetErrorMessage(),
		})
	}
	return status, nil
}

// reconfigurationProtocol returns the protocol of the reconfiguration RPCs. On a DataNode they are
// part of ClientDatanodeProtocol.
func reconfigurationProtocol(isNameNode bool) string {
	if isNameNode {
		return hdfspb.ReconfigurationProtocol
	}
	return hdfspb.ClientDatanodeProtocol
}

// fetchReplicaVisibleLength is like ReplicaVisibleLength, but gives up on a silent DataNode.
func (c *Client) fetchReplicaVisibleLength(
	ctx context.Context, loc dfs.ReplicaLoc, b *dfs.LocatedBlock,
) (int64, error) {
	watch := c.startReadWatchdog(ctx, true, loc)
	defer watch.stop()
	length, err := c.Admin().ReplicaVisibleLength(watch.ctx, loc.Node.DataNodeID, b)
	return length, watch.explain(err)
}

// ReplicaVisibleLength returns how many bytes of a DataNode's replica of b are readable. The error
// is of kind dfs.ReplicaNotFound if the DataNode has no current replica.
func (a Admin) ReplicaVisibleLength(
	ctx context.Context, dataNode dfs.DataNodeID, b *dfs.LocatedBlock,
) (int64, error) {
	var resp hdfspb.GetReplicaVisibleLengthResponse
	req := &hdfspb.GetReplicaVisibleLengthRequest{Block: hdfsconv.ExtendedBlockToProto(b.PoolID, b.Block)}
	node := a.c.newNodeForID(dataNode, b.Token)
	err := node.callClientDatanodeProtocol(ctx, "getReplicaVisibleLength", req, &resp)
	if dfs.Is(err, dfs.Unavailable) {
		err = &UnreachableError{Addr: node.addr, Err: err}
	}
	return int64(resp.GetLength()), err
}

// newNodeForID returns a client for a DataNode's RPC server. token may be nil.
func (c *Client) newNodeForID(id dfs.DataNodeID, token *dfs.Token) *Node {
	id.XferPort = id.IPCPort
	return &Node{c: c, addr: c.peers.dataTransferAddress(&id), token: token}
}
