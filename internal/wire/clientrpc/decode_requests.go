package clientrpc

import (
	"errors"

	"google.golang.org/protobuf/encoding/protowire"

	"redoubt/dfs"
	"redoubt/internal/protocol"
)

// The most frequent requests have hand-written decoders, because generated code allocates for every
// field of a proto2 message. FuzzDecode checks them against the generated code.

var (
	errMalformed     = errors.New("malformed message")
	errMissingFields = errors.New("message missing required fields")
)

// fieldTarget is the destination of one protobuf field. Exactly one of its pointers is set.
type fieldTarget struct {
	num    protowire.Number
	text   *string
	data   *[]byte // destination of a bytes field; aliases the request buffer
	number *uint64
	flag   *bool
}

func stringField(num protowire.Number, to *string) fieldTarget {
	return fieldTarget{num: num, text: to}
}

func bytesField(num protowire.Number, to *[]byte) fieldTarget { return fieldTarget{num: num, data: to} }

func varintField(num protowire.Number, to *uint64) fieldTarget {
	return fieldTarget{num: num, number: to}
}

func boolField(num protowire.Number, to *bool) fieldTarget { return fieldTarget{num: num, flag: to} }

// decodeFields decodes a protobuf message into targets, skipping other fields. The first
// numRequired targets must be present. A wrong wire type is an error. If a field occurs twice, the
// last value wins.
func decodeFields(b []byte, numRequired int, targets ...fieldTarget) error {
	seen := 0 // bit i is set once targets[i] has a value
	for len(b) > 0 {
		num, typ, n := protowire.ConsumeTag(b)
		if n < 0 {
			return errMalformed
		}
		b = b[n:]

		var varint uint64
		var bytes []byte
		switch typ {
		case protowire.VarintType:
			varint, n = protowire.ConsumeVarint(b)
		case protowire.BytesType:
			bytes, n = protowire.ConsumeBytes(b)
		default:
			n = protowire.ConsumeFieldValue(num, typ, b)
		}
		if n < 0 {
			return errMalformed
		}
		b = b[n:]

		for i := range targets {
			if target := &targets[i]; target.num == num {
				if !target.storeValue(typ, varint, bytes) {
					return errMalformed
				}
				seen |= 1 << i
				break
			}
		}
	}

	if want := 1<<numRequired - 1; seen&want != want {
		return errMissingFields
	}
	return nil
}

// storeValue stores a field's value, and reports whether its wire type suits the target.
func (t *fieldTarget) storeValue(typ protowire.Type, varint uint64, bytes []byte) bool {
	switch {
	case t.text != nil:
		if typ == protowire.BytesType {
			*t.text = string(bytes)
			return true
		}
	case t.data != nil:
		if typ == protowire.BytesType {
			*t.data = bytes
			return true
		}
	case typ != protowire.VarintType:
	case t.number != nil:
		*t.number = varint
		return true
	default:
		*t.flag = varint != 0
		return true
	}
	return false
}

// decodeMode decodes an FsPermission, dropping the file type bits that some clients send.
func decodeMode(b []byte) (dfs.Mode, error) {
	var m uint64
	err := decodeFields(b, 1, varintField(1, &m))
	return dfs.Mode(m) & dfs.ModeMask, err
}

// decodeMaskedAndUnmaskedModes decodes the two modes in a request that creates an inode: the mode
// after the umask was applied and, if the client sent it, the mode before.
func decodeMaskedAndUnmaskedModes(
	masked, unmasked []byte,
) (maskedMode, unmaskedMode dfs.Mode, hasUnmasked bool, err error) {
	maskedMode, err = decodeMode(masked)
	if err != nil || unmasked == nil {
		return maskedMode, 0, false, err
	}
	unmaskedMode, err = decodeMode(unmasked)
	return maskedMode, unmaskedMode, true, err
}

// pathRequest is the hand-decoded form of hdfspb.PathRequest.
type pathRequest struct{ src string }

// UnmarshalVT decodes the request.
func (r *pathRequest) UnmarshalVT(b []byte) error { return decodeFields(b, 1, stringField(1, &r.src)) }

// locationsRequest is the hand-decoded form of hdfspb.GetBlockLocationsRequest.
type locationsRequest struct {
	src            string
	offset, length uint64
}

// UnmarshalVT decodes the request.
func (r *locationsRequest) UnmarshalVT(b []byte) error {
	return decodeFields(b, 3, stringField(1, &r.src), varintField(2, &r.offset), varintField(3, &r.length))
}

// listingRequest is the hand-decoded form of hdfspb.GetListingRequest.
type listingRequest struct {
	src        string
	startAfter string
	located    bool
}

// UnmarshalVT decodes the request.
func (r *listingRequest) UnmarshalVT(b []byte) error {
	return decodeFields(b, 3, stringField(1, &r.src), stringField(2, &r.startAfter), boolField(3, &r.located))
}

