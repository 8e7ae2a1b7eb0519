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
// DataNodes, RAID array administration, and the copies of the namespace.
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
	rpc := &rpcServer{dn: dn, cfg: cfg, l: l}
	observe := func(_, _ string, took time.Duration, err error) {
		rpc.calls.Add(1, took)
		if err != nil {
			rpc.failed.Add(1)
		}
	}

	rpc.srv = &hadooprpc.Server{
		Observe:        observe,
		Log:            cfg.DataNode.Log,
		Budget:         cfg.DataNode.Budget,
		MaxFrame:       msgsize.MaxEncoded, // nobody sends block reports to a DataNode
		MaxConns:       netlimit.PortConnLimit(maxRPCConns, fdLimit, 15, 1),
		IsPriority:     authorize.ReservedConnectionPredicate(hdfspb.ClientDatanodeProtocol, ""),
		Auth:           cfg.Security.RPCAuthConfig(rpc.lookupBlockTokenOwner),
		Authorize:      restrictBlockTokenProtocols(cfg.Security.NewAuthorizer(cfg.Access, cfg.Groups)),
		CheckSuperuser: dn.CheckSuperuser,
		CheckDataNode:  cfg.Security.CheckDataNode,
	}

	methods := rpc.restrictBlockTokenMethods(rpc.clientDatanodeMethods(s))
	rpc.srv.Handle(hdfspb.ClientDatanodeProtocol, hdfsrpc.Version, methods)
	datanoderpc.HandleInterDatanodeProtocol(rpc.srv, dn)
	control.HandleArrayProtocol(rpc.srv, dn)
	rpc.srv.WrapMethods(rpc.holdUntilOpened)

	// A NameNode that has lost its directory needs the copies before it can answer a handshake.
	control.HandleNameCopyProtocol(rpc.srv, dn)
	return rpc
}

// holdUntilOpened makes a method wait for the volumes, so that its callers see a slow DataNode and
// not a failed one.
func (s *rpcServer) holdUntilOpened(serve func(*hadooprpc.Call)) func(*hadooprpc.Call) {
	return func(c *hadooprpc.Call) {
		select {
		case <-s.dn.Opened():
		case <-s.dn.Done():
		case <-c.Context().Done():
		}

		select {
		case <-s.dn.Opened():
			serve(c)
		default:
			hdfsrpc.FailCall(c, dfs.Errorf(dfs.Unavailable, "the DataNode has not opened its volumes"))
		}
	}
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
	"getBlockLocalPathInfo",
	"submitDiskBalancerPlan",
	"cancelDiskBalancerPlan",
	"queryDiskBalancerPlan",
	"getDiskBalancerSetting",
}

// clientDatanodeMethods returns the handlers of ClientDatanodeProtocol.
func (s *rpcServer) clientDatanodeMethods(server *Server) hadooprpc.Methods {
	shutdown := func(c *hadooprpc.Call) {
		var req hdfspb.ShutdownDatanodeRequest
		forUpgrade := c.Decode(&req) == nil && req.GetForUpgrade()
		c.Reply(hdfsrpc.Empty) // respond before the shutdown closes the connection
		server.beginShutdown(forUpgrade)
	}

	methods := hadooprpc.Methods{
		"getReplicaVisibleLength": hdfsrpc.InlineMethod(hadooprpc.CheckedByHandler, s.getReplicaVisibleLength),
		"getDatanodeInfo":         hdfsrpc.InlineMethod(hadooprpc.AnyUser, s.getDatanodeInfo),
		"triggerBlockReport":      hdfsrpc.InlineMethod(hadooprpc.Superuser, s.triggerBlockReport),
		"getVolumeReport":         hdfsrpc.InlineMethod(hadooprpc.Superuser, s.getVolumeReport),
		"getBalancerBandwidth":    hdfsrpc.InlineMethod(hadooprpc.Superuser, s.getBalancerBandwidth),
		"shutdownDatanode":        {Permission: hadooprpc.Superuser, Serve: shutdown},
		"evictWriters":            hdfsrpc.InlineMethod(hadooprpc.Superuser, s.evictWriters),
		"refreshNamenodes":        hdfsrpc.InlineMethod(hadooprpc.Superuser, s.refreshNameNodes),
		"deleteBlockPool":         hdfsrpc.WorkerMethod(hadooprpc.Superuser, s.deleteBlockPool),
	}

	maps.Copy(methods, server.reconfig.RPCMethods())
	for _, name := range unsupportedMethods {
		methods[name] = hdfsrpc.AlwaysFailingMethod(dfs.Errorf(dfs.Unsupported, "%s is not supported", name))
	}
	return methods
}

