package datanode

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"redoubt/dfs"
	"redoubt/internal/backoff"
	"redoubt/internal/security/token"
	"redoubt/internal/wire/control"
	"redoubt/internal/wire/datatransfer"
)

const (
	// copyModes are the access modes of the block token that a DataNode signs to copy a replica.
	// They mark the token as a DataNode's, since no client gets both WRITE and COPY.
	copyModes = token.ModeWrite | token.ModeCopy

	authorizeCallTimeout   = 5 * time.Second
	authorizeRetryInterval = 100 * time.Millisecond
)

// authorizeWrite asks the NameNode whether this pipeline may write its block, and stores the
// maximum replica length that the NameNode allows.
func (p *pipeline) authorizeWrite() (err error) {
	req := p.req
	block := req.Block
	block.GenStamp = max(req.NewStamp, req.Block.GenStamp)

	switch {
	case p.isCopy:
		p.maxLength, err = p.dn.authorizeWrite(block, control.WriteCopy)
	case req.SmallBlock:
		// A small block is sent in a single request, which has no pipeline stage or new generation
		// stamp.
		p.maxLength, err = p.dn.authorizeWrite(req.Block, control.WriteCreate, p.dn.ID())
	case req.Stage == datatransfer.StageSetupCreate:
		p.maxLength, err = p.dn.authorizeWrite(block, control.WriteCreate, p.dn.ID())
	default:
		p.maxLength, err = p.dn.authorizeWrite(block, control.WriteReopen)
	}
	return err
}

// checkAuthorizedLength returns an error if length exceeds the limit that the NameNode authorized.
func (p *pipeline) checkAuthorizedLength(length int64) error {
	if p.maxLength > 0 && length > p.maxLength {
		return dfs.Errorf(dfs.IllegalArgument, "%v can't have %d bytes: its file's block size is %d",
			p.req.Block.Block, length, p.maxLength)
	}
	return nil
}

// authorizeWrite asks the active NameNode whether the holder of block b's token may write it now,
// and returns the replica's maximum length, or 0 for no limit. newNodes are the DataNodes that
// would get a new replica. Without block tokens every write is allowed.
//
// During a failover it retries, but gives up before the writer would time out.
func (dn *DataNode) authorizeWrite(
	b datatransfer.BlockRef, kind control.WriteKind, newNodes ...dfs.DataNodeID,
) (int64, error) {
	if dn.portSecurity == nil {
		return 0, nil
	}

	id, err := token.ParseBlockIdentifier(b.Token.Identifier)
	if err != nil {
		return 0, err
	}
	if id.Modes&copyModes == copyModes { // another DataNode has signed the token
		return 0, nil
	}

	req := &control.AuthorizeWriteRequest{
		PoolID: b.PoolID,
		Block:  b.Block,
		User:   id.User,
		Kind:   kind,
		Nodes:  newNodes,
	}
	ctx, cancel := context.WithTimeout(dn.ctx, dn.cfg.Timeouts.Read/4*3)
	defer cancel()

	for {
		maxLength, err := dn.askNameNodesToAuthorizeWrite(ctx, req)
		if err == nil || dfs.Is(err, dfs.Permission) {
			return maxLength, err
		}
		if backoff.Sleep(ctx, authorizeRetryInterval) != nil {
			return 0, fmt.Errorf("datanode: no active NameNode has authorized the write of %v: %w",
				b.Block, err)
		}
	}
}

// askNameNodesToAuthorizeWrite asks one NameNode after another until one allows or denies the
// write. It starts with the NameNode that became active most recently.
func (dn *DataNode) askNameNodesToAuthorizeWrite(
	ctx context.Context, req *control.AuthorizeWriteRequest,
) (int64, error) {
	var errs []error
	for _, s := range dn.sessionsByNewestEpoch() {
		callCtx, cancel := context.WithTimeout(ctx, authorizeCallTimeout)
		reply, err := s.nn.AuthorizeWrite(callCtx, req)
		cancel()

		switch {
		case err == nil:
			return reply.MaxLength, nil
		case dfs.Is(err, dfs.Permission):
			return 0, err
		}
		errs = append(errs, err)
	}
	return 0, errors.Join(errs...)
}

// sessionsByNewestEpoch returns the connections to the NameNodes, starting with the NameNode that
// became active most recently.
func (dn *DataNode) sessionsByNewestEpoch() []*session {
	sessions := slices.Clone(dn.sessions)
	slices.SortStableFunc(sessions, func(a, b *session) int {
		return cmp.Compare(b.epochIfNameNodeActive(), a.epochIfNameNodeActive())
	})
	return sessions
}
