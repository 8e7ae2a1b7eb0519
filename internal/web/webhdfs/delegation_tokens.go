package webhdfs

import (
	"cmp"
	"context"
	"sync"
	"time"

	"redoubt/dfs"
	"redoubt/internal/fairqueue"
	"redoubt/internal/protocol"
	"redoubt/internal/security/token"
	"redoubt/internal/web/signin"
)

// TokenService issues, renews and cancels delegation tokens, like tokens.Manager.
type TokenService interface {
	Issue(ctx context.Context, c *protocol.Caller, renewer string) (*dfs.Token, error)
	Renew(ctx context.Context, c *protocol.Caller, t *dfs.Token) (int64, error)
	Cancel(ctx context.Context, c *protocol.Caller, t *dfs.Token) error
}

// LocalTokenService is the TokenService of an in-process NameNode, which can also verify tokens.
type LocalTokenService interface {
	TokenService
	Verify(t *dfs.Token) (protocol.Caller, error)
}

const (
	// tokenReuseWindow is how long a user's requests share one delegation token. Each new token
	// costs an edit log record and stays in the NameNode for a day.
	tokenReuseWindow = time.Minute
	maxCachedTokens  = 4096
)

// TokenCache issues and caches the delegation tokens that a NameNode puts into its redirects, so
// that a DataNode can act as the requesting user. It is safe for concurrent use.
type TokenCache struct {
	LocalTokenService

	mu        sync.Mutex
	clearedAt time.Time // when the cached delegation tokens were last cleared
	shared    map[tokenOwner]*dfs.Token
}

type tokenOwner struct{ user, principal string }

// getOrIssueToken returns the delegation token that the caller authenticated with, or else a cached
// or newly issued one.
func (t *TokenCache) getOrIssueToken(ctx context.Context, caller *protocol.Caller) (*dfs.Token, error) {
	if caller.Auth.Token != nil {
		return caller.Auth.Token, nil
	}

	owner := tokenOwner{caller.User, caller.Auth.Principal}
	t.mu.Lock()
	if t.shared == nil || time.Since(t.clearedAt) > tokenReuseWindow || len(t.shared) >= maxCachedTokens {
		t.clearedAt = time.Now()
		t.shared = map[tokenOwner]*dfs.Token{}
	}
	cached := t.shared[owner]
	t.mu.Unlock()
	if cached != nil {
		if _, err := t.Verify(cached); err == nil { // the owner may have canceled the cached token
			return cached, nil
		}
	}

	fairqueue.StepAside(ctx) // issuing a token waits for the edit log
	issued, err := t.Issue(ctx, caller, "")
	if err != nil {
		return nil, err
	}

	t.mu.Lock()
	defer t.mu.Unlock()
	t.shared[owner] = issued
	return issued, nil
}

// tokenService returns the service that issues the caller's tokens, or nil if tokens are disabled.
func (re *request) tokenService() TokenService {
	switch {
	case re.caller.Auth == nil && re.h.Tokens == nil:
		return nil
	case re.caller.Auth != nil && re.client != nil:
		return remoteNamesystem{re.ctx, re.client}
	}
	return re.h.Tokens
}

// tokenKind returns the token kind for the request's scheme, WebHDFS or SWebHDFS.
func (re *request) tokenKind() string {
	if re.r.TLS != nil {
		return token.KindSWebHDFS
	}
	return token.KindWebHDFS
}

// encodeToken returns the URL string of t with its kind and service replaced.
func encodeToken(t dfs.Token, kind, service string) string {
	t.Kind = kind
	t.Service = service
	return token.EncodeURLString(&t)
}

// handleGetDelegationToken issues a token. Without security it responds with null, as HDFS does.
func (re *request) handleGetDelegationToken() error {
	if re.args.hasParam("delegation") {
		return illegalArgumentError("delegation parameter is not null.")
	}
	issuer := re.tokenService()
	if issuer == nil {
		return re.replyJSON("Token", nil)
	}

	fairqueue.StepAside(re.ctx) // issuing a token waits for the edit log
	issued, err := issuer.Issue(re.ctx, &re.caller, re.args.getStringOrDefault("renewer", re.caller.User))
	if issued == nil {
		return cmp.Or(err, re.tokensDisabledError())
	}

	kind := re.args.getStringOrDefault("kind", re.tokenKind())
	service := re.args.getStringOrDefault("service", cmp.Or(re.nameNodeAddr(), re.r.Host))
	return re.replyJSON("Token", map[string]string{"urlString": encodeToken(*issued, kind, service)})
}

func (re *request) tokensDisabledError() error {
	return dfs.Errorf(dfs.InvalidToken, "delegation tokens are not issued with simple authentication")
}

// parseTokenParam returns the token to renew or cancel.
func (re *request) parseTokenParam() (*dfs.Token, error) {
	if re.tokenService() == nil {
		return nil, re.tokensDisabledError()
	}
	return token.ParseURLString(re.args.getString("token"))
}

func (re *request) handleRenewDelegationToken() error {
	t, err := re.parseTokenParam()
	if err != nil {
		return err
	}
	expiry, err := re.tokenService().Renew(re.ctx, &re.caller, t)
	if err != nil {
		return err
	}
	return re.replyJSON("long", expiry)
}

func (re *request) handleCancelDelegationToken() error {
	t, err := re.parseTokenParam()
	if err != nil {
		return err
	}
	return re.replyOK(re.tokenService().Cancel(re.ctx, &re.caller, t))
}

// attachDelegationTokenIfNeeded obtains a delegation token for a caller who authenticated with
// Kerberos, so that the server's HDFS client can act as that caller. No token is needed if the
// client has its own Kerberos login and impersonates the caller instead.
func (re *request) attachDelegationTokenIfNeeded() error {
	switch auth := re.caller.Auth; {
	case auth == nil || auth.Token != nil || re.h.Clients.cfg.Security.Login != nil:
		return nil
	case re.h.Tokens == nil:
		return dfs.Errorf(dfs.Permission, "A DataNode needs the parameter delegation. "+
			"Send the request to the NameNode, whose redirect has a token.")
	}

	issued, err := re.h.Tokens.getOrIssueToken(re.ctx, &re.caller)
	re.caller.Auth = &protocol.AuthInfo{
		Method:    protocol.AuthToken,
		Principal: re.caller.Auth.Principal,
		Token:     issued,
	}
	return err
}

// verifyTokenAtNameNode verifies the caller's delegation token up front, because some operations
// never contact the NameNode, and clients expect a specific error for an invalid token.
func (re *request) verifyTokenAtNameNode() error {
	if re.caller.Auth == nil || re.caller.Auth.Token == nil || re.h.Tokens != nil {
		return nil
	}

	_, err := re.client.Stat(re.ctx, "/")
	if dfs.Is(err, dfs.InvalidToken) || dfs.Is(err, dfs.Authentication) {
		re.h.Refusals.Record("token", err.Error(), "from", re.r.RemoteAddr)
		return signin.InvalidTokenError(err)
	}
	return err
}

func (r remoteNamesystem) Issue(ctx context.Context, _ *protocol.Caller, renewer string) (*dfs.Token, error) {
	return r.c.DelegationToken(ctx, renewer)
}

func (r remoteNamesystem) Renew(ctx context.Context, _ *protocol.Caller, t *dfs.Token) (int64, error) {
	expiry, err := r.c.RenewDelegationToken(ctx, t)
	return expiry.UnixMilli(), err
}

func (r remoteNamesystem) Cancel(ctx context.Context, _ *protocol.Caller, t *dfs.Token) error {
	return r.c.CancelDelegationToken(ctx, t)
}