// getDatanodeInfo also serves as the probe of the Go client, which must learn whether the disk of
// an operation hangs.
func (s *rpcServer) getDatanodeInfo(*hadooprpc.Call, *hdfspb.Empty) (hadooprpc.Marshaler, error) {
	resp := &hdfspb.GetDatanodeInfoResponse{LocalInfo: &hdfspb.DatanodeLocalInfo{
		SoftwareVersion: new(datanode.SoftwareVersion),
		ConfigVersion:   new("core-3.0.0,hdfs-1"),
		Uptime:          new(uint64(s.dn.Uptime() / time.Second)),
	}}

	for _, volume := range s.dn.Volumes() {
		if volume.Blocked > 0 {
			resp.BlockedVolumes = append(resp.BlockedVolumes, &hdfspb.BlockedVolume{
				StorageID: &volume.Storage,
				Millis:    new(uint64(volume.Blocked.Milliseconds())),
			})
		}
	}
	return resp, nil
}

func (s *rpcServer) triggerBlockReport(
	_ *hadooprpc.Call, req *hdfspb.TriggerBlockReportRequest,
) (hadooprpc.Marshaler, error) {
	return hdfsrpc.Empty, s.dn.TriggerBlockReport(!req.GetIncremental(), req.GetNnAddress())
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

	configured, err := s.cfg.NameNodes()
	if err == nil && !slices.Equal(configured, s.dn.NameNodes()) {
		err = dfs.Errorf(dfs.Unsupported,
			"The configuration now lists the NameNodes %s, but this DataNode serves %s. Restart it.",
			strings.Join(configured, ", "), strings.Join(s.dn.NameNodes(), ", "))
	}
	return hdfsrpc.Empty, err
}

func (s *rpcServer) deleteBlockPool(
	_ *hadooprpc.Call, req *hdfspb.DeleteBlockPoolRequest,
) (hadooprpc.Marshaler, error) {
	return hdfsrpc.Empty, s.dn.DeleteBlockPool(req.GetBlockPool(), req.GetForce())
}

func (s *rpcServer) getBalancerBandwidth(*hadooprpc.Call, *hdfspb.Empty) (hadooprpc.Marshaler, error) {
	return &hdfspb.GetBalancerBandwidthResponse{Bandwidth: new(uint64(s.dn.BalanceBandwidth()))}, nil
}

func (s *rpcServer) getReplicaVisibleLength(
	c *hadooprpc.Call, req *hdfspb.GetReplicaVisibleLengthRequest,
) (hadooprpc.Marshaler, error) {
	b := hdfsconv.ExtendedBlockFromProto(req.Block)
	if s.cfg.Security != nil { // without Kerberos, Hadoop clients send no token
		err := s.dn.TokenChecker().AuthorizeVisibleLength(&c.Caller, req.Block.GetPoolId(), b.ID)
		if err != nil {
			return nil, err
		}
	}

	length, err := s.dn.VisibleLength(req.Block.GetPoolId(), b)
	if err != nil {
		return nil, err
	}
	return &hdfspb.GetReplicaVisibleLengthResponse{Length: new(uint64(length))}, nil
}

func (s *rpcServer) getVolumeReport(*hadooprpc.Call, *hdfspb.Empty) (hadooprpc.Marshaler, error) {
	resp := &hdfspb.GetVolumeReportResponse{}
	for _, volume := range s.dn.Volumes() {
		if volume.Err != nil {
			continue
		}

		resp.VolumeInfo = append(resp.VolumeInfo, &hdfspb.DatanodeVolumeInfo{
			Path:                     &volume.Dir,
			StorageType:              new(hdfspb.StorageType(volume.Type)),
			UsedSpace:                new(uint64(volume.Used)),
			FreeSpace:                new(uint64(volume.Free)),
			ReservedSpace:            new(uint64(volume.Reserved)),
			ReservedSpaceForReplicas: new(uint64(0)),
			NumBlocks:                new(uint64(volume.Replicas)),
		})
	}
	return resp, nil
}
