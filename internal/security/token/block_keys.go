package token

import (
	"cmp"
	"crypto/rand"
	"encoding/binary"
	"math"
	"sync"
	"sync/atomic"
	"time"

	"redoubt/dfs"
)

// BlockConfig configures a NameNode's block tokens.
type BlockConfig struct {
	Enable   bool          // whether block tokens are on (dfs.block.access.token.enable)
	Lifetime time.Duration // token lifetime (dfs.block.access.token.lifetime)
	Interval time.Duration // key roll interval (dfs.block.access.key.update.interval)
	Protobuf bool          // encode as protobuf (dfs.block.access.token.protobuf.enable)
	Cipher   string        // dfs.encrypt.data.transfer.algorithm, sent with each DataKey
}

// WithDefaults returns a copy of c with all defaults filled in.
func (c BlockConfig) WithDefaults() BlockConfig {
	c.Lifetime = cmp.Or(c.Lifetime, 10*time.Hour)
	c.Interval = cmp.Or(c.Interval, 10*time.Hour)
	return c
}

// BlockKey is a key that signs block tokens. Add new fields only at the end of BlockKey and
// BlockKeys, because their wire encoding identifies fields by position.
type BlockKey struct {
	ID int32
	// Expiry is when the key expires, in Unix ms. The key outlives every token that it signs.
	Expiry int64
	Secret []byte
}

// BlockKeys is an immutable snapshot of one NameNode's keys (ExportedBlockKeys in HDFS).
type BlockKeys struct {
	IntervalMS, LifetimeMS int64
	Current                BlockKey
	// All lists every valid key: unexpired old keys, the current key, and the next key.
	All []BlockKey
}

// Sign returns a block token for b, signed with the current key. It sets the expiry and key ID.
func (k *BlockKeys) Sign(b Block, now time.Time, useProtobuf bool) *dfs.Token {
	b.Expiry = now.UnixMilli() + k.LifetimeMS
	b.KeyID = k.Current.ID
	identifier := b.Encode(useProtobuf)
	return &dfs.Token{Identifier: identifier, Password: Sign(k.Current.Secret, identifier), Kind: KindBlock}
}

// DataKey is a key for encrypted connections to the DataNodes of a block pool (DataEncryptionKey in
// HDFS). It authorizes no operation; each still needs a block token.
type DataKey struct {
	KeyID  int32
	Pool   string
	Nonce  []byte
	Secret []byte // the encryption key: the HMAC of Nonce under the block key
	Expiry int64  // expiry time in Unix ms
	Cipher string // "rc4" or "3des" if AES is not used; empty allows both
}

// nonceSize is the size in bytes of a data encryption key's nonce. Encryption keys and token
// passwords are both HMACs under a block key. The nonce is shorter than any token identifier, so
// that an encryption key can never equal a token's password.
const nonceSize = 8

// NewDataEncryptionKey returns a new key for encrypted connections.
func (k *BlockKeys) NewDataEncryptionKey(pool, cipher string, now time.Time) *DataKey {
	nonce := randomBytes(nonceSize)
	return &DataKey{
		KeyID:  k.Current.ID,
		Pool:   pool,
		Nonce:  nonce,
		Secret: Sign(k.Current.Secret, nonce),
		Expiry: now.UnixMilli() + k.LifetimeMS,
		Cipher: cipher,
	}
}

func randomBytes(n int) []byte {
	b := make([]byte, n)
	_, _ = rand.Read(b) // crypto/rand.Read never fails
	return b
}

// BlockTokenIssuer holds and rolls a NameNode's block keys, like BlockTokenSecretManager in HDFS.
// The keys are soft state: each start creates new ones, and DataNodes keep the old ones until they
// expire.
//
//	         distributed         signs        only verifies
//	a key    |---- interval ----|- interval -|- interval + lifetime -|
//
// DataNodes thus have a key long before its first token, and a DataNode or balancer that is one
// interval behind still signs valid tokens.
type BlockTokenIssuer struct {
	BlockConfig
	first, size int64 // this NameNode's range of key IDs
	latest      atomic.Pointer[keyGeneration]

	rollMu sync.Mutex
	serial int64 // offset of the newest key ID in this NameNode's ID range
}

type keyGeneration struct {
	BlockKeys
	rollAt time.Time // when the next key becomes current
}

// isRollDue reports whether either clock has reached rollAt. Keys expire by the wall clock, which
// can be set back, and the monotonic clock stops while the machine is suspended.
func (k *keyGeneration) isRollDue(now time.Time) bool {
	return !now.Before(k.rollAt) || !now.Round(0).Before(k.rollAt)
}

// NewBlockTokenIssuer returns a NameNode's issuer, or nil if block tokens are disabled. Each
// NameNode gets its own range of key IDs, selected by nameNodeIndex. IDs start at a random point in
// the range, to avoid reusing those from before a restart.
func NewBlockTokenIssuer(cfg BlockConfig, nameNodeIndex, nameNodeCount int, now time.Time) *BlockTokenIssuer {
	if !cfg.Enable {
		return nil
	}

	size := int64(math.MaxInt32 / nameNodeCount)
	issuer := &BlockTokenIssuer{
		BlockConfig: cfg.WithDefaults(),
		first:       1 + int64(nameNodeIndex)*size,
		size:        size,
		serial:      int64(binary.BigEndian.Uint32(randomBytes(4))),
	}

	issuer.rollMu.Lock()
	defer issuer.rollMu.Unlock()
	issuer.rollKeysLocked([]BlockKey{issuer.newKeyLocked()}, now)
	return issuer
}

func (is *BlockTokenIssuer) newKeyLocked() BlockKey {
	is.serial = (is.serial + 1) % is.size
	return BlockKey{ID: int32(is.first + is.serial), Secret: randomBytes(32)}
}

// Keys returns the block token keys, after rolling them if that is due. A nil issuer returns nil.
func (is *BlockTokenIssuer) Keys(now time.Time) *BlockKeys {
	if is == nil {
		return nil
	}
	if keys := is.latest.Load(); !keys.isRollDue(now) {
		return &keys.BlockKeys
	}

	// Check again under the lock, because another goroutine may have rolled the keys.
	is.rollMu.Lock()
	defer is.rollMu.Unlock()
	if keys := is.latest.Load(); keys.isRollDue(now) {
		is.rollKeysLocked(keys.All, now)
	}
	return &is.latest.Load().BlockKeys
}

// rollKeysLocked starts signing with the next key, which DataNodes already have, and generates a
// new next key.
func (is *BlockTokenIssuer) rollKeysLocked(old []BlockKey, now time.Time) {
	nowMS := now.UnixMilli()
	interval := is.Interval.Milliseconds()
	lifetime := is.Lifetime.Milliseconds()

	// The last of the old keys becomes current. The others stay until they expire.
	keys := &keyGeneration{
		BlockKeys: BlockKeys{IntervalMS: interval, LifetimeMS: lifetime, Current: old[len(old)-1]},
		rollAt:    now.Add(is.Interval),
	}
	for _, key := range old[:len(old)-1] {
		if key.Expiry >= nowMS {
			keys.All = append(keys.All, key)
		}
	}

	next := is.newKeyLocked()
	keys.Current.Expiry = nowMS + 2*interval + lifetime
	next.Expiry = nowMS + 3*interval + lifetime
	keys.All = append(keys.All, keys.Current, next)
	is.latest.Store(keys)
}
