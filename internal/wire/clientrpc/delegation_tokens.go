package clientrpc

import (
	"context"

	"redoubt/dfs"
	"redoubt/internal/protocol"
	"redoubt/internal/wire/hadooprpc"
	"redoubt/internal/wire/hdfsconv"
	"redoubt/internal/wire/hdfspb"
	"redoubt/internal/wire/hdfsrpc"
)

// Delegation issues delegation tokens.
type Delegation interface {
	// Issue returns a delegation token for c with the given renewer, or nil if tokens are disabled.
	Issue(ctx context.Context, c *protocol.Caller, renewer string) (*dfs.Token, error)
	// Renew extends a token and returns its new expiry time in Unix milliseconds.
	Renew(ctx context.Context, c *protocol.Caller, t *dfs.Token) (int64, error)
	Cancel(ctx context.Context, c *protocol.Caller, t *dfs.Token) error
}

var errNoToken = dfs.Errorf(dfs.InvalidToken, "delegation tokens are not issued with simple authentication")

func (s *server) delegationTokenMethods() hadooprpc.Methods {
	if s.opt.Delegation == nil {
		return hadooprpc.Methods{
			"getDelegationToken":    emptyMessageMethod,
			"renewDelegationToken":  hdfsrpc.AlwaysFailingMethod(errNoToken),
			"cancelDelegationToken": hdfsrpc.AlwaysFailingMethod(errNoToken),
		}
	}
	return hadooprpc.Methods{
		"getDelegationToken":    hdfsrpc.WorkerMethod(hadooprpc.CheckedByHandler, s.issueToken),
		"renewDelegationToken":  hdfsrpc.WorkerMethod(hadooprpc.CheckedByHandler, s.renewToken),
		"cancelDelegationToken": hdfsrpc.WorkerMethod(hadooprpc.CheckedByHandler, s.cancelToken),
	}
}

func (s *server) issueToken(c *hadooprpc.Call, r *hdfspb.PathRequest) (hadooprpc.Marshaler, error) {
	token, err := s.opt.Delegation.Issue(c.Context(), &c.Caller, r.GetSrc())
	if token == nil {
		return hdfsrpc.Empty, err
	}
	return &hdfspb.GetDelegationTokenResponse{Token: hdfsconv.TokenToProto(token)}, err
}

// tokenFromRequest returns the request's token, which may be empty.
func tokenFromRequest(r *hdfspb.DelegationTokenRequest) *dfs.Token {
	return &dfs.Token{Identifier: r.Token.GetIdentifier(), Password: r.Token.GetPassword()}
}

func (s *server) renewToken(c *hadooprpc.Call, r *hdfspb.DelegationTokenRequest) (hadooprpc.Marshaler, error) {
	expiry, err := s.opt.Delegation.Renew(c.Context(), &c.Caller, tokenFromRequest(r))
	return &hdfspb.Uint64Response{Value: new(uint64(expiry))}, err
}

func (s *server) cancelToken(c *hadooprpc.Call, r *hdfspb.DelegationTokenRequest) (hadooprpc.Marshaler, error) {
	return hdfsrpc.Empty, s.opt.Delegation.Cancel(c.Context(), &c.Caller, tokenFromRequest(r))
}
