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
	"redoubt/internal/node"
	"redoubt/internal/wire/authorize"
	"redoubt/internal/wire/control"
	"redoubt/internal/wire/datanoderpc"
	"redoubt/internal/wire/hadooprpc"
	"redoubt/internal/wire/hdfsconv"
	"redoubt/internal/wire/hdfspb"
	"redoubt/internal/wire/hdfsrpc"
	"redoubt/internal/wire/netlimit"
)

// rpcServer serves the DataNode's RPC port: ClientDatanodeProtocol, block recovery between
// DataNodes, and array administration.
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
	p.srv = &hadooprpc.Server{Observe: observe, Log: cfg.DataNode.Log, Budget: cfg.DataNode.Budget, MaxConns: netlimit.PortConnLimit(maxRPCConns, fdLimit, 15, 1),
		IsPriority: authorize.ReservedConnectionPredicate(hdfspb.ClientDatanodeProtocol, ""),
		Auth:       cfg.Security.RPCAuthConfig(p.lookupBlockTokenOwner), Authorize: restrictBlockTokenProtocols(cfg.Security.NewAuthorizer(cfg.Access, cfg.Groups))}
	p.srv.Handle(hdfspb.ClientDatanodeProtocol, hdfsrpc.Version, p.restrictBlockTokenMethods(p.clientDatanodeMethods(s.reconfig)))
	control.HandleDataNodeProtocol(p.srv, dn)
	datanoderpc.HandleInterDatanodeProtocol(p.srv, dn)
	control.HandleArrayProtocol(p.srv, dn)
	return p
}

// serve handles RPCs until the port is closed.
func (p *rpcServer) serve(dn *datanode.DataNode) {
	if err := p.srv.Serve(p.l); err != nil && !errors.Is(err, hadooprpc.ErrClosed) {
		dn.Fail(fmt.Errorf("datanode: RPC port: %w", err))
	}
}

// unsupportedMethods lists the methods of ClientDatanodeProtocol that are not implemented.
var unsupportedMethods = []string{
	"getBlockLocalPathInfo", "submitDiskBalancerPlan", "cancelDiskBalancerPlan", "queryDiskBalancerPlan", "getDiskBalancerSetting",
}

// clientDatanodeMethods returns the handlers of ClientDatanodeProtocol.
func (p *rpcServer) clientDatanodeMethods(reconfig *node.Reconfigurer) hdfsrpc.Methods {
	m := hdfsrpc.Methods{
		"getReplicaVisibleLength": hdfsrpc.InlineMethod(p.getReplicaVisibleLength),
		"getDatanodeInfo":         hdfsrpc.InlineMethod(p.getDatanodeInfo),
		"triggerBlockReport":      p.requireSuperuser(hdfsrpc.InlineMethod(p.triggerBlockReport)),
		"getVolumeReport":         p.requireSuperuser(hdfsrpc.InlineMethod(p.getVolumeReport)),
		"getBalancerBandwidth":    p.requireSuperuser(hdfsrpc.InlineMethod(p.getBalancerBandwidth)),
		"shutdownDatanode": p.requireSuperuser(func(c *hadooprpc.Call) {
			c.Reply(hdfsrpc.Empty) // respond before the shutdown closes the connection
			p.dn.Shutdown()
		}),
		"evictWriters":     p.requireSuperuser(hdfsrpc.InlineMethod(p.evictWriters)),
		"refreshNamenodes": p.requireSuperuser(hdfsrpc.InlineMethod(p.refreshNameNodes)),
		"deleteBlockPool":  p.requireSuperuser(hdfsrpc.InlineMethod(p.deleteBlockPool)),
	}
	maps.Copy(m, reconfig.RPCMethods(func(c *hadooprpc.Call) error {
		if err := p.dn.CheckSuperuser(c.Caller.User); err != nil {
			return dfs.Errorf(dfs.Permission, "%v", err)
		}
		return nil
	}))
	for _, name := range unsupportedMethods {
		m[name] = hdfsrpc.AlwaysFailingMethod(dfs.Errorf(dfs.Unsupported, "%s is not supported", name))
	}
	return m
}

