package keyserver

import (
	"cmp"
	"crypto/hmac"
	"fmt"
	"maps"
	"net/http"
	"strings"
	"sync"
	"time"

	"redoubt/dfs"
	"redoubt/internal/keyserver/keystore"
	"redoubt/internal/security/kms"
	"redoubt/internal/security/token"
)

// The delegation token lifetimes are Hadoop's defaults.
const (
	renewInterval = 24 * time.Hour
	maxLifetime   = 7 * 24 * time.Hour
	maxTokens     = 10_000 // maximum number of live tokens per user
)

// tokenManager tracks the delegation tokens that a key server has issued. As with Hadoop's KMS, a
// restart invalidates all of them.
type tokenManager struct {
	key []byte // secret key that signs the delegation tokens

	mu       sync.Mutex
	sequence int32
	expiries map[string]map[int32]time.Time // token expiry times by owner and sequence number
}

func newTokenManager() *tokenManager {
	return &tokenManager{key: keystore.RandomBytes(32), expiries: map[string]map[int32]time.Time{}}
}

func invalidTokenError(format string, args ...any) error {
	return &javaException{
		status: http.StatusForbidden,
		class:  "org.apache.hadoop.security.token.SecretManager$InvalidToken",
		text:   fmt.Sprintf(format, args...),
	}
}

func (t *tokenManager) issueToken(owner, realUser, renewer string) (*dfs.Token, error) {
	t.mu.Lock()
	defer t.mu.Unlock()

	// Only the owner's live tokens count toward the limit.
	now := time.Now().Round(0) // tokens expire by the wall clock, which also runs during a suspend
	if t.expiries[owner] == nil {
		t.expiries[owner] = map[int32]time.Time{}
	}
	maps.DeleteFunc(t.expiries[owner], func(_ int32, end time.Time) bool { return now.After(end) })
	if len(t.expiries[owner]) >= maxTokens {
		return nil, fmt.Errorf("%s already has %d tokens: cancel some", owner, maxTokens)
	}

	t.sequence++
	t.expiries[owner][t.sequence] = now.Add(renewInterval)

	delegation := token.Delegation{
		Owner:    owner,
		RealUser: realUser,
		Renewer:  renewer,
		Issued:   now.UnixMilli(),
		MaxDate:  now.Add(maxLifetime).UnixMilli(),
		Sequence: t.sequence,
	}
	identifier := delegation.Encode()
	return &dfs.Token{Identifier: identifier, Password: token.Sign(t.key, identifier), Kind: kms.TokenKind}, nil
}

// verifyToken checks a URL-encoded delegation token. If the token is valid, the optional update
// function can set a new expiry time; the zero time cancels the token.
func (t *tokenManager) verifyToken(
	encoded string, update func(delegation *token.Delegation, expiry *time.Time) error,
) (*token.Delegation, error) {
	presented, err := token.ParseURLString(encoded)
	if err != nil || !hmac.Equal(presented.Password, token.Sign(t.key, presented.Identifier)) {
		return nil, invalidTokenError("This key server did not issue the token, or has been restarted since")
	}
	delegation, err := token.ParseDelegationIdentifier(presented.Identifier)
	if err != nil {
		return nil, err
	}

	t.mu.Lock()
	defer t.mu.Unlock()
	expiry, known := t.expiries[delegation.Owner][delegation.Sequence]
	if !known || time.Now().After(expiry) {
		return nil, invalidTokenError("token (%s owner=%s, sequenceNumber=%d) is expired or canceled",
			kms.TokenKind, delegation.Owner, delegation.Sequence)
	}

	if update != nil {
		err = update(delegation, &expiry)
		t.expiries[delegation.Owner][delegation.Sequence] = expiry
	}
	return delegation, err
}

// tokenFromRequest returns the request's delegation token, or "" if it has none.
func tokenFromRequest(r *http.Request) string {
	return cmp.Or(r.Header.Get(kms.TokenHeader), r.URL.Query().Get("delegation"))
}

// authenticateByToken sets the caller to the token's owner, and ignores the doAs parameter.
func (r *request) authenticateByToken(encodedToken string) error {
	delegation, err := r.s.tokens.verifyToken(encodedToken, nil)
	if err != nil {
		return err
	}

	r.user = delegation.Owner
	r.realUser = delegation.RealUser
	r.byToken = true
	return nil
}

// handleDelegationTokenOp issues, renews and cancels tokens. A caller authenticated by token may
// only cancel, because it could otherwise extend its access indefinitely.
func handleDelegationTokenOp(req *request) (any, error) {
	query := req.URL.Query()
	op := req.Method + " " + strings.ToUpper(query.Get("op"))
	if req.byToken && op != "PUT CANCELDELEGATIONTOKEN" {
		return nil, authorizationError("A delegation token can be issued or renewed only with Kerberos")
	}

	switch op {
	case "GET GETDELEGATIONTOKEN":
		renewer := req.user
		if query.Has("renewer") {
			renewer = query.Get("renewer")
		}
		var err error
		if renewer != "" { // a token with an empty renewer cannot be renewed
			renewer, err = req.s.cfg.ShortName(renewer)
		}
		if err != nil || len(renewer) > maxNameLen {
			return nil, illegalArgumentError("The renewer is not a valid user name")
		}

		issued, err := req.s.tokens.issueToken(req.user, req.realUser, renewer)
		if err != nil {
			return nil, err
		}
		issued.Service = query.Get("service")
		return map[string]any{"Token": map[string]string{"urlString": token.EncodeURLString(issued)}}, nil

	case "PUT RENEWDELEGATIONTOKEN":
		var until int64
		renew := func(delegation *token.Delegation, expiry *time.Time) error {
			if delegation.Renewer != req.user {
				return authorizationError("%s tries to renew a token with non-matching renewer %s",
					req.user, delegation.Renewer)
			}
			until = min(time.Now().Add(renewInterval).UnixMilli(), delegation.MaxDate)
			*expiry = time.UnixMilli(until)
			return nil
		}
		_, err := req.s.tokens.verifyToken(query.Get("token"), renew)
		return map[string]int64{"long": until}, err

	case "PUT CANCELDELEGATIONTOKEN":
		cancel := func(delegation *token.Delegation, expiry *time.Time) error {
			if delegation.Owner != req.user && delegation.Renewer != req.user {
				return authorizationError("%s is not authorized to cancel the token", req.user)
			}
			*expiry = time.Time{}
			return nil
		}
		_, err := req.s.tokens.verifyToken(query.Get("token"), cancel)
		return struct{}{}, err
	}
	return nil, illegalArgumentError("op must be GETDELEGATIONTOKEN with GET, " +
		"or RENEWDELEGATIONTOKEN or CANCELDELEGATIONTOKEN with PUT")
}
