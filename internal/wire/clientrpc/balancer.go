package clientrpc

import (
	"time"

	"redoubt/dfs"
	"redoubt/internal/protocol"
	"redoubt/internal/wire/hadooprpc"
	"redoubt/internal/wire/hdfsconv"
	"redoubt/internal/wire/hdfspb"
)

// getBlocks returns the blocks that a balancer may move off a DataNode.
func (s *server) getBlocks(c *hadooprpc.Call, r *hdfspb.GetBlocksRequest) (hadooprpc.Marshaler, error) {
	req := &dfs.GetBlocksRequest{
		Node:     hdfsconv.DatanodeIDFromProto(r.GetDatanode()),
		Size:     int64(r.GetSize()),
		MinSize:  int64(r.GetMinBlockSize()),
		Interval: int64(r.GetTimeInterval()),
	}
	if r.StorageType != nil {
		req.Type = dfs.StorageType(r.GetStorageType())
	}

	held, err := s.nn.DatanodeBlocks(c.Context(), &c.Caller, req)
	if err != nil {
		return nil, err
	}

	list := make([]*hdfspb.BlockWithLocations, len(held))
	for i := range held {
		block := &held[i]
		list[i] = &hdfspb.BlockWithLocations{
			Block:         hdfsconv.BlockToProto(block.Block),
			DatanodeUuids: block.Nodes,
			StorageUuids:  block.Storages,
		}
		if block.Indices != nil {
			list[i].Indices = block.Indices
			list[i].DataBlockNum = new(uint32(block.Data))
			list[i].CellSize = new(uint32(block.CellSize))
		}
		for _, t := range block.Types {
			list[i].StorageTypes = append(list[i].StorageTypes, hdfspb.StorageType(t))
		}
	}

	return &hdfspb.GetBlocksResponse{Blocks: &hdfspb.BlocksWithLocations{Blocks: list}}, nil
}

// getBlockKeys returns the keys with which a balancer signs its own block tokens.
func (s *server) getBlockKeys(c *hadooprpc.Call, _ *hdfspb.Empty) (hadooprpc.Marshaler, error) {
	// Block keys would stay usable after a delegation token expires.
	if p := c.Caller.Auth; p != nil && p.Method == protocol.AuthToken {
		return nil, dfs.Errorf(dfs.Permission, "getBlockKeys needs a Kerberos ticket, and not a delegation token")
	}

	s.movers.markCallerAsMover(c)
	return &hdfspb.GetBlockKeysResponse{Keys: hdfsconv.BlockKeysToProto(s.opt.BlockTokens.Keys(time.Now()))}, nil
}

// getDataEncryptionKey returns a key for a client's connections to DataNodes. The response is empty
// if data transfer is not encrypted.
func (s *server) getDataEncryptionKey(*hadooprpc.Call, *hdfspb.Empty) (hadooprpc.Marshaler, error) {
	issuer, now := s.opt.BlockTokens, time.Now()
	if issuer == nil || !s.nn.ServerDefaults().EncryptTransfer {
		return &hdfspb.GetDataEncryptionKeyResponse{}, nil
	}

	key := issuer.Keys(now).NewDataEncryptionKey(s.nn.ClusterInfo().PoolID, issuer.Cipher, now)
	msg := &hdfspb.DataEncryptionKey{
		KeyId:         new(uint32(key.KeyID)),
		BlockPoolId:   &key.Pool,
		Nonce:         key.Nonce,
		EncryptionKey: key.Secret,
		ExpiryDate:    new(uint64(key.Expiry)),
	}
	if key.Cipher != "" {
		msg.EncryptionAlgorithm = &key.Cipher
	}
	return &hdfspb.GetDataEncryptionKeyResponse{DataEncryptionKey: msg}, nil
}