// requireSuperuser wraps a method so that only the superuser may call it.
func (p *rpcServer) requireSuperuser(m hdfsrpc.Method) hdfsrpc.Method {
	return func(c *hadooprpc.Call) {
		if err := p.dn.CheckSuperuser(c.Caller.User); err != nil {
			c.Fail(hdfsrpc.ExceptionClass(dfs.Permission), err.Error())
			return
		}
		m(c)
	}
}

func (p *rpcServer) getDatanodeInfo(*hadooprpc.Call, *hdfspb.Empty) (hadooprpc.Marshaler, error) {
	return &hdfspb.GetDatanodeInfoResponse{LocalInfo: &hdfspb.DatanodeLocalInfo{
		SoftwareVersion: new(datanode.SoftwareVersion), ConfigVersion: new("core-3.0.0,hdfs-1"), Uptime: new(uint64(p.dn.Uptime() / time.Second)),
	}}, nil
}

func (p *rpcServer) triggerBlockReport(_ *hadooprpc.Call, q *hdfspb.TriggerBlockReportRequest) (hadooprpc.Marshaler, error) {
	return hdfsrpc.Empty, p.dn.TriggerBlockReport(!q.GetIncremental(), q.GetNnAddress())
}

func (p *rpcServer) evictWriters(*hadooprpc.Call, *hdfspb.Empty) (hadooprpc.Marshaler, error) {
	p.dn.EvictWriters()
	return hdfsrpc.Empty, nil
}

// refreshNameNodes succeeds only if the NameNodes are unchanged. A change needs a restart.
func (p *rpcServer) refreshNameNodes(*hadooprpc.Call, *hdfspb.Empty) (hadooprpc.Marshaler, error) {
	if p.cfg.NameNodes == nil {
		return hdfsrpc.Empty, nil
	}
	now, err := p.cfg.NameNodes()
	if err == nil && !slices.Equal(now, p.dn.NameNodes()) {
		err = dfs.Errorf(dfs.Unsupported, "The configuration now lists the NameNodes %s, but this DataNode serves %s. Restart it.", strings.Join(now, ", "), strings.Join(p.dn.NameNodes(), ", "))
	}
	return hdfsrpc.Empty, err
}

// deleteBlockPool is a no-op for unused pools, because a DataNode stores only its own block pool.
func (p *rpcServer) deleteBlockPool(_ *hadooprpc.Call, q *hdfspb.DeleteBlockPoolRequest) (hadooprpc.Marshaler, error) {
	if pool := p.dn.PoolID(); q.GetBlockPool() == pool {
		return nil, dfs.Errorf(dfs.Other, "The block pool %s is still running. It belongs to this DataNode's cluster.", pool)
	}
	return hdfsrpc.Empty, nil
}

func (p *rpcServer) getBalancerBandwidth(*hadooprpc.Call, *hdfspb.Empty) (hadooprpc.Marshaler, error) {
	return &hdfspb.GetBalancerBandwidthResponse{Bandwidth: new(uint64(p.dn.BalanceBandwidth()))}, nil
}

func (p *rpcServer) getReplicaVisibleLength(c *hadooprpc.Call, q *hdfspb.GetReplicaVisibleLengthRequest) (hadooprpc.Marshaler, error) {
	b := hdfsconv.ExtendedBlockFromProto(q.Block)
	if p.cfg.Security != nil { // without Kerberos, Hadoop clients send no token
		if err := p.dn.TokenChecker().AuthorizeVisibleLength(&c.Caller, q.Block.GetPoolId(), b.ID); err != nil {
			return nil, err
		}
	}
	length, ok := p.dn.VisibleLength(q.Block.GetPoolId(), b)
	if !ok {
		return nil, dfs.Errorf(dfs.ReplicaNotFound, "Replica not found for %s:%s", q.Block.GetPoolId(), b)
	}
	return &hdfspb.GetReplicaVisibleLengthResponse{Length: new(uint64(length))}, nil
}

func (p *rpcServer) getVolumeReport(*hadooprpc.Call, *hdfspb.Empty) (hadooprpc.Marshaler, error) {
	m := &hdfspb.GetVolumeReportResponse{}
	for _, v := range p.dn.Volumes() {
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
