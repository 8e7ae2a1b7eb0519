package hdfsconv

import (
	"errors"
	"maps"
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
		maps.DeleteFunc(r.Blocks, func(i int, _ *dfs.LocatedBlocks) bool { return i >= before })
	}
	return err
}

// maxReservedEntries limits the memory that a server's count of remaining entries can reserve.
const maxReservedEntries = 1 << 16

// appendListing decodes a DirectoryListing.
func (r *ListingResponse) appendListing(b []byte) error {
	// Count the entries first, so that memory is reserved for all of them together.
	count := 0
	err := forEachField(b, func(num protowire.Number, value uint64, _ []byte) error {
		switch num {
		case 1:
			count++
		case 2:
			r.Remaining = int(uint32(value))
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
	status := &r.Entries[i]

	// Neighboring entries usually have the same owner and group, and can share those strings.
	if i > 0 {
		status.Owner, status.Group = r.Entries[i-1].Owner, r.Entries[i-1].Group
	}
	if decodeCommonStatus(status, b) {
		return nil
	}

	// Leave an unusual or malformed entry to the generated decoder.
	var p hdfspb.HdfsFileStatus
	if err := p.UnmarshalVT(b); err != nil {
		return err
	}
	*status = *FileStatusFromProto(&p)
	if p.Locations != nil {
		if r.Blocks == nil {
			r.Blocks = map[int]*dfs.LocatedBlocks{}
		}
		r.Blocks[i] = LocatedBlocksFromProto(p.Locations)
	}
	return nil
}

// decodeCommonStatus decodes an HdfsFileStatus, keeping the owner and group strings of status if
// they match. It returns false if the message is malformed or has a field that it does not handle.
func decodeCommonStatus(status *dfs.FileStatus, b []byte) bool {
	const required = 0b1_1111_1110 // fields 1 to 8
	seen := 0
	err := forEachField(b, func(num protowire.Number, value uint64, data []byte) error {
		seen |= 1 << num
		switch num {
		case 1:
			status.Type = dfs.FileType(value)
		case 2:
			status.Name = string(data)
		case 3:
			status.Length = int64(value)
		case 4:
			return forEachField(data, func(num protowire.Number, value uint64, _ []byte) error {
				if num == 1 {
					status.Mode = dfs.Mode(value) & dfs.ModeMask
				}
				return nil
			})
		case 5:
			status.Owner = reuseString(status.Owner, data)
		case 6:
			status.Group = reuseString(status.Group, data)
		case 7:
			status.ModTime = int64(value)
		case 8:
			status.AccessTime = int64(value)
		case 10:
			status.Replication = uint16(value)
		case 11:
			status.BlockSize = int64(value)
		case 13:
			status.ID = dfs.InodeID(value)
		case 14:
			status.Children = int(int32(value))
		case 16:
			status.StoragePolicy = uint8(value)
		case 18:
			status.Flags = uint32(value)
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

// forEachField calls fn with each field of a protobuf message: with value for a varint, and with
// data for a length-delimited field. It stops at the first error.
func forEachField(b []byte, fn func(num protowire.Number, value uint64, data []byte) error) error {
	for len(b) > 0 {
		num, typ, n := protowire.ConsumeTag(b)
		if n < 0 {
			return protowire.ParseError(n)
		}
		b = b[n:]

		var value uint64
		var data []byte
		switch typ {
		case protowire.VarintType:
			value, n = protowire.ConsumeVarint(b)
		case protowire.BytesType:
			data, n = protowire.ConsumeBytes(b)
		default:
			n = protowire.ConsumeFieldValue(num, typ, b)
		}
		if n < 0 {
			return protowire.ParseError(n)
		}

		if err := fn(num, value, data); err != nil {
			return err
		}
		b = b[n:]
	}
	return nil
}
