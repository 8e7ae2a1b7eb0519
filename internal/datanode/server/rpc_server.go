package server

import (
	"errors"
	"fmt"
	"maps"
	"net"
	"slices"
	"strings"
	"sync/atomic"
	"time"

	"redoubt/dfs"
	"redoubt/internal/datanode"
	"redoubt/internal/node/authorize"
	"redoubt/internal/wire/control"
	"redoubt/internal/wire/datanoderpc"
	"redoubt/internal/wire/hadooprpc"
	"redoubt/internal/wire/hdfsconv"
	"redoubt/internal/wire/hdfspb"
	"redoubt/internal/wire/hdfsrpc"
	"redoubt/internal/wire/msgsize"
	"redoubt/internal/wire/netlimit"
)

// rpcServer serves the DataNode's RPC port: ClientDatanodeProtocol, block recovery between
// DataNodes, and RAID array administration.
type rpcServer struct {
	dn  *datanode.DataNode
	cfg *Config
	l   net.Listener
	srv *hadooprpc.Server

	calls  datanode.Timing
	failed atomic.Int64 // number of failed RPCs
}

func newRPCServer(l net.Listener, s *Server, cfg *Config, fdLimit int) *rpcServer {
	dn := s.dn
	p := &rpcServer{dn: dn, cfg: cfg, l: l}
	observe := func(_, _ string, took time.Duration, err error) {
		p.calls.Add(1, took)
		if err != nil {
			p.failed.Add(1)
		}
	}
	p.srv = &hadooprpc.Server{
		Observe:        observe,
		Log:            cfg.DataNode.Log,
		Budget:         cfg.DataNode.Budget,
		MaxFrame:       msgsize.MaxEncoded, // nobody sends block reports to a DataNode
		MaxConns:       netlimit.PortConnLimit(maxRPCConns, fdLimit, 15, 1),
		IsPriority:     authorize.ReservedConnectionPredicate(hdfspb.ClientDatanodeProtocol, ""),
		Auth:           cfg.Security.RPCAuthConfig(p.lookupBlockTokenOwner),
		Authorize:      restrictBlockTokenProtocols(cfg.Security.NewAuthorizer(cfg.Access, cfg.Groups)),
		CheckSuperuser: dn.CheckSuperuser,
		CheckDataNode:  cfg.Security.CheckDataNode,
	}
	p.srv.Handle(hdfspb.ClientDatanodeProtocol, hdfsrpc.Version, p.restrictBlockTokenMethods(p.clientDatanodeMethods(s)))
	datanoderpc.HandleInterDatanodeProtocol(p.srv, dn)
	control.HandleArrayProtocol(p.srv, dn)
	return p
}

// RPCProtocols returns the registered RPC methods by protocol.
func (s *Server) RPCProtocols() map[string]hadooprpc.Methods { return s.rpc.srv.Protocols() }

// serve handles RPCs until the port is closed.
func (s *rpcServer) serve(dn *datanode.DataNode) {
	if err := s.srv.Serve(s.l); err != nil && !errors.Is(err, hadooprpc.ErrClosed) {
		dn.Fail(fmt.Errorf("datanode: RPC port: %w", err))
	}
}

// unsupportedMethods lists the methods of ClientDatanodeProtocol that are not implemented.
var unsupportedMethods = []string{
	"getBlockLocalPathInfo", "submitDiskBalancerPlan", "cancelDiskBalancerPlan", "queryDiskBalancerPlan", "getDiskBalancerSetting",
}

// clientDatanodeMethods returns the handlers of ClientDatanodeProtocol.
func (s *rpcServer) clientDatanodeMethods(server *Server) hadooprpc.Methods {
	m := hadooprpc.Methods{
		"getReplicaVisibleLength": hdfsrpc.InlineMethod(hadooprpc.CheckedByHandler, s.getReplicaVisibleLength),
		"getDatanodeInfo":         hdfsrpc.InlineMethod(hadooprpc.AnyUser, s.getDatanodeInfo),
		"triggerBlockReport":      hdfsrpc.InlineMethod(hadooprpc.Superuser, s.triggerBlockReport),
		"getVolumeReport":         hdfsrpc.InlineMethod(hadooprpc.Superuser, s.getVolumeReport),
		"getBalancerBandwidth":    hdfsrpc.InlineMethod(hadooprpc.Superuser, s.getBalancerBandwidth),
		"shutdownDatanode": {Permission: hadooprpc.Superuser, Serve: func(c *hadooprpc.Call) {
			var q hdfspb.ShutdownDatanodeRequest
			forUpgrade := c.Decode(&q) == nil && q.GetForUpgrade()
			c.Reply(hdfsrpc.Empty) // respond before the shutdown closes the connection
			server.beginShutdown(forUpgrade)
		}},
		"evictWriters":     hdfsrpc.InlineMethod(hadooprpc.Superuser, s.evictWriters),
		"refreshNamenodes": hdfsrpc.InlineMethod(hadooprpc.Superuser, s.refreshNameNodes),
		"deleteBlockPool":  hdfsrpc.WorkerMethod(hadooprpc.Superuser, s.deleteBlockPool),
	}
	maps.Copy(m, server.reconfig.RPCMethods())
	for _, name := range unsupportedMethods {
		m[name] = hdfsrpc.AlwaysFailingMethod(dfs.Errorf(dfs.Unsupported, "%s is not supported", name))
	}
	return m
}

