// Package datanoderpc serves HDFS's DatanodeProtocol, so that Hadoop DataNodes can join a cluster.
// It translates their calls for the control.NameNode that also serves Redoubt's DataNodes, so one
// cluster can have both kinds.
//
// Hadoop DataNodes announce their volumes in heartbeats and block reports, whereas Redoubt's do so
// when they register. This package therefore tracks each DataNode's volumes, and registers it again
// when a block report names a new one.
//
// The package also implements both sides of InterDatanodeProtocol, with which the two kinds of
// DataNode recover a block together.
package datanoderpc

import (
	"cmp"
	"context"
	"sync"
	"sync/atomic"

	"redoubt/dfs"
	"redoubt/internal/protocol"
	"redoubt/internal/wire/control"
	"redoubt/internal/wire/hadooprpc"
	"redoubt/internal/wire/hdfsconv"
	"redoubt/internal/wire/hdfspb"
	"redoubt/internal/wire/hdfsrpc"
)

// Options configures the DatanodeProtocol server. The zero value is valid.
type Options struct {
	// SoftwareVersion is returned by versionRequest. It defaults to protocol.SoftwareVersion.
	SoftwareVersion string
}

// RegisterProtocols makes srv serve DatanodeProtocol and DatanodeLifelineProtocol with nn.
func RegisterProtocols(srv *hadooprpc.Server, nn control.NameNode, opt Options) {
	s := &server{
		nn:              nn,
		softwareVersion: cmp.Or(opt.SoftwareVersion, protocol.SoftwareVersion),
		nodes:           map[string]*nodeState{},
	}

	srv.Handle(hdfspb.DatanodeProtocol, hdfsrpc.Version, hadooprpc.Methods{
		"versionRequest":             hdfsrpc.WorkerMethod(hadooprpc.Superuser, s.handleVersionRequest),
		"registerDatanode":           hdfsrpc.WorkerMethod(hadooprpc.DataNodes, s.handleRegister),
		"sendHeartbeat":              hdfsrpc.WorkerMethod(hadooprpc.DataNodes, s.handleHeartbeat),
		"blockReport":                hdfsrpc.WorkerMethod(hadooprpc.DataNodes, s.handleBlockReport),
		"blockReceivedAndDeleted":    hdfsrpc.WorkerMethod(hadooprpc.DataNodes, s.handleIncrementalBlockReport),
		"reportBadBlocks":            hdfsrpc.WorkerMethod(hadooprpc.DataNodes, s.handleReportBadBlocks),
		"commitBlockSynchronization": hdfsrpc.WorkerMethod(hadooprpc.DataNodes, s.handleCommitBlockSync),
		"errorReport":                hdfsrpc.WorkerMethod(hadooprpc.DataNodes, s.handleErrorReport),
		"cacheReport":                hdfsrpc.WorkerMethod(hadooprpc.DataNodes, s.handleCacheReport),
	})
	srv.Handle(hdfspb.DatanodeLifelineProtocol, hdfsrpc.Version, hadooprpc.Methods{
		"sendLifeline": hdfsrpc.WorkerMethod(hadooprpc.DataNodes, s.handleLifeline),
	})
}

// server holds the state shared by the RPC handlers.
type server struct {
	nn              control.NameNode
	softwareVersion string

	mu    sync.Mutex
	nodes map[string]*nodeState // state of each DataNode, keyed by UUID
}

// nodeState holds the registration and volumes of one Hadoop DataNode.
type nodeState struct {
	// mu serializes registrations, so concurrent reports of two new volumes register both.
	mu       sync.Mutex
	id       dfs.DataNodeID
	version  string
	storages []dfs.StorageReport // the DataNode's storages, in the order first reported

	// isRegistered is true once the NameNode has accepted a registration, which sets id and version.
	isRegistered atomic.Bool

	// blockKey is the ID of the current block token key, as last sent to the DataNode.
	blockKey atomic.Int32
}

