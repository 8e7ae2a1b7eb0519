package tokens

import (
	"encoding/base64"
	"strings"
	"sync"
	"time"

	"redoubt/dfs"
	"redoubt/internal/security/token"
)

const (
	// maxTokensPerOwner bounds the memory that one user can occupy, since no quota applies to tokens.
	maxTokensPerOwner = 100_000
	// recountInterval is the shortest time between two counts of an owner's tokens.
	recountInterval = time.Minute
)

// ownerLimits enforces the limit on each owner's tokens without counting them for every request.
type ownerLimits struct {
	maxTokens int

	mu         sync.Mutex
	allowances map[string]allowance
}

// allowance is the number of tokens that an owner may get before its tokens are counted again.
type allowance struct {
	remaining int
	counted   int64 // when they were last counted, in Unix ms
}

// reserveToken returns an error if the owner has too many tokens for another.
func (m *Manager) reserveToken(owner string, nowMillis int64) error {
	limits := &m.limits
	limits.mu.Lock()
	defer limits.mu.Unlock()

	allowed := limits.allowances[owner]
	if allowed.remaining <= 0 && nowMillis-allowed.counted >= recountInterval.Milliseconds() {
		allowed = allowance{remaining: limits.maxTokens - m.countTokensOfOwner(owner), counted: nowMillis}
	}
	allowed.remaining--
	limits.allowances[owner] = allowed

	if allowed.remaining < 0 {
		return dfs.Errorf(dfs.Other, "%s has reached the limit of %d delegation tokens. Cancel the "+
			"unused ones, or wait until they expire.", owner, limits.maxTokens)
	}
	return nil
}

// countTokensOfOwner counts an owner's tokens, including expired ones that are not yet removed.
func (m *Manager) countTokensOfOwner(owner string) (count int) {
	// An identifier begins with a version, the owner's length and the owner. Base64 encodes each
	// group of three bytes independently of the rest.
	head := (&token.Delegation{Owner: owner}).Encode()[:(2+len(owner))/3*3]
	m.node.ForEachSetting(issuedTokenSettingName(head), func(name, _ string) bool {
		// A name that cannot be decoded yields an identifier that does not parse.
		identifier, _ := base64.RawURLEncoding.DecodeString(strings.TrimPrefix(name, tokenPrefix))
		if id, err := token.ParseDelegationIdentifier(identifier); err == nil && id.Owner == owner {
			count++
		}
		return true
	})
	return count
}

// forgetAllowances frees the entries of owners that have gone. The others are counted again.
func (l *ownerLimits) forgetAllowances() {
	l.mu.Lock()
	defer l.mu.Unlock()
	clear(l.allowances)
}
