// Package zones implements encryption zones and the NameNode's requests to the KMS, like HDFS's
// EncryptionZoneManager. Zones and file keys are stored as extended attributes in HDFS's format, so
// snapshots, rollbacks, fsimages and copies of /.reserved/raw need no special handling.
//
// The NameNode sees only encrypted keys (EDEKs), and never calls the KMS while it holds a lock. A
// function that takes a *namespace.State requires the read lock of that state.
package zones

import (
	"bytes"
	"errors"

	"google.golang.org/protobuf/encoding/protowire"

	"redoubt/dfs"
)

// Zone is the decoded value of the protocol.ZoneXAttr attribute on the root of an encryption zone.
type Zone struct {
	Suite, Protocol uint32
	Key             string
	Reencryption    *dfs.Reencryption // most recent re-encryption, or nil
}

// protoFields holds the varint and bytes values of a protobuf message, indexed by field number.
type protoFields [8]struct {
	number uint64
	bytes  []byte // aliases the encoded message's buffer
}

var errMalformed = errors.New("it is not in HDFS's format")

func parseProtoFields(b []byte) (f protoFields, err error) {
	for len(b) > 0 {
		num, typ, size := protowire.ConsumeField(b)
		if size < 0 {
			return protoFields{}, errMalformed
		}
		_, _, tag := protowire.ConsumeTag(b)
		switch {
		case int(num) >= len(f):
		case typ == protowire.VarintType:
			f[num].number, _ = protowire.ConsumeVarint(b[tag:])
		case typ == protowire.BytesType:
			f[num].bytes, _ = protowire.ConsumeBytes(b[tag:])
		}
		b = b[size:]
	}
	return f, nil
}

func appendVarintField(b []byte, num protowire.Number, v uint64) []byte {
	return protowire.AppendVarint(protowire.AppendTag(b, num, protowire.VarintType), v)
}

func appendBytesField(b []byte, num protowire.Number, v []byte) []byte {
	return protowire.AppendBytes(protowire.AppendTag(b, num, protowire.BytesType), v)
}

// ParseZone decodes HDFS's ZoneEncryptionInfoProto. It returns an error if the value is malformed.
func ParseZone(value []byte) (Zone, error) {
	f, err := parseProtoFields(value)
	z := Zone{Suite: uint32(f[1].number), Protocol: uint32(f[2].number), Key: string(f[3].bytes)}
	if err != nil || z.Suite == 0 || z.Protocol == 0 || z.Key == "" {
		return Zone{}, errMalformed
	}
	if f[4].bytes != nil {
		f, err = parseProtoFields(f[4].bytes)
		z.Reencryption = &dfs.Reencryption{KeyVersion: string(f[1].bytes), Submitted: int64(f[2].number), Canceled: f[3].number != 0,
			Files: int64(f[4].number), Failures: int64(f[5].number), Completed: int64(f[6].number)}
	}
	return z, err
}

// Marshal encodes z as HDFS's ZoneEncryptionInfoProto.
func (z Zone) Marshal() []byte {
	b := appendBytesField(appendVarintField(appendVarintField(nil, 1, uint64(z.Suite)), 2, uint64(z.Protocol)), 3, []byte(z.Key))
	r := z.Reencryption
	if r == nil {
		return b
	}
	status := appendVarintField(appendBytesField(nil, 1, []byte(r.KeyVersion)), 2, uint64(r.Submitted))
	status = appendVarintField(appendVarintField(appendVarintField(status, 3, protowire.EncodeBool(r.Canceled)), 4, uint64(r.Files)), 5, uint64(r.Failures))
	if r.Completed != 0 {
		status = appendVarintField(status, 6, uint64(r.Completed))
	}
	return appendBytesField(b, 4, status)
}

// isReencryptionPending reports whether a re-encryption was requested and has not completed.
func (z Zone) isReencryptionPending() bool {
	return z.Reencryption != nil && z.Reencryption.Completed == 0
}

// fileKey is the decoded value of protocol.FileKeyXAttr, HDFS's PerFileEncryptionInfoProto.
type fileKey struct {
	wrapped, iv []byte
	version     string
}

func parseFileKey(value []byte) (fileKey, error) {
	f, err := parseProtoFields(bytes.Clone(value))
	if err != nil || len(f[1].bytes) == 0 || len(f[2].bytes) == 0 || len(f[3].bytes) == 0 {
		return fileKey{}, errMalformed
	}
	return fileKey{f[1].bytes, f[2].bytes, string(f[3].bytes)}, nil
}

func (k fileKey) marshal() []byte {
	return appendBytesField(appendBytesField(appendBytesField(nil, 1, k.wrapped), 2, k.iv), 3, []byte(k.version))
}
