package clientrpc

import (
	"redoubt/dfs"
	"redoubt/internal/protocol"
)

// listingOptions controls how the entries of a listing are encoded.
type listingOptions struct {
	forMover bool // whether to hide Redoubt's own storage policies, for Hadoop's mover
	located  bool // whether each file gets a block locations field, even an empty one
}

var noBlocks dfs.LocatedBlocks

// writeListing writes a DirectoryListing field.
func (e *encoder) writeListing(fieldNum uint64, listing protocol.ListingView, opts listingOptions) {
	at := e.beginNestedMessage()
	e.writeUint(2, uint64(listing.RemainingEntries()))
	e.writeListingEntries(1, listing, opts)
	e.endNestedMessage(fieldNum, at)
}

// writeListingEntries writes a listing's entries as a repeated HdfsFileStatus field.
func (e *encoder) writeListingEntries(fieldNum uint64, listing protocol.ListingView, opts listingOptions) {
	if opts.located {
		e.nodeCache = new([64]encodedNode)
	}

	var entry dfs.ListEntry
	var cache statusFieldCache
	for i := listing.Len() - 1; i >= 0; i-- {
		listing.Entry(&entry, i)
		if opts.forMover {
			hideStoragePolicyFromMover(&entry.FileStatus)
		}
		if opts.located && entry.Blocks == nil {
			entry.Blocks = &noBlocks
		}
		e.writeFileStatus(fieldNum, &entry.FileStatus, entry.Blocks, &cache)
	}
}
