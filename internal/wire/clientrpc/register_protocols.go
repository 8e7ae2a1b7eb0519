package clientrpc

import (
	"cmp"
	"maps"
	"runtime"

	"redoubt/internal/protocol"
	"redoubt/internal/wire/hadooprpc"
	"redoubt/internal/wire/hdfspb"
	"redoubt/internal/wire/hdfsrpc"
)

// Register makes srv serve ClientProtocol and the NameNode's smaller protocols: NamenodeProtocol,
// HAServiceProtocol, GetUserMappingsProtocol and the refresh protocols.
//
// In an HA cluster a standby rejects only ClientProtocol calls. The other protocols concern the
// NameNode that receives them.
func Register(srv *hadooprpc.Server, nn NameNode, opt Options) {
	s := registerClientProtocol(srv, nn, opt)
	for name, methods := range s.adminProtocols() {
		srv.Handle(name, hdfsrpc.Version, methods)
	}
}

// RegisterUserProtocols is like Register, but serves only ClientProtocol and
// GetUserMappingsProtocol.
func RegisterUserProtocols(srv *hadooprpc.Server, nn NameNode, opt Options) {
	s := registerClientProtocol(srv, nn, opt)
	srv.Handle(hdfspb.GetUserMappingsProtocol, hdfsrpc.Version, s.adminProtocols()[hdfspb.GetUserMappingsProtocol])
}

func registerClientProtocol(srv *hadooprpc.Server, nn NameNode, opt Options) *server {
	opt.SoftwareVersion = cmp.Or(opt.SoftwareVersion, protocol.SoftwareVersion)
	s := &server{nn: nn, opt: opt, listingSlots: make(chan struct{}, 2*runtime.GOMAXPROCS(0))}

	methods := s.clientMethods()
	maps.Copy(methods, s.smallFileMethods())
	if opt.Startup != nil {
		delayDuringStartup(opt.Startup, methods)
	}
	if opt.Group != nil {
		methods = withObserverReads(opt.Group, methods, requireActiveNameNode(opt.Group, methods))
	}

	srv.Handle(hdfspb.ClientProtocol, hdfsrpc.Version, methods)
	return s
}

// clientMethods returns the handlers of ClientProtocol.
func (s *server) clientMethods() hadooprpc.Methods {
	all := hadooprpc.Methods{}
	for _, group := range []hadooprpc.Methods{
		s.namespaceReadMethods(),
		s.namespaceWriteMethods(),
		s.fileWriteMethods(),
		s.clusterAdminMethods(),
		s.aclAndXAttrMethods(),
		s.snapshotMethods(),
		s.unsupportedFeatureMethods(),
		s.inotifyMethods(),
		s.delegationTokenMethods(),
		s.encryptionZoneMethods(),
		s.erasureCodingMethods(),
	} {
		maps.Copy(all, group)
	}
	return all
}
