package clientrpc

import (
	"bytes"
	"context"
	"math"
	"sync"

	"redoubt/dfs"
	"redoubt/internal/protocol"
	"redoubt/internal/wire/hadooprpc"
	"redoubt/internal/wire/hdfsconv"
	"redoubt/internal/wire/hdfspb"
	"redoubt/internal/wire/hdfsrpc"
)

func (s *server) namespaceReadMethods() hadooprpc.Methods {
	return hadooprpc.Methods{
		"getFileInfo": {
			Permission: hadooprpc.CheckedByHandler,
			Serve:      func(c *hadooprpc.Call) { s.getFileInfo(c, true) },
		},
		"getFileLinkInfo": {
			Permission: hadooprpc.CheckedByHandler,
			Serve:      func(c *hadooprpc.Call) { s.getFileInfo(c, false) },
		},
		"getLocatedFileInfo":    hdfsrpc.InlineMethod(hadooprpc.CheckedByHandler, s.getLocatedFileInfo),
		"getBlockLocations":     {Permission: hadooprpc.CheckedByHandler, Serve: s.getBlockLocations},
		"getListing":            {Permission: hadooprpc.CheckedByHandler, Serve: s.getListing},
		"getBatchedListing":     hdfsrpc.WorkerMethod(hadooprpc.CheckedByHandler, s.getBatchedListing),
		"isFileClosed":          hdfsrpc.InlineMethod(hadooprpc.CheckedByHandler, s.isFileClosed),
		"getContentSummary":     hdfsrpc.WorkerMethod(hadooprpc.CheckedByHandler, s.getContentSummary),
		"getQuotaUsage":         hdfsrpc.WorkerMethod(hadooprpc.CheckedByHandler, s.getQuotaUsage),
		"getPreferredBlockSize": hdfsrpc.InlineMethod(hadooprpc.CheckedByHandler, s.getPreferredBlockSize),
		"getLinkTarget":         hdfsrpc.InlineMethod(hadooprpc.CheckedByHandler, s.getLinkTarget),
		"checkAccess":           hdfsrpc.InlineMethod(hadooprpc.CheckedByHandler, s.checkAccess),
		"getStoragePolicy":      hdfsrpc.InlineMethod(hadooprpc.CheckedByHandler, s.getStoragePolicy),
		"getStoragePolicies":    hdfsrpc.InlineMethod(hadooprpc.AnyUser, s.getStoragePolicies),
	}
}

// getFileInfo responds with a path's status. It is called very often, so it decodes and encodes
// directly to avoid the allocations of hdfsrpc.InlineMethod.
//
// As in HDFS, a missing path yields an empty response, which clients turn into null.
func (s *server) getFileInfo(c *hadooprpc.Call, followLink bool) {
	var r pathRequest
	if err := r.UnmarshalVT(c.Body); err != nil {
		hdfsrpc.FailBadRequest(c, err)
		return
	}

	status, err := s.nn.FileInfo(&c.Caller, r.src, followLink)
	switch {
	case err != nil:
		hdfsrpc.FailCall(c, err)
	case status == nil:
		c.ReplyBytes(nil)
	default:
		e := newEncoder(c.ResponseBuffer())
		e.writeFileStatus(1, status, nil, new(statusFieldCache))
		e.sendResponse(c)
	}
}

func (s *server) getLocatedFileInfo(
	c *hadooprpc.Call, r *hdfspb.GetLocatedFileInfoRequest,
) (hadooprpc.Marshaler, error) {
	entry, err := s.nn.LocatedFileInfo(&c.Caller, r.GetSrc(), r.GetNeedBlockToken())
	if err != nil || entry == nil {
		return hdfsrpc.Empty, err
	}

	blocks := entry.Blocks
	if blocks == nil {
		blocks = new(dfs.LocatedBlocks)
	}
	e := newEncoder(c.ResponseBuffer())
	e.writeFileStatus(1, &entry.FileStatus, blocks, new(statusFieldCache))
	return e.toResponseMarshaler(c), nil
}

