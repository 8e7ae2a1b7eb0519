package control

import (
	"context"
	"sync"

	"redoubt/dfs"
	"redoubt/internal/backoff"
	"redoubt/internal/wire/hadooprpc"
)

// ArrayProtocol is the protocol for administering a DataNode's volumes, mainly its RAID-5 arrays.
const ArrayProtocol = "redoubt.ArrayAdmin"

// ArrayStatusRequest asks a DataNode for the state of its RAID-5 disk arrays.
type ArrayStatusRequest struct{}

// ArrayStatusReply holds the status of each RAID-5 disk array of a DataNode.
type ArrayStatusReply struct{ Arrays []dfs.ArrayStatus }

// ArrayReplaceRequest asks a DataNode to replace one disk of a RAID-5 array. Old and New are the
// directories of the old and the new disk.
type ArrayReplaceRequest struct{ Old, New string }

// ArrayReplaceReply names the RAID-5 disk array whose rebuild has started.
type ArrayReplaceReply struct{ ID string }

// ArrayVerifyRequest asks a DataNode to verify every stripe of its RAID-5 disk arrays.
type ArrayVerifyRequest struct{}

// ArrayVerifyReply holds the verification result of each RAID-5 disk array.
type ArrayVerifyReply struct{ Arrays []ArrayVerified }

// ArrayVerified is the result of verifying one RAID-5 disk array.
type ArrayVerified struct {
	ID             string
	Files          int
	Stripes        int64
	Bytes          int64
	Repaired       int64    // corrupt stripe units that were repaired
	CorruptStripes []string // one line per unrepairable stripe
}

// PurgeQuarantineRequest asks a DataNode to delete the quarantined files that are not needed.
type PurgeQuarantineRequest struct{}

// PurgeQuarantineReply holds the bytes that were deleted, and those that remain in quarantine.
type PurgeQuarantineReply struct{ Freed, Kept int64 }

// ArrayAdmin is the RPC service for administering a DataNode's RAID-5 disk arrays.
type ArrayAdmin interface {
	// ArrayStatus returns the status of each RAID-5 disk array of the DataNode.
	ArrayStatus(ctx context.Context, req *ArrayStatusRequest) (*ArrayStatusReply, error)
	// ArrayReplace starts rebuilding one disk of a RAID-5 array in a new directory. It rejects an
	// invalid request with dfs.IllegalArgument.
	ArrayReplace(ctx context.Context, req *ArrayReplaceRequest) (*ArrayReplaceReply, error)
	// ArrayVerify reads and verifies every stripe of the RAID-5 disk arrays, which is slow.
	ArrayVerify(ctx context.Context, req *ArrayVerifyRequest) (*ArrayVerifyReply, error)
	// PurgeQuarantine deletes the quarantined files that are not needed, on volumes of all kinds.
	PurgeQuarantine(ctx context.Context, req *PurgeQuarantineRequest) (*PurgeQuarantineReply, error)
}

// HandleArrayProtocol registers the RPCs for administering RAID-5 disk arrays on srv.
func HandleArrayProtocol(srv *hadooprpc.Server, admin ArrayAdmin) {
	srv.Handle(ArrayProtocol, ProtocolVersion, hadooprpc.Methods{
		"arrayStatus":     newMethod(hadooprpc.AnyUser, admin.ArrayStatus),
		"arrayReplace":    newMethod(hadooprpc.Superuser, admin.ArrayReplace),
		"arrayVerify":     newMethod(hadooprpc.Superuser, admin.ArrayVerify),
		"purgeQuarantine": newMethod(hadooprpc.Superuser, admin.PurgeQuarantine),
	})
}

// ArrayClient administers a DataNode's RAID-5 disk arrays. It reconnects after a failure.
type ArrayClient struct{ *client }

// NewArrayClient returns a client that connects on first use.
func NewArrayClient(cfg ClientConfig) *ArrayClient {
	return &ArrayClient{newClient(cfg, ArrayProtocol)}
}

// ArrayStatus returns the status of each RAID-5 disk array of the DataNode.
func (c *ArrayClient) ArrayStatus(ctx context.Context, req *ArrayStatusRequest) (*ArrayStatusReply, error) {
	return callRPC[ArrayStatusReply](ctx, c.client, "arrayStatus", req)
}

// ArrayReplace starts rebuilding one disk of a RAID-5 array in a new directory.
func (c *ArrayClient) ArrayReplace(ctx context.Context, req *ArrayReplaceRequest) (*ArrayReplaceReply, error) {
	return callSlowRPC[ArrayReplaceReply](ctx, c, "arrayReplace", req)
}

// ArrayVerify makes the DataNode verify every stripe of its RAID-5 disk arrays, which is slow.
func (c *ArrayClient) ArrayVerify(ctx context.Context, req *ArrayVerifyRequest) (*ArrayVerifyReply, error) {
	return callSlowRPC[ArrayVerifyReply](ctx, c, "arrayVerify", req)
}

// PurgeQuarantine makes the DataNode delete the quarantined files that are not needed.
func (c *ArrayClient) PurgeQuarantine(
	ctx context.Context, req *PurgeQuarantineRequest,
) (*PurgeQuarantineReply, error) {
	return callSlowRPC[PurgeQuarantineReply](ctx, c, "purgeQuarantine", req)
}

// callSlowRPC performs an RPC that takes as long as the disks need. Meanwhile it polls the status
// on the same connection, which therefore times out only if the DataNode stops responding.
func callSlowRPC[Reply any](ctx context.Context, c *ArrayClient, method string, req any) (*Reply, error) {
	var polls sync.WaitGroup
	defer polls.Wait()
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()

	polls.Go(func() {
		for backoff.Sleep(ctx, c.cfg.ResponseTimeout/4) == nil {
			_, _ = c.ArrayStatus(ctx, &ArrayStatusRequest{}) // any response is a sign of life
		}
	})

	return callRPC[Reply](ctx, c.client, method, req)
}