// mkdirsRequest is the hand-decoded form of hdfspb.MkdirsRequest.
type mkdirsRequest struct{ protocol.MkdirsRequest }

// UnmarshalVT decodes the request.
func (r *mkdirsRequest) UnmarshalVT(b []byte) error {
	var masked, unmasked []byte
	err := decodeFields(b, 3,
		stringField(1, &r.Path),
		bytesField(2, &masked),
		boolField(3, &r.CreateParent),
		bytesField(4, &unmasked),
	)
	if err == nil {
		r.Mode, r.Unmasked, r.HasUnmasked, err = decodeMaskedAndUnmaskedModes(masked, unmasked)
	}
	return err
}

// deleteRequest is the hand-decoded form of hdfspb.DeleteRequest.
type deleteRequest struct {
	src       string
	recursive bool
}

// UnmarshalVT decodes the request.
func (r *deleteRequest) UnmarshalVT(b []byte) error {
	return decodeFields(b, 2, stringField(1, &r.src), boolField(2, &r.recursive))
}

// renameRequest is the hand-decoded form of hdfspb.RenameRequest.
type renameRequest struct{ src, dst string }

// UnmarshalVT decodes the request.
func (r *renameRequest) UnmarshalVT(b []byte) error {
	return decodeFields(b, 2, stringField(1, &r.src), stringField(2, &r.dst))
}

// rename2Request is the hand-decoded form of hdfspb.Rename2Request.
type rename2Request struct {
	src, dst string
	protocol.RenameOptions
}

// UnmarshalVT decodes the request.
func (r *rename2Request) UnmarshalVT(b []byte) error {
	return decodeFields(b, 3,
		stringField(1, &r.src),
		stringField(2, &r.dst),
		boolField(3, &r.Overwrite),
		boolField(4, &r.ToTrash),
	)
}

// createRequest is the hand-decoded form of hdfspb.CreateRequest.
type createRequest struct{ protocol.CreateRequest }

// UnmarshalVT decodes the request.
func (r *createRequest) UnmarshalVT(b []byte) error {
	var masked, unmasked []byte
	var flags, replication, blockSize uint64
	err := decodeFields(b, 7,
		stringField(1, &r.Path),
		bytesField(2, &masked),
		stringField(3, &r.Holder),
		varintField(4, &flags),
		boolField(5, &r.CreateParent),
		varintField(6, &replication),
		varintField(7, &blockSize),
		bytesField(9, &unmasked),
		stringField(10, &r.ECPolicy),
		stringField(11, &r.StoragePolicy),
	)
	if err == nil {
		r.Mode, r.Unmasked, r.HasUnmasked, err = decodeMaskedAndUnmaskedModes(masked, unmasked)
	}

	r.Flags = uint32(flags)
	r.Replication = clampReplication(uint32(replication))
	r.BlockSize = int64(blockSize)
	r.CanEncrypt = err == nil && repeatedFieldContains(b, 8, dfs.CryptoProtocol)
	return err
}

// repeatedFieldContains reports whether a repeated varint field, packed or not, contains want. The
// message must have passed decodeFields.
func repeatedFieldContains(b []byte, field protowire.Number, want uint32) bool {
	for len(b) > 0 {
		num, typ, tagLen := protowire.ConsumeTag(b)
		valueLen := protowire.ConsumeFieldValue(num, typ, b[tagLen:])
		values := b[tagLen : tagLen+valueLen]
		b = b[tagLen+valueLen:]
		if num != field {
			continue
		}

		if typ == protowire.BytesType {
			values, _ = protowire.ConsumeBytes(values)
		}
		for v, n := protowire.ConsumeVarint(values); n > 0; v, n = protowire.ConsumeVarint(values) {
			values = values[n:]
			if uint32(v) == want {
				return true
			}
		}
	}
	return false
}

// clampReplication converts a replication factor to uint16, capping it at 32768.
func clampReplication(v uint32) uint16 { return uint16(min(v, 1<<15)) }

// completeRequest is the hand-decoded form of hdfspb.CompleteRequest.
type completeRequest struct {
	src, holder string
	last        *dfs.Block // nil if the file has no blocks
	pool        []byte     // the last block's pool ID; aliases the request buffer
	file        uint64
}

// UnmarshalVT decodes the request.
func (r *completeRequest) UnmarshalVT(b []byte) error {
	var last []byte
	err := decodeFields(b, 2,
		stringField(1, &r.src),
		stringField(2, &r.holder),
		bytesField(3, &last),
		varintField(4, &r.file),
	)
	if err != nil || last == nil {
		return err
	}

	var id, genStamp, length uint64
	err = decodeFields(last, 3,
		bytesField(1, &r.pool),
		varintField(2, &id),
		varintField(3, &genStamp),
		varintField(4, &length),
	)
	r.last = &dfs.Block{ID: dfs.BlockID(id), GenStamp: dfs.GenStamp(genStamp), Length: int64(length)}
	return err
}
