package client

import (
	"context"
	"sync"
	"time"

	"redoubt/dfs"
	"redoubt/internal/security/token"
	"redoubt/internal/wire/datatransfer"
	"redoubt/internal/wire/hdfsconv"
	"redoubt/internal/wire/hdfspb"
)

// blockRefWithToken returns the fields that identify b in a request to a DataNode: block pool ID,
// block and block token.
func blockRefWithToken(b *dfs.LocatedBlock) datatransfer.BlockRef {
	return datatransfer.BlockRef{PoolID: b.PoolID, Block: b.Block, Token: b.Token}
}

// blockKeyCache caches the NameNode's block keys, with which the balancer signs block tokens.
type blockKeyCache struct {
	mu     sync.Mutex
	keys   *token.BlockKeys // nil if block tokens are disabled or this user may not get the keys
	expiry time.Time        // when to refetch the keys
}

// signBlockMoveToken returns a block token that authorizes moving a replica between DataNodes, or
// nil if block tokens are disabled.
func (c *Client) signBlockMoveToken(ctx context.Context, move *Move) (*dfs.Token, error) {
	c.blockKeys.mu.Lock()
	keys, expiry := c.blockKeys.keys, c.blockKeys.expiry
	c.blockKeys.mu.Unlock()

	now := time.Now()
	if !now.Before(expiry) {
		var err error
		if keys, err = c.fetchBlockKeys(ctx); err != nil {
			return nil, err
		}
		lifetime := time.Hour
		if keys != nil {
			lifetime = time.Duration(keys.IntervalMS) * time.Millisecond / 4
		}
		c.blockKeys.set(keys, now.Add(lifetime))
	}

	if keys == nil {
		return nil, nil
	}
	return keys.Sign(token.Block{
		User:  c.cfg.User,
		Pool:  move.PoolID,
		ID:    move.Block.ID,
		Modes: token.ModeCopy | token.ModeReplace,
	}, now, false), nil
}

func (k *blockKeyCache) set(keys *token.BlockKeys, expiry time.Time) {
	k.mu.Lock()
	defer k.mu.Unlock()
	k.keys, k.expiry = keys, expiry
}

// fetchBlockKeys fetches the keys that sign block tokens.
//
// It opens a temporary Client for the RPC. Redoubt's NameNode treats any client that requests these
// keys as Hadoop's Mover, and then hides the RAID5 storage policies from it.
func (c *Client) fetchBlockKeys(ctx context.Context) (*token.BlockKeys, error) {
	temporary, err := Open(c.cfg)
	if err != nil {
		return nil, err
	}
	defer temporary.Close()

	var resp hdfspb.GetBlockKeysResponse
	err = temporary.names.callWithFailover(ctx, hdfspb.NamenodeProtocol, "getBlockKeys", emptyRequest, &resp)
	if dfs.Is(err, dfs.Permission) {
		return nil, nil // proceed without a token; the DataNode rejects the move if it needs one
	}
	return hdfsconv.BlockKeysFromProto(resp.Keys), err
}
