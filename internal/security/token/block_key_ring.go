package token

import (
	"crypto/hmac"
	"fmt"
	"maps"
	"slices"
	"sync"
	"time"

	"redoubt/dfs"
)

// BlockKeyRing holds the block keys that a DataNode has received from all its NameNodes. The zero
// value is empty and rejects every token.
type BlockKeyRing struct {
	mu   sync.RWMutex
	keys map[int32]BlockKey
}

// Add stores a NameNode's keys and removes the expired ones.
func (r *BlockKeyRing) Add(keys *BlockKeys, now time.Time) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.keys == nil {
		r.keys = map[int32]BlockKey{}
	}

	for _, key := range keys.All {
		r.keys[key.ID] = key
	}
	maps.DeleteFunc(r.keys, func(_ int32, key BlockKey) bool { return key.Expiry < now.UnixMilli() })
}

// lookupSecret returns a key's secret, or nil if the key is unknown or expired.
func (r *BlockKeyRing) lookupSecret(keyID int32, now time.Time) []byte {
	r.mu.RLock()
	defer r.mu.RUnlock()
	if key := r.keys[keyID]; key.Expiry >= now.UnixMilli() && len(key.Secret) > 0 {
		return key.Secret
	}
	return nil
}

// Cause is a short label for the reason why a block token was rejected.
type Cause string

// The reasons for rejecting a block token.
const (
	CauseMissing      Cause = "missing"
	CauseMalformed    Cause = "malformed"
	CauseExpired      Cause = "expired"
	CauseUnknownKey   Cause = "unknown_key"
	CauseForged       Cause = "forged"
	CauseOtherBlock   Cause = "other_block"
	CauseOtherMode    Cause = "other_mode"
	CauseOtherStorage Cause = "other_storage"
)

// RejectedError reports a rejected block token. It wraps a dfs.InvalidToken with Hadoop's text.
type RejectedError struct {
	Cause Cause
	Err   error
}

// Error returns Hadoop's message.
func (r *RejectedError) Error() string { return r.Err.Error() }

// Unwrap returns the dfs.InvalidToken.
func (r *RejectedError) Unwrap() error { return r.Err }

func rejectedErrorf(cause Cause, format string, args ...any) error {
	return &RejectedError{cause, dfs.Errorf(dfs.InvalidToken, format, args...)}
}

// SASLPassword returns a block token's parsed identifier and its password for the SASL handshake.
// It returns a *RejectedError if the token is invalid or expired.
func (r *BlockKeyRing) SASLPassword(identifier []byte, now time.Time) (*Block, []byte, error) {
	if len(identifier) == 0 {
		return nil, nil, rejectedErrorf(CauseMissing,
			"No block token was sent, and this DataNode has dfs.block.access.token.enable=true")
	}
	block, err := ParseBlockIdentifier(identifier)
	if err != nil {
		return nil, nil, rejectedErrorf(CauseMalformed, "Unable to de-serialize block token identifier")
	}

	if block.Expiry < now.UnixMilli() {
		return nil, nil, rejectedErrorf(CauseExpired,
			"Block token with %v is expired. The DataNode's time is %d.", block, now.UnixMilli())
	}

	secret := r.lookupSecret(block.KeyID, now)
	if secret == nil {
		return nil, nil, rejectedErrorf(CauseUnknownKey,
			"Can't re-compute password for %v, since the required block key (keyID=%d) doesn't exist.",
			block, block.KeyID)
	}
	return block, Sign(secret, identifier), nil
}

// DataKeySecret recomputes the secret of a client's data encryption key from its block key ID and
// nonce. Errors are of type *RejectedError.
func (r *BlockKeyRing) DataKeySecret(keyID int32, nonce []byte, now time.Time) ([]byte, error) {
	if len(nonce) != nonceSize {
		return nil, rejectedErrorf(CauseMalformed, "The nonce of the encryption key has %d bytes instead of %d",
			len(nonce), nonceSize)
	}

	secret := r.lookupSecret(keyID, now)
	if secret == nil {
		return nil, rejectedErrorf(CauseUnknownKey, "Can't re-compute encryption key for nonce, "+
			"since the required block key (keyID=%d) doesn't exist.", keyID)
	}
	return Sign(secret, nonce), nil
}

// Access describes an operation on a block, to be checked against a block token.
type Access struct {
	Pool    string
	ID      dfs.BlockID
	Modes   Modes           // access modes, all of which the token must grant
	Type    dfs.StorageType // target storage type; 0 if unspecified
	Storage string          // target storage ID; empty if unspecified
}

// CheckAccess returns a *RejectedError unless the block token t, which may be nil, permits want.
func (r *BlockKeyRing) CheckAccess(t *dfs.Token, want Access, now time.Time) error {
	if t == nil {
		t = new(dfs.Token)
	}
	block, password, err := r.SASLPassword(t.Identifier, now)
	if err != nil {
		return err
	}

	wrong := func(cause Cause, what string) error {
		return rejectedErrorf(cause, "Block token with %v doesn't %s", block, what)
	}
	switch {
	case !hmac.Equal(password, t.Password):
		return wrong(CauseForged, "have the correct token password")
	case block.Pool != want.Pool || block.ID != want.ID:
		return wrong(CauseOtherBlock, fmt.Sprintf("apply to block %.100s:blk_%d", want.Pool, int64(want.ID)))
	case block.Modes&want.Modes != want.Modes:
		return wrong(CauseOtherMode, fmt.Sprintf("have %v permission", want.Modes))
	case !isAllowedOrUnspecified(block.Types, want.Type):
		return wrong(CauseOtherStorage, fmt.Sprintf("apply to the storage type %v", want.Type))
	case !isAllowedOrUnspecified(block.Storages, want.Storage):
		return wrong(CauseOtherStorage, fmt.Sprintf("apply to the storage %.100s", want.Storage))
	}
	return nil
}

func isAllowedOrUnspecified[T comparable](list []T, want T) bool {
	var unspecified T
	return len(list) == 0 || want == unspecified || slices.Contains(list, want)
}