func (s *server) getBlockLocations(c *hadooprpc.Call) {
	var r locationsRequest
	if err := r.UnmarshalVT(c.Body); err != nil {
		hdfsrpc.FailBadRequest(c, err)
		return
	}

	offset, length := int64(r.offset), int64(r.length)
	switch {
	case offset < 0:
		hdfsrpc.FailCall(c, illegalArgumentf("Negative offset is not supported. File: %s", r.src))
		return
	case length < 0:
		hdfsrpc.FailCall(c, illegalArgumentf("Negative length is not supported. File: %s", r.src))
		return
	case length > math.MaxInt64-offset:
		// Avoid overflow: clients pass MaxInt64 for "to the end of the file".
		length = math.MaxInt64 - offset
	}

	blocks, err := s.nn.BlockLocations(&c.Caller, r.src, offset, length)
	if err != nil {
		hdfsrpc.FailCall(c, err)
		return
	}
	if blocks == nil {
		c.ReplyBytes(nil)
		return
	}

	e := newEncoder(c.ResponseBuffer())
	e.writeLocatedBlocks(1, blocks)
	e.sendResponse(c)
}

// getListing lists a directory, normally on the goroutine that reads the connection. If another
// call is already waiting there, it uses a worker goroutine so as not to delay that call.
// listingSlots limits the number of such workers.
func (s *server) getListing(c *hadooprpc.Call) {
	var r listingRequest
	if err := r.UnmarshalVT(c.Body); err != nil {
		hdfsrpc.FailBadRequest(c, err)
		return
	}

	if c.HasNextCallArrived() {
		if release := s.tryAcquireListingSlot(c.Context()); release != nil {
			// Copy the request, so that it escapes to the heap only if a worker goroutine is used.
			req := r
			c.Go(func() {
				defer release()
				s.sendListingPage(c, &req)
			})
			return
		}
	}
	s.sendListingPage(c, &r)
}

// tryAcquireListingSlot returns a function that frees the slot, or nil if there is none. The end of
// ctx frees it too, because Call.Go drops the calls of a closed connection.
func (s *server) tryAcquireListingSlot(ctx context.Context) (release func()) {
	select {
	case s.listingSlots <- struct{}{}:
	default:
		return nil
	}

	stop := context.AfterFunc(ctx, func() { <-s.listingSlots })
	return func() {
		if stop() {
			<-s.listingSlots
		}
	}
}

// listingBuffers holds the buffers in which listings are encoded. A page with block locations takes
// about half a megabyte, which is more than a Call retains.
var listingBuffers = sync.Pool{New: func() any { return new([]byte) }}

// sendListingPage sends one page of a listing. The entries are encoded directly from the namespace.
func (s *server) sendListingPage(c *hadooprpc.Call, r *listingRequest) {
	buf := listingBuffers.Get().(*[]byte)
	e := newEncoder(*buf)
	opts := listingOptions{forMover: s.movers.isMover(c), located: r.located}

	var cached []byte
	err := s.nn.VisitListing(&c.Caller, r.src, r.startAfter, r.located, func(page protocol.ListingView) {
		// The cache holds one encoding of the page, so it serves only the default options.
		cache, cacheable := page.(protocol.ResponseCache)
		cacheable = cacheable && opts == (listingOptions{})
		if cacheable {
			cached, cacheable = cache.CachedResponse()
		}
		if cached != nil {
			return
		}

		e.writeListing(1, page, opts)
		if cacheable {
			cache.CacheResponse(bytes.Clone(e.bytes()))
		}
	})

	switch {
	case err != nil:
		hdfsrpc.FailCall(c, err)
	case cached != nil:
		c.ReplyBytes(cached)
	default:
		c.ReplyBytes(e.bytes())
	}

	*buf = e.buf
	listingBuffers.Put(buf)
}

func (s *server) isFileClosed(c *hadooprpc.Call, r *pathRequest) (hadooprpc.Marshaler, error) {
	ok, err := s.nn.IsFileClosed(&c.Caller, r.src)
	return hdfsrpc.BoolResponse(ok), err
}