// handleVersionRequest returns the cluster's identity.
func (s *server) handleVersionRequest(c *hadooprpc.Call, _ *hdfspb.Empty) (hadooprpc.Marshaler, error) {
	reply, err := s.nn.Handshake(c.Context(), &control.HandshakeRequest{})
	if err != nil {
		return nil, err
	}
	return &hdfspb.VersionResponse{
		Info: hdfsconv.NamespaceInfoToProto(reply.Cluster, s.softwareVersion, dfs.HAActive),
	}, nil
}

// handleRegister registers a DataNode under the IP address that it calls from.
func (s *server) handleRegister(c *hadooprpc.Call, r *hdfspb.RegisterDatanode) (hadooprpc.Marshaler, error) {
	reg := r.GetRegistration()
	id := hdfsconv.DatanodeIDFromProto(reg.GetDatanodeID())
	if c.Caller.Addr.IsValid() {
		id.IP = c.Caller.Addr.Unmap().String()
	}
	if id.UUID == "" {
		return nil, dfs.Errorf(dfs.IllegalArgument, "DataNode registration has no UUID")
	}

	node := s.getOrCreateDataNodeState(id.UUID)
	node.mu.Lock()
	defer node.mu.Unlock()

	info := reg.GetStorageInfo()
	reply, err := s.nn.Register(c.Context(), &control.RegisterRequest{
		Node:            id,
		Cluster:         dfs.ClusterInfo{ClusterID: info.GetClusterID(), NamespaceID: info.GetNamespceID()},
		SoftwareVersion: reg.GetSoftwareVersion(),
		Storages:        node.storages,
		IsHadoop:        true,
	})
	if err != nil {
		return nil, err
	}

	node.id, node.version = reply.Node, reg.GetSoftwareVersion()
	node.isRegistered.Store(true)
	node.blockKey.Store(0) // resend the block token keys with the next heartbeat response
	return &hdfspb.RegisterDatanode{Registration: &hdfspb.DatanodeRegistration{
		DatanodeID:      hdfsconv.DatanodeIDToProto(&node.id),
		StorageInfo:     reg.StorageInfo,
		Keys:            hdfsconv.BlockKeysToProto(reply.Keys),
		SoftwareVersion: reg.SoftwareVersion,
	}}, nil
}

// getOrCreateDataNodeState returns a DataNode's record, creating it if necessary.
func (s *server) getOrCreateDataNodeState(uuid string) *nodeState {
	s.mu.Lock()
	defer s.mu.Unlock()
	node := s.nodes[uuid]
	if node == nil {
		node = &nodeState{}
		s.nodes[uuid] = node
	}
	return node
}

// lookupRegisteredDataNode returns a DataNode's record, or dfs.UnregisteredDataNode if the
// NameNode has never accepted its registration.
func (s *server) lookupRegisteredDataNode(uuid string) (*nodeState, error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if node := s.nodes[uuid]; node != nil && node.isRegistered.Load() {
		return node, nil
	}
	return nil, dfs.Errorf(dfs.UnregisteredDataNode, "Data node %s has not registered", uuid)
}

// registerNewVolumes re-registers a DataNode whose block report names an unknown volume.
func (s *server) registerNewVolumes(ctx context.Context, node *nodeState, reported []*hdfspb.DatanodeStorage) error {
	node.mu.Lock()
	defer node.mu.Unlock()

	all := node.storages
	known := make(map[string]bool, len(all))
	for _, storage := range all {
		known[storage.UUID] = true
	}
	for _, storage := range reported {
		if !known[storage.GetStorageUuid()] {
			known[storage.GetStorageUuid()] = true
			all = append(all, dfs.StorageReport{
				UUID: storage.GetStorageUuid(),
				Type: dfs.StorageType(storage.GetStorageType()),
			})
		}
	}
	if len(all) == len(node.storages) {
		return nil
	}

	_, err := s.nn.Register(ctx, &control.RegisterRequest{
		Node:            node.id,
		SoftwareVersion: node.version,
		Storages:        all,
		IsHadoop:        true,
	})
	if err == nil {
		node.storages = all
	}
	return err
}

// setStorages records the volumes from a heartbeat, which lists all healthy ones.
func (n *nodeState) setStorages(storages []dfs.StorageReport) {
	n.mu.Lock()
	defer n.mu.Unlock()
	n.storages = storages
}
