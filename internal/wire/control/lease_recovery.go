package control

import (
	"context"

	"redoubt/dfs"
	"redoubt/internal/protocol"
)

// PathRequest names the file of a call.
type PathRequest struct{ Path string }

// ForceLeaseRecoveryReply reports whether the file is closed yet.
type ForceLeaseRecoveryReply struct{ Closed bool }

// UnprovenBlocksReply lists the blocks whose length is unproven.
type UnprovenBlocksReply struct{ Blocks []protocol.UnprovenBlock }

// AcceptBlockLengthRequest names a block whose unproven length is to be final.
type AcceptBlockLengthRequest struct {
	Block dfs.BlockID
	// Restored is the length of the longer replica whose bytes the caller has saved, or 0.
	Restored int64
	// Discard abandons the bytes of all longer replicas, including those that have yet to return.
	Discard bool
}

// AcceptBlockLengthReply has the addresses of the DataNodes for which the length stays unproven.
type AcceptBlockLengthReply struct{ Awaited []string }

// LeaseRecovery has an operator's decisions about lease recoveries. They require the superuser and
// the active NameNode.
type LeaseRecovery interface {
	ForceLeaseRecovery(ctx context.Context, c *protocol.Caller, path string) (closed bool, err error)
	ListUnprovenBlocks(c *protocol.Caller, path string) ([]protocol.UnprovenBlock, error)
	AcceptBlockLength(
		ctx context.Context, c *protocol.Caller, req *AcceptBlockLengthRequest,
	) (awaited []string, err error)
}

// ForceLeaseRecovery recovers a file's lease without waiting for DataNodes that do not respond, and
// reports whether the file is closed yet.
func (c *AdminClient) ForceLeaseRecovery(ctx context.Context, path string) (bool, error) {
	reply, err := callRPC[ForceLeaseRecoveryReply](ctx, c.client, "forceLeaseRecovery", &PathRequest{path})
	if err != nil {
		return false, err
	}
	return reply.Closed, nil
}

// ListUnprovenBlocks returns the blocks of a file, or of the files below a directory, whose length
// lease recovery could not prove.
func (c *AdminClient) ListUnprovenBlocks(ctx context.Context, path string) ([]protocol.UnprovenBlock, error) {
	reply, err := callRPC[UnprovenBlocksReply](ctx, c.client, "listUnprovenBlocks", &PathRequest{path})
	if err != nil {
		return nil, err
	}
	return reply.Blocks, nil
}

// AcceptBlockLength accepts a block's unproven length, so that its longer replicas are deleted. If
// DataNodes may still have more bytes, it returns their addresses instead.
func (c *AdminClient) AcceptBlockLength(
	ctx context.Context, req *AcceptBlockLengthRequest,
) (awaited []string, err error) {
	reply, err := callRPC[AcceptBlockLengthReply](ctx, c.client, "acceptBlockLength", req)
	if err != nil {
		return nil, err
	}
	return reply.Awaited, nil
}