// getDatanodeInfo also serves as the probe of the Go client, which must learn whether the disk of
// an operation hangs.
func (s *rpcServer) getDatanodeInfo(*hadooprpc.Call, *hdfspb.Empty) (hadooprpc.Marshaler, error) {
	resp := &hdfspb.GetDatanodeInfoResponse{LocalInfo: &hdfspb.DatanodeLocalInfo{
		SoftwareVersion: new(datanode.SoftwareVersion), ConfigVersion: new("core-3.0.0,hdfs-1"), Uptime: new(uint64(s.dn.Uptime() / time.Second)),
	}}
	for _, v := range s.dn.Volumes() {
		if v.Blocked > 0 {
			resp.BlockedVolumes = append(resp.BlockedVolumes, &hdfspb.BlockedVolume{StorageID: &v.Storage, Millis: new(uint64(v.Blocked.Milliseconds()))})
		}
	}
	return resp, nil
}

func (s *rpcServer) triggerBlockReport(_ *hadooprpc.Call, q *hdfspb.TriggerBlockReportRequest) (hadooprpc.Marshaler, error) {
	return hdfsrpc.Empty, s.dn.TriggerBlockReport(!q.GetIncremental(), q.GetNnAddress())
}

func (s *rpcServer) evictWriters(*hadooprpc.Call, *hdfspb.Empty) (hadooprpc.Marshaler, error) {
	s.dn.EvictWriters()
	return hdfsrpc.Empty, nil
}

// refreshNameNodes rereads the configured list of NameNodes and fails if it has changed, because a
// change needs a DataNode restart.
func (s *rpcServer) refreshNameNodes(*hadooprpc.Call, *hdfspb.Empty) (hadooprpc.Marshaler, error) {
	if s.cfg.NameNodes == nil {
		return hdfsrpc.Empty, nil
	}
	now, err := s.cfg.NameNodes()
	if err == nil && !slices.Equal(now, s.dn.NameNodes()) {
		err = dfs.Errorf(
			dfs.Unsupported,
			"The configuration now lists the NameNodes %s, but this DataNode serves %s. Restart it.",
			strings.Join(now, ", "),
			strings.Join(s.dn.NameNodes(), ", "),
		)
	}
	return hdfsrpc.Empty, err
}

func (s *rpcServer) deleteBlockPool(_ *hadooprpc.Call, q *hdfspb.DeleteBlockPoolRequest) (hadooprpc.Marshaler, error) {
	return hdfsrpc.Empty, s.dn.DeleteBlockPool(q.GetBlockPool(), q.GetForce())
}

func (s *rpcServer) getBalancerBandwidth(*hadooprpc.Call, *hdfspb.Empty) (hadooprpc.Marshaler, error) {
	return &hdfspb.GetBalancerBandwidthResponse{Bandwidth: new(uint64(s.dn.BalanceBandwidth()))}, nil
}

func (s *rpcServer) getReplicaVisibleLength(c *hadooprpc.Call, q *hdfspb.GetReplicaVisibleLengthRequest) (hadooprpc.Marshaler, error) {
	b := hdfsconv.ExtendedBlockFromProto(q.Block)
	if s.cfg.Security != nil { // without Kerberos, Hadoop clients send no token
		if err := s.dn.TokenChecker().AuthorizeVisibleLength(&c.Caller, q.Block.GetPoolId(), b.ID); err != nil {
			return nil, err
		}
	}
	length, err := s.dn.VisibleLength(q.Block.GetPoolId(), b)
	if err != nil {
		return nil, err
	}
	return &hdfspb.GetReplicaVisibleLengthResponse{Length: new(uint64(length))}, nil
}

func (s *rpcServer) getVolumeReport(*hadooprpc.Call, *hdfspb.Empty) (hadooprpc.Marshaler, error) {
	m := &hdfspb.GetVolumeReportResponse{}
	for _, v := range s.dn.Volumes() {
		if v.Err != nil {
			continue
		}
		typ := hdfspb.StorageType(v.Type)
		used := uint64(v.Used)
		free := uint64(v.Free)
		reserved := uint64(v.Reserved)
		zero := uint64(0)
		n := uint64(v.Replicas)
		m.VolumeInfo = append(m.VolumeInfo, &hdfspb.DatanodeVolumeInfo{
			Path: &v.Dir, StorageType: &typ, UsedSpace: &used, FreeSpace: &free, ReservedSpace: &reserved,
			ReservedSpaceForReplicas: &zero, NumBlocks: &n,
		})
	}
	return m, nil
}
