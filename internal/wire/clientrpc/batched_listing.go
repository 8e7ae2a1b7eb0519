package clientrpc

import (
	"bytes"
	"crypto/sha256"

	"redoubt/dfs"
	"redoubt/internal/wire/hadooprpc"
	"redoubt/internal/wire/hdfsconv"
	"redoubt/internal/wire/hdfspb"
	"redoubt/internal/wire/hdfsrpc"
)

// Limits of one batched listing, equal to HDFS's defaults.
const (
	maxBatchedPaths = 100
	maxBatchedNames = dfs.MaxListing
)

// batchEntry is the result for one path of a batched listing: a page of entries or an error.
type batchEntry struct {
	index int // index of the path in the request
	page  *dfs.Listing
	err   error
}

// getBatchedListing lists several directories in one call. It returns about maxBatchedNames entries
// and a cursor from which to continue. A path that cannot be listed has its exception in the
// response.
//
//	paths    /a          /b               /c
//	call 1   all of it   up to name "k"
//	cursor               path 1, "k", checksum of the paths
//	call 2               after "k"        all of it
//
// The cursor holds all the state, so the NameNode keeps none between calls.
func (s *server) getBatchedListing(c *hadooprpc.Call, r *hdfspb.GetBatchedListingRequest) (hadooprpc.Marshaler, error) {
	if len(r.Paths) > maxBatchedPaths {
		return nil, dfs.Errorf(dfs.RuntimeIllegal, "Too many source paths (%d > %d)", len(r.Paths), maxBatchedPaths)
	}

	pathsChecksum := checksumListingPaths(r.Paths)
	pathIndex, startAfter, err := parseBatchedListingCursor(r, pathsChecksum)
	if err != nil {
		return nil, err
	}

	entries, next := s.listPathsUpToBatchLimit(c, r, pathIndex, startAfter)
	cursor := ""
	if next != nil {
		next.Checksum = pathsChecksum
		b, err := next.MarshalVT()
		if err != nil {
			return nil, err
		}
		cursor = string(b)
	}

	e := newEncoder(c.ResponseBuffer())
	e.writeString(3, cursor)
	e.writeBool(2, next != nil)
	for i := len(entries) - 1; i >= 0; i-- {
		e.writeBatchedListingEntry(1, &entries[i], listingOptions{located: r.GetNeedLocation()})
	}
	return e.toResponseMarshaler(c), nil
}

// listPathsUpToBatchLimit lists the requested directories until it has maxBatchedNames entries
// or block locations. next is the cursor for the next call, or nil at the end.
//
// The limit is checked only between directories, so the result can be almost twice as large.
func (s *server) listPathsUpToBatchLimit(
	c *hadooprpc.Call,
	r *hdfspb.GetBatchedListingRequest,
	pathIndex int,
	startAfter string,
) (entries []batchEntry, next *hdfspb.BatchedListingKey) {
	count := 0
	for i := pathIndex; i < len(r.Paths); i++ {
		if count >= maxBatchedNames {
			return entries, newBatchedListingCursor(i, "")
		}

		page, err := s.nn.Listing(&c.Caller, r.Paths[i], startAfter, r.GetNeedLocation())
		startAfter = "" // the cursor's name applies only to its own path
		if err == nil && page == nil {
			err = dfs.Errorf(dfs.NotFound, "Path %s does not exist", r.Paths[i])
		}
		entries = append(entries, batchEntry{i, page, err})
		if err != nil {
			continue
		}

		for k := range page.Entries {
			count += max(1, hdfsconv.CountLocations(page.Entries[k].Blocks))
		}
		if page.Remaining > 0 && len(page.Entries) > 0 {
			return entries, newBatchedListingCursor(i, page.Entries[len(page.Entries)-1].Name)
		}
	}
	return entries, nil
}

func (e *encoder) writeBatchedListingEntry(fieldNum uint64, entry *batchEntry, opts listingOptions) {
	at := e.beginNestedMessage()
	if entry.err != nil {
		class, message := hdfsrpc.ToException(entry.err)
		exception := e.beginNestedMessage()
		e.writeString(2, message)
		e.writeString(1, class)
		e.endNestedMessage(3, exception)
		e.writeUint(2, uint64(entry.index))
	} else {
		e.writeUint(2, uint64(entry.index))
		e.writeListingEntries(1, entry.page, opts)
	}
	e.endNestedMessage(fieldNum, at)
}

// checksumListingPaths hashes a batched listing's paths, to detect a cursor from another request.
func checksumListingPaths(paths []string) []byte {
	h := sha256.New()
	for _, p := range paths {
		h.Write([]byte(p))
		h.Write([]byte{0})
	}
	return h.Sum(nil)[:16]
}

// parseBatchedListingCursor returns the path index and entry name after which a listing continues.
func parseBatchedListingCursor(
	r *hdfspb.GetBatchedListingRequest, pathsChecksum []byte,
) (pathIndex int, startAfter string, err error) {
	if len(r.StartAfter) == 0 {
		return 0, "", nil
	}

	var key hdfspb.BatchedListingKey
	if err := key.UnmarshalVT(r.StartAfter); err != nil {
		return 0, "", hdfsrpc.NewException(hdfsrpc.ClassBadRequest, "undecodable cursor: "+err.Error())
	}
	if !bytes.Equal(key.Checksum, pathsChecksum) || int(key.GetPathIndex()) >= len(r.Paths) {
		return 0, "", dfs.Errorf(dfs.RuntimeIllegal, "the cursor belongs to a listing of other paths")
	}
	return int(key.GetPathIndex()), string(key.StartAfter), nil
}

func newBatchedListingCursor(pathIndex int, startAfter string) *hdfspb.BatchedListingKey {
	return &hdfspb.BatchedListingKey{PathIndex: new(uint32(pathIndex)), StartAfter: []byte(startAfter)}
}
