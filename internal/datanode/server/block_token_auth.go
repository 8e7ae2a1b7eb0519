package server

import (
	"redoubt/dfs"
	"redoubt/internal/protocol"
	"redoubt/internal/security/token"
	"redoubt/internal/wire/hadooprpc"
	"redoubt/internal/wire/hdfspb"
	"redoubt/internal/wire/hdfsrpc"
)

// visibleLengthMethod is the only RPC that a caller authenticated by block token may use. Jobs
// without a Kerberos ticket need it to read files that are still open. Other RPCs are refused
// because a block token can name the superuser and could have been sniffed.
const visibleLengthMethod = "getReplicaVisibleLength"

func (s *rpcServer) lookupBlockTokenOwner(identifier []byte) (hadooprpc.TokenOwner, error) {
	user, password, err := s.dn.TokenChecker().Password(identifier)
	return hadooprpc.TokenOwner{User: user, Password: password, Kind: token.KindBlock}, err
}

func isTokenAuth(p *protocol.AuthInfo) bool { return p != nil && p.Method == protocol.AuthToken }

func kerberosRequiredError(operation string) error {
	return dfs.Errorf(dfs.Permission, "A block token allows only %s: %s needs Kerberos",
		visibleLengthMethod, operation)
}

// restrictBlockTokenProtocols wraps an authorizer so that callers authenticated by block token can
// use only ClientDatanodeProtocol.
func restrictBlockTokenProtocols(
	next func(*hadooprpc.Peer, string) error,
) func(*hadooprpc.Peer, string) error {
	return func(peer *hadooprpc.Peer, protocolName string) error {
		if isTokenAuth(peer.Proof) && protocolName != "" && protocolName != hdfspb.ClientDatanodeProtocol {
			return kerberosRequiredError(protocolName)
		}
		return next(peer, protocolName)
	}
}

// restrictBlockTokenMethods wraps methods so that block tokens can call only
// getReplicaVisibleLength.
func (s *rpcServer) restrictBlockTokenMethods(methods hadooprpc.Methods) hadooprpc.Methods {
	for name, method := range methods {
		if name == visibleLengthMethod || s.cfg.Security == nil {
			continue
		}

		serve := method.Serve
		method.Serve = func(c *hadooprpc.Call) {
			if !isTokenAuth(c.Caller.Auth) {
				serve(c)
				return
			}

			err := kerberosRequiredError(name)
			rejection := &token.RejectedError{Cause: token.CauseOtherMode, Err: err}
			s.dn.TokenChecker().RecordRejection(name, c.Caller.Addr, rejection)
			hdfsrpc.FailCall(c, err)
		}
		methods[name] = method
	}
	return methods
}
