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
func (n *Node) callRPC(ctx context.Context, protocol, method string, req hadooprpc.Marshaler, resp hadooprpc.Unmarshaler) error {
	cfg := &n.c.cfg
	auth := cfg.Security.rpcCredentials(protocol == hdfspb.ClientDatanodeProtocol)
	if auth != nil && n.token != nil {
		auth.Token = n.token
	}
	conn, err := hadooprpc.Dial(
		ctx,
		n.addr,
		hadooprpc.Options{User: cfg.User, RealUser: cfg.RealUser, Auth: auth, Protocol: protocol, Dial: cfg.Dial, DialTimeout: cfg.DialTimeout},
	)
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

func (n *Node) callClientDatanodeProtocol(ctx context.Context, method string, req hadooprpc.Marshaler, resp hadooprpc.Unmarshaler) error {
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
	i := resp.GetLocalInfo()
	return LocalInfo{Version: i.GetSoftwareVersion(), ConfigVersion: i.GetConfigVersion(), Uptime: time.Duration(i.GetUptime()) * time.Second}, err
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
	var out []Volume
	for _, v := range resp.VolumeInfo {
		out = append(out, Volume{Dir: v.GetPath(), Type: dfs.StorageType(v.GetStorageType()), Used: int64(v.GetUsedSpace()), Free: int64(v.GetFreeSpace()),
			Reserved: int64(v.GetReservedSpace()), ReservedReplicas: int64(v.GetReservedSpaceForReplicas()), Blocks: int64(v.GetNumBlocks())})
	}
	return out, err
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
	return n.callClientDatanodeProtocol(ctx, "shutdownDatanode", &hdfspb.ShutdownDatanodeRequest{ForUpgrade: &upgrade}, nil)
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
	return n.callClientDatanodeProtocol(ctx, "deleteBlockPool", &hdfspb.DeleteBlockPoolRequest{BlockPool: &pool, Force: &force}, nil)
}

// RefreshResponse is one handler's response to a dfsadmin -refresh request.
type RefreshResponse struct {
	Status       int
	Text, Sender string
}

// Refresh runs the server's refresh handlers that have the given name, like "hdfs dfsadmin
// -refresh".
func (n *Node) Refresh(ctx context.Context, name string, args []string) (out []RefreshResponse, err error) {
	var resp hdfspb.GenericRefreshResponses
	err = n.callRPC(ctx, hdfspb.GenericRefreshProtocol, "refresh", &hdfspb.GenericRefreshRequest{Identifier: &name, Args: args}, &resp)
	for _, r := range resp.Responses {
		out = append(out, RefreshResponse{int(r.GetExitStatus()), r.GetUserMessage(), r.GetSenderName()})
	}
	return out, err
}

// ReconfigurableProperties returns the settings that the server, a NameNode or a DataNode, can
// change at run time.
func (n *Node) ReconfigurableProperties(ctx context.Context, isNameNode bool) ([]string, error) {
	var resp hdfspb.ListReconfigurablePropertiesResponse
	err := n.callRPC(ctx, reconfigurationProtocol(isNameNode), "listReconfigurableProperties", emptyRequest, &resp)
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
func (n *Node) ReconfigurationStatus(ctx context.Context, isNameNode bool) (r Reconfiguration, err error) {
	var resp hdfspb.GetReconfigurationStatusResponse
	if err = n.callRPC(ctx, reconfigurationProtocol(isNameNode), "getReconfigurationStatus", emptyRequest, &resp); err != nil {
		return r, err
	}
	if t := resp.GetStartTime(); t > 0 {
		r.Started = time.UnixMilli(t)
	}
	if t := resp.GetEndTime(); t > 0 {
		r.Ended = time.UnixMilli(t)
	}
	for _, c := range resp.Changes {
		r.Changes = append(r.Changes, ConfigChange{c.GetName(), c.GetOldValue(), c.GetNewValue(), c.NewValue == nil, c.GetErrorMessage()})
	}
	return r, nil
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
func (c *Client) fetchReplicaVisibleLength(ctx context.Context, loc dfs.ReplicaLoc, b *dfs.LocatedBlock) (int64, error) {
	w := c.startReadWatchdog(ctx, true, loc)
	defer w.stop()
	length, err := c.Admin().ReplicaVisibleLength(w.ctx, loc.Node.DataNodeID, b)
	return length, w.explain(err)
}

// ReplicaVisibleLength returns how many bytes of a DataNode's replica of b are readable. The error
// is of kind dfs.ReplicaNotFound if the DataNode has no current replica.
func (a Admin) ReplicaVisibleLength(ctx context.Context, dataNode dfs.DataNodeID, b *dfs.LocatedBlock) (int64, error) {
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
