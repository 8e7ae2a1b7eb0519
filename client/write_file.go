package client

import (
	"cmp"
	"context"
	"errors"
	"slices"

	"redoubt/dfs"
	"redoubt/internal/protocol"
	"redoubt/internal/wire/datatransfer"
	"redoubt/internal/wire/hdfsconv"
	"redoubt/internal/wire/hdfspb"
)

// MaxSmallFile is the size in bytes of the largest file that WriteFileAtomic writes.
const MaxSmallFile = 128 << 10

// ErrNotAtomic indicates that WriteFileAtomic has changed nothing, and that Create must be used.
var ErrNotAtomic = errors.New("client: the file cannot be written atomically")

// WriteFile creates a file that contains data, and closes it. It uses WriteFileAtomic if it can,
// and otherwise Create, in which case an error may leave a partial file.
func (c *Client) WriteFile(ctx context.Context, path string, data []byte, opt CreateOptions) error {
	if err := c.WriteFileAtomic(ctx, path, data, opt); !errors.Is(err, ErrNotAtomic) {
		return err
	}

	w, err := c.Create(ctx, path, opt)
	if err != nil {
		return err
	}
	_, err = w.Write(data)
	return cmp.Or(err, w.Close())
}

// WriteFileAtomic atomically creates or replaces a small file that contains data. The file is as
// durable as after Writer.Close, but takes one sync of the edit log instead of three.
//
// It returns ErrNotAtomic with Hadoop's NameNode, for a file that is empty, too large, encrypted,
// erasure-coded or under a RAID-5 policy, for most requests that Create would reject, and after
// some failures.
func (c *Client) WriteFileAtomic(
	ctx context.Context, path string, data []byte, opt CreateOptions,
) error {
	done, err := c.tryWriteSmallFile(ctx, path, data, opt)
	if !done && err == nil {
		return ErrNotAtomic
	}
	return err
}

func (c *Client) tryWriteSmallFile(
	ctx context.Context, path string, data []byte, opt CreateOptions,
) (done bool, err error) {
	if len(data) == 0 || len(data) > c.cfg.Write.SmallBlockSize {
		return false, nil
	}
	defaults, err := c.ServerDefaults(ctx)
	if err != nil || !c.smallFiles.Load() {
		return false, err
	}

	create, err := c.newCreateRequest(path, opt, defaults)
	if err != nil {
		return false, nil // Create returns this error too
	}
	if opt.Overwrite {
		*create.CreateFlag |= protocol.CreateFlagOverwrite
	}
	req := &hdfspb.SmallFileRequest{
		Create:       create,
		Length:       new(uint64(len(data))),
		FavoredNodes: opt.Favored,
	}

	settings := &writeSettings{
		c:              c,
		ctx:            ctx,
		sum:            c.chooseChecksumFormat(defaults, opt.Checksum),
		minReplication: int(defaults.MinReplication),
	}
	var exclude failedNodes
	for range c.cfg.Write.Retries + 1 {
		req.ExcludeNodes = hdfsconv.DatanodeInfosToProto(exclude.nodes)
		var resp hdfspb.ReserveSmallFileResponse
		err := c.names.callClientProtocol(ctx, "reserveSmallFile", req, &resp)
		if dfs.Is(err, dfs.NoSuchMethod) { // Hadoop's NameNode has taken over again
			c.smallFiles.Store(false)
			return false, nil
		}
		if err != nil || len(resp.Block.GetLocs()) == 0 {
			return false, exclude.explainExclusions(err)
		}

		located := hdfsconv.LocatedBlockFromProto(resp.Block)
		block := &blockWriter{
			settings:    settings,
			nodes:       located.Locs,
			ref:         blockRefWithToken(&located),
			stage:       datatransfer.StageSetupCreate,
			excluded:    slices.Clone(exclude.nodes),
			reservation: &hdfspb.SmallFileRequest{Create: create, Length: req.Length},
		}
		bad, err := block.sendBlockInOneMessage(data)
		if err == nil {
			req.BlockId = new(uint64(located.ID))
			return c.callRPCReturningBool(ctx, "commitSmallFile", req)
		}

		// The NameNode deletes the replicas when the reservation expires. If no DataNode is known
		// to be at fault, an ordinary pipeline can find out which one is.
		if bad < 0 {
			break
		}
		exclude.addFailure(block.nodes, bad, err)
	}
	return false, nil
}

// fetchSpareForSmallFile asks the NameNode where it would put a small file, if not on b's DataNodes
// or the excluded ones. The reservation that this makes expires unused.
func (b *blockWriter) fetchSpareForSmallFile(
	ctx context.Context, excluded []*dfs.DataNodeInfo,
) (dfs.ReplicaLoc, error) {
	for _, loc := range b.nodes {
		excluded = append(excluded, loc.Node)
	}

	req := &hdfspb.SmallFileRequest{
		Create:       b.reservation.Create,
		Length:       b.reservation.Length,
		ExcludeNodes: hdfsconv.DatanodeInfosToProto(excluded),
	}
	var resp hdfspb.ReserveSmallFileResponse
	if err := b.settings.c.names.callClientProtocol(ctx, "reserveSmallFile", req, &resp); err != nil {
		return dfs.ReplicaLoc{}, err
	}
	if len(resp.Block.GetLocs()) == 0 {
		return dfs.ReplicaLoc{}, ErrNotAtomic
	}
	return hdfsconv.LocatedBlockFromProto(resp.Block).Locs[0], nil
}

// findIsolatedNodeOfSmallFile asks the NameNode to put a small file on the same locations again. It
// returns the index of one that the NameNode avoids or suspects, or -1. The reservation expires
// unused.
func (b *blockWriter) findIsolatedNodeOfSmallFile(ctx context.Context, locs []dfs.ReplicaLoc) int {
	req := &hdfspb.SmallFileRequest{Create: b.reservation.Create, Length: b.reservation.Length}
	for _, loc := range locs {
		req.FavoredNodes = append(req.FavoredNodes, loc.Node.TransferAddr())
	}

	var resp hdfspb.ReserveSmallFileResponse
	err := b.settings.c.names.callClientProtocol(ctx, "reserveSmallFile", req, &resp)
	if err != nil || len(resp.Block.GetLocs()) == 0 {
		return -1
	}

	offered := hdfsconv.LocatedBlockFromProto(resp.Block).Locs
	return slices.IndexFunc(locs, func(loc dfs.ReplicaLoc) bool {
		return !slices.ContainsFunc(offered, func(other dfs.ReplicaLoc) bool {
			return other.Node.UUID == loc.Node.UUID && !other.Suspect
		})
	})
}
