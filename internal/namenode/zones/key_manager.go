package zones

import (
	"context"
	"log/slog"
	"sync"
	"sync/atomic"
	"time"

	"golang.org/x/sync/singleflight"

	"redoubt/dfs"
	"redoubt/internal/fairqueue"
	"redoubt/internal/namenode/namespace"
	"redoubt/internal/namenode/namespace/op"
	"redoubt/internal/security/kms"
)

const (
	// edekBatchSize is the number of file keys fetched in one KMS request.
	edekBatchSize = 256
	// edekCacheTTL is how long cached EDEKs are used. After a zone key is rolled, new files may get
	// the old key version for at most this long.
	edekCacheTTL = time.Minute
)

// Options holds the dependencies of a KeyManager.
type Options struct {
	Server *kms.Client
	Lock   sync.Locker // the namespace's read lock
	Tree   *namespace.State
	Log    *slog.Logger
	// Propose writes an op to the edit log and applies it to the namespace.
	Propose func(ctx context.Context, o op.Op) (any, error)
	// NowMillis returns the timestamp for an edit, in milliseconds.
	NowMillis func() int64
	// Paused reports whether the namespace is read-only, as in safe mode.
	Paused func() bool
}

// KeyManager fetches and caches EDEKs for new files, and re-encrypts zones like HDFS's
// ReencryptionHandler. It is safe for concurrent use. Its methods may block on the KMS, so callers
// must not hold the namespace lock.
type KeyManager struct {
	Options
	wake     chan struct{} // signaled when a zone's re-encryption is requested
	running  atomic.Uint64 // ID of the zone being re-encrypted
	failures atomic.Int64
	fetching singleflight.Group // merges concurrent KMS requests for the same zone key

	mu    sync.Mutex
	cache map[string]cachedEDEKs // cached EDEKs, keyed by zone key name
}

// cachedEDEKs holds encrypted data keys not yet assigned to a file. Losing them is harmless.
type cachedEDEKs struct {
	keys      []kms.Wrapped
	fetchedAt time.Time
}

// NewKeyManager returns a KeyManager with an empty cache. It does not contact the KMS.
func NewKeyManager(o Options) *KeyManager {
	return &KeyManager{Options: o, wake: make(chan struct{}, 1), cache: map[string]cachedEDEKs{}}
}

// KMSFailureCount returns the number of failed KMS requests, or 0 if k is nil.
func (k *KeyManager) KMSFailureCount() int64 {
	if k == nil {
		return 0
	}
	return k.failures.Load()
}

// recordKMSFailure counts and logs a KMS error, and returns it as a generic error. Otherwise a
// client would mistake the NameNode's permission or connection problem for its own.
func (k *KeyManager) recordKMSFailure(err error, action, keyName string) error {
	k.failures.Add(1)
	k.Log.Warn("the key server can't "+action, "server", k.Server.String(), "key", keyName, "err", err)
	return &dfs.Error{Msg: err.Error()}
}

// NewZone returns a Zone for the named key, after checking that the KMS generates EDEKs for it.
func (k *KeyManager) NewZone(ctx context.Context, keyName string) (Zone, error) {
	if keyName == "" {
		return Zone{}, dfs.Errorf(dfs.Other, "Must specify a key name when creating an encryption zone")
	}

	fairqueue.StepAside(ctx)
	metadata, err := k.Server.Metadata(ctx, keyName)
	if err != nil {
		return Zone{}, k.recordKMSFailure(err, "describe a key", keyName)
	}
	suite := map[string]uint32{kms.AES: dfs.SuiteAES, "SM4/CTR/NoPadding": dfs.SuiteSM4}[metadata.Cipher]
	if suite == 0 {
		return Zone{}, dfs.Errorf(dfs.RuntimeIllegal, "Invalid cipher suite name: %s", metadata.Cipher)
	}

	k.invalidateEDEKCache(keyName) // cached EDEKs may belong to a deleted key of the same name
	_, err = k.NextFileEDEK(ctx, keyName)
	return Zone{Suite: suite, Protocol: dfs.CryptoProtocol, Key: keyName}, err
}

// NextFileEDEK returns a never-used encrypted key for a new file, encoded for protocol.FileKeyXAttr.
func (k *KeyManager) NextFileEDEK(ctx context.Context, keyName string) (string, error) {
	for {
		if edek, ok := k.popCachedEDEK(keyName); ok {
			return string(fileKey{edek.Key.Material, edek.IV, edek.Version}.marshal()), nil
		}

		fairqueue.StepAside(ctx)
		// Many callers share this KMS request, so it must outlive the first caller's context.
		refill := func() (any, error) { return nil, k.refillEDEKCache(context.WithoutCancel(ctx), keyName) }
		select {
		case result := <-k.fetching.DoChan(keyName, refill):
			if result.Err != nil {
				return "", result.Err
			}
		case <-ctx.Done():
			return "", &dfs.Error{Kind: dfs.Canceled, Err: ctx.Err()}
		}
	}
}

func (k *KeyManager) popCachedEDEK(keyName string) (edek kms.Wrapped, ok bool) {
	k.mu.Lock()
	defer k.mu.Unlock()

	cached := k.cache[keyName]
	if len(cached.keys) == 0 || time.Since(cached.fetchedAt) > edekCacheTTL {
		delete(k.cache, keyName)
		return edek, false
	}
	k.cache[keyName] = cachedEDEKs{cached.keys[1:], cached.fetchedAt}
	return cached.keys[0], true
}

func (k *KeyManager) refillEDEKCache(ctx context.Context, keyName string) error {
	keys, err := k.Server.GenerateEDEKs(ctx, keyName, edekBatchSize)
	if err != nil {
		return k.recordKMSFailure(err, "generate keys for files", keyName)
	}

	k.mu.Lock()
	defer k.mu.Unlock()
	k.cache[keyName] = cachedEDEKs{keys, time.Now()}
	return nil
}

func (k *KeyManager) invalidateEDEKCache(keyName string) {
	k.mu.Lock()
	defer k.mu.Unlock()
	delete(k.cache, keyName)
}

// LatestKeyVersion returns the name of the latest version of a key, and invalidates the cache so
// that new files use that version.
func (k *KeyManager) LatestKeyVersion(ctx context.Context, keyName string) (string, error) {
	// Get the key's version from a newly generated EDEK, because asking the KMS for it directly
	// would require permission to read the key.
	fairqueue.StepAside(ctx)
	keys, err := k.Server.GenerateEDEKs(ctx, keyName, 1)
	if err == nil {
		keys, err = k.Server.ReencryptEDEKs(ctx, keyName, keys)
	}
	if err != nil {
		return "", k.recordKMSFailure(err, "return the newest version of a key", keyName)
	}
	k.invalidateEDEKCache(keyName)
	return keys[0].Version, nil
}