func (s *server) getContentSummary(c *hadooprpc.Call, r *hdfspb.PathRequest) (hadooprpc.Marshaler, error) {
	summary, err := s.nn.ContentSummary(c.Context(), &c.Caller, r.GetSrc())
	if err != nil {
		return nil, err
	}
	return &hdfspb.GetContentSummaryResponse{Summary: &hdfspb.ContentSummary{
		Length:                 new(uint64(summary.Length)),
		FileCount:              new(uint64(summary.Files)),
		DirectoryCount:         new(uint64(summary.Directories)),
		Quota:                  new(uint64(summary.NSQuota)),
		SpaceConsumed:          new(uint64(summary.Space)),
		SpaceQuota:             new(uint64(summary.DSQuota)),
		SnapshotLength:         new(uint64(summary.Snapshot.Length)),
		SnapshotFileCount:      new(uint64(summary.Snapshot.Files)),
		SnapshotDirectoryCount: new(uint64(summary.Snapshot.Directories)),
		SnapshotSpaceConsumed:  new(uint64(summary.Snapshot.Space)),
		ErasureCodingPolicy:    new(summary.ECPolicyLabel()),
		TypeQuotaInfos:         storageTypeQuotasToProto(&summary.TypeQuota, &summary.TypeSpace),
	}}, nil
}

// storageTypeQuotasToProto converts quotas and usage by storage type, or returns nil if none.
func storageTypeQuotasToProto(quota, used *dfs.TypeSpace) *hdfspb.StorageTypeQuotaInfos {
	var list []*hdfspb.StorageTypeQuotaInfo
	anySet := false
	for i, storageType := range dfs.QuotaTypes {
		anySet = anySet || quota[i] >= 0 || used[i] != 0
		list = append(list, &hdfspb.StorageTypeQuotaInfo{
			Type:     new(hdfspb.StorageType(storageType)),
			Quota:    new(uint64(quota[i])),
			Consumed: new(uint64(used[i])),
		})
	}

	if !anySet {
		return nil
	}
	return &hdfspb.StorageTypeQuotaInfos{TypeQuotaInfo: list}
}

func (s *server) getQuotaUsage(c *hadooprpc.Call, r *hdfspb.PathRequest) (hadooprpc.Marshaler, error) {
	summary, err := s.nn.ContentSummary(c.Context(), &c.Caller, r.GetSrc())
	if err != nil {
		return nil, err
	}
	return &hdfspb.GetQuotaUsageResponse{Usage: &hdfspb.QuotaUsage{
		FileAndDirectoryCount: new(uint64(summary.Files + summary.Directories)),
		Quota:                 new(uint64(summary.NSQuota)),
		SpaceConsumed:         new(uint64(summary.Space)),
		SpaceQuota:            new(uint64(summary.DSQuota)),
		TypeQuotaInfos:        storageTypeQuotasToProto(&summary.TypeQuota, &summary.TypeUsed),
	}}, nil
}

func (s *server) getPreferredBlockSize(c *hadooprpc.Call, r *hdfspb.PathRequest) (hadooprpc.Marshaler, error) {
	size, err := s.nn.PreferredBlockSize(&c.Caller, r.GetSrc())
	return &hdfspb.Uint64Response{Value: new(uint64(size))}, err
}

func (s *server) getLinkTarget(c *hadooprpc.Call, r *hdfspb.PathRequest) (hadooprpc.Marshaler, error) {
	target, err := s.nn.LinkTarget(&c.Caller, r.GetSrc())
	return &hdfspb.GetLinkTargetResponse{TargetPath: &target}, err
}

func (s *server) checkAccess(c *hadooprpc.Call, r *hdfspb.CheckAccessRequest) (hadooprpc.Marshaler, error) {
	if r.GetMode() > 7 {
		return nil, illegalArgumentf("access mode %d is not a set of rwx bits", r.GetMode())
	}
	return hdfsrpc.Empty, s.nn.CheckAccess(&c.Caller, r.GetPath(), dfs.Access(r.GetMode()))
}

func (s *server) getStoragePolicy(c *hadooprpc.Call, r *hdfspb.PathRequest) (hadooprpc.Marshaler, error) {
	p, err := s.nn.StoragePolicy(&c.Caller, r.GetSrc())
	return &hdfspb.GetStoragePolicyResponse{StoragePolicy: hdfsconv.StoragePolicyToProto(&p)}, err
}

func (s *server) getStoragePolicies(c *hadooprpc.Call, _ *hdfspb.Empty) (hadooprpc.Marshaler, error) {
	resp := new(hdfspb.GetStoragePoliciesResponse)
	mover := s.movers.isMover(c)
	for i := range dfs.Policies {
		if mover && dfs.Policies[i].ID >= moverPolicyIDLimit {
			continue
		}
		resp.Policies = append(resp.Policies, hdfsconv.StoragePolicyToProto(&dfs.Policies[i]))
	}
	return resp, nil
}
