// Package client is a Go client for HDFS. It works with both Redoubt and Hadoop servers.
//
// If a replica fails, a read continues at the same offset on the next replica; if one is slow, the
// client can hedge the read on a second. If a DataNode in a write pipeline fails, the client
// replaces it and continues. If a NameNode fails, the client retries the call on another one with
// the same call ID, so that no change is applied twice.
//
// Striped (erasure-coded) files are read and written like any others, with all internal blocks in
// parallel, and lost data is reconstructed. A striped file cannot be flushed, and appending to one
// starts a new block group.
//
// A Client is safe for concurrent use. A File or Writer is not, unless a method says otherwise.
// Errors that come from a server or the protocol are *dfs.Error values, and errors.Is matches them
// with fs.ErrNotExist, fs.ErrExist, fs.ErrPermission and fs.ErrInvalid.
package client

import (
	"cmp"
	"crypto/rand"
	"encoding/hex"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"redoubt/dfs"
	"redoubt/internal/protocol"
	"redoubt/internal/security/kms"
	"redoubt/internal/security/token"
)

// Client is an HDFS client, like DFSClient. It connects lazily and is safe for concurrent use.
type Client struct {
	cfg       Config
	holder    string // client name under which leases are held
	names     *nameService
	peers     peerCache
	leases    leaseRenewer
	blockKeys blockKeyCache
	// dataKey is the key for encrypted DataNode connections. It is fetched on first use, and
	// fetched again after a DataNode rejects it.
	dataKey atomic.Pointer[token.DataKey]
	// smallFiles is set if the server defaults announce the methods that WriteFileAtomic calls.
	smallFiles atomic.Bool

	localReplicas  replicaCache
	socketFailures sync.Map // socketUse to the time.Time of its last failure

	mu              sync.Mutex
	defaults        *dfs.ServerDefaults
	defaultsFetched time.Time   // when the server defaults were last fetched
	keys            *kms.Client // KMS client; nil until a file needs a key
}

// Open validates cfg and returns a client. It does not connect yet.
func Open(cfg Config) (*Client, error) {
	cfg.NameNodes = slices.Clone(cfg.NameNodes)
	for i, addr := range cfg.NameNodes {
		cfg.NameNodes[i] = trimURIScheme(addr)
	}
	if err := cfg.Validate(); err != nil {
		return nil, err
	}
	cfg = cfg.WithDefaults()

	var id [8]byte
	_, _ = rand.Read(id[:]) // crypto/rand.Read never fails
	holder := cmp.Or(cfg.HolderPrefix, protocol.OwnHolderPrefix) + hex.EncodeToString(id[:])

	c := &Client{cfg: cfg, holder: holder}
	c.names = newNameService(&c.cfg)
	c.peers.cfg = &c.cfg
	c.peers.idle.Limit = maxIdleConns
	c.localReplicas.cfg = &c.cfg.ShortCircuit
	c.leases.names = c.names
	c.leases.holder = c.holder
	return c, nil
}

// Close closes all connections and waits for the client's goroutines to exit. Open Files fail from
// then on. The file of an open Writer stays open on the NameNode until its lease expires.
func (c *Client) Close() error {
	c.leases.close()
	c.peers.idle.Close()
	c.localReplicas.close()
	c.closeKMSClient()
	return c.names.close()
}

// Admin has the methods that administer a cluster, like HDFS's HdfsAdmin and DFSAdmin. Most require
// superuser privilege. It is safe for concurrent use.
type Admin struct{ c *Client }

// Admin returns the administrative methods. They use the client's connections and credentials.
func (c *Client) Admin() Admin { return Admin{c} }

// LeaseHolder returns the client name under which the client holds leases.
func (c *Client) LeaseHolder() string { return c.holder }
