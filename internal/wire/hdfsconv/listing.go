package hdfsconv

import (
	"errors"
	"slices"

	"google.golang.org/protobuf/encoding/protowire"

	"redoubt/dfs"
	"redoubt/internal/wire/hdfspb"
)

// ListingResponse decodes a GetListingResponse directly into file statuses. The generated code
// allocates every field of every entry, which would take most of the time of a listing.
type ListingResponse struct {
	// Entries holds the entries of all responses that were decoded into this value.
	Entries []dfs.FileStatus
	// Blocks holds the block locations of the entries that have any, by index in Entries.
	Blocks map[int]*dfs.LocatedBlocks
	// Exists and Remaining describe the last response: whether the path exists, and how many
	// entries follow the page.
	Exists    bool
	Remaining int
}

// UnmarshalVT appends the entries of an encoded GetListingResponse. It does not retain b, and
// appends nothing if it returns an error.
func (r *ListingResponse) UnmarshalVT(b []byte) error {
	before := len(r.Entries)
	r.Exists, r.Remaining = false, 0
	err := forEachField(b, func(num protowire.Number, _ uint64, listing []byte) error {
		if num != 1 {
			return nil
		}
		r.Exists = true
		return r.appendListing(listing)
	})
	if err != nil {
		r.Entries = r.Entries[:before]
	}
	return err
}

// maxReservedEntries limits the memory that a server's count of remaining entries can reserve.
const maxReservedEntries = 1 << 16

// appendListing decodes a DirectoryListing.
func (r *ListingResponse) appendListing(b []byte) error {
	count := 0
	err := forEachField(b, func(num protowire.Number, v uint64, _ []byte) error {
		switch num {
		case 1:
			count++
		case 2:
			r.Remaining = int(uint32(v))
		}
		return nil
	})
	if err != nil {
		return err
	}
	if len(r.Entries) > 0 { // the caller is collecting all pages
		count += r.Remaining
	}
	r.Entries = slices.Grow(r.Entries, int(min(uint(count), maxReservedEntries)))
	return forEachField(b, func(num protowire.Number, _ uint64, entry []byte) error {
		if num != 1 {
			return nil
		}
		return r.appendEntry(entry)
	})
}

// appendEntry decodes an HdfsFileStatus.
func (r *ListingResponse) appendEntry(b []byte) error {
	i := len(r.Entries)
	r.Entries = append(r.Entries, dfs.FileStatus{Children: -1})
	st := &r.Entries[i]
	if i > 0 {
		st.Owner, st.Group = r.Entries[i-1].Owner, r.Entries[i-1].Group
	}
	if decodeCommonStatus(st, b) {
		return nil
	}
	var p hdfspb.HdfsFileStatus
	if err := p.UnmarshalVT(b); err != nil {
		return err
	}
	*st = *FileStatusFromProto(&p)
	if p.Locations != nil {
		if r.Blocks == nil {
			r.Blocks = map[int]*dfs.LocatedBlocks{}
		}
		r.Blocks[i] = LocatedBlocksFromProto(p.Locations)
	}
	return nil
}

// decodeCommonStatus decodes an HdfsFileStatus, keeping the owner and group strings of st if they
// match. It returns false if the message is malformed or has a field that it does not handle.
func decodeCommonStatus(st *dfs.FileStatus, b []byte) bool {
	const required = 0b1_1111_1110 // fields 1 to 8
	seen := 0
	err := forEachField(b, func(num protowire.Number, v uint64, data []byte) error {
		seen |= 1 << num
		switch num {
		case 1:
			st.Type = dfs.FileType(v)
		case 2:
			st.Name = string(data)
		case 3:
			st.Length = int64(v)
		case 4:
			return forEachField(data, func(num protowire.Number, v uint64, _ []byte) error {
				if num == 1 {
					st.Mode = dfs.Mode(v) & dfs.ModeMask
				}
				return nil
			})
		case 5:
			st.Owner = reuseString(st.Owner, data)
		case 6:
			st.Group = reuseString(st.Group, data)
		case 7:
			st.ModTime = int64(v)
		case 8:
			st.AccessTime = int64(v)
		case 10:
			st.Replication = uint16(v)
		case 11:
			st.BlockSize = int64(v)
		case 13:
			st.ID = dfs.InodeID(v)
		case 14:
			st.Children = int(int32(v))
		case 16:
			st.StoragePolicy = uint8(v)
		case 18:
			st.Flags = uint32(v)
		default:
			return errors.ErrUnsupported
		}
		return nil
	})
	return err == nil && seen&required == required
}

func reuseString(s string, b []byte) string {
	if s == string(b) {
		return s
	}
	return string(b)
}

// forEachField calls fn with each field of a protobuf message: with v for a varint, and with data
// for a length-delimited field. It stops at the first error.
func forEachField(b []byte, fn func(num protowire.Number, v uint64, data []byte) error) error {
	for len(b) > 0 {
		num, typ, n := protowire.ConsumeTag(b)
		if n < 0 {
			return protowire.ParseError(n)
		}
		b = b[n:]
		var v uint64
		var data []byte
		switch typ {
		case protowire.VarintType:
			v, n = protowire.ConsumeVarint(b)
		case protowire.BytesType:
			data, n = protowire.ConsumeBytes(b)
		default:
			n = protowire.ConsumeFieldValue(num, typ, b)
		}
		if n < 0 {
			return protowire.ParseError(n)
		}
		if err := fn(num, v, data); err != nil {
			return err
		}
		b = b[n:]
	}
	return nil
}
