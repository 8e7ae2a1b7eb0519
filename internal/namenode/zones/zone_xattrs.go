// Package zones implements encryption zones and the NameNode's requests to the KMS, like HDFS's
// EncryptionZoneManager. Zones and file keys are stored as extended attributes in HDFS's format, so
// snapshots, rollbacks, fsimages and copies of /.reserved/raw need no special handling.
//
// The NameNode sees only encrypted keys (EDEKs), and never calls the KMS while it holds a lock. A
// function that takes a *namespace.State requires the read lock of that state.
package zones

import (
	"errors"

	"redoubt/dfs"
	"redoubt/internal/security/securitypb"
)

// Zone is the decoded value of the protocol.ZoneXAttr attribute on the root of an encryption zone.
type Zone struct {
	Suite, Protocol uint32
	Key             string
	Reencryption    *dfs.Reencryption // most recent re-encryption, or nil
}

var errMalformed = errors.New("it is not in HDFS's format")

// ParseZone decodes HDFS's ZoneEncryptionInfoProto. It returns an error if the value is malformed.
func ParseZone(value []byte) (Zone, error) {
	var msg securitypb.Zone
	if msg.UnmarshalVT(value) != nil || msg.GetSuite() == 0 || msg.GetProtocol() == 0 || msg.GetKey() == "" {
		return Zone{}, errMalformed
	}

	zone := Zone{Suite: msg.GetSuite(), Protocol: msg.GetProtocol(), Key: msg.GetKey()}
	if r := msg.Reencryption; r != nil {
		zone.Reencryption = &dfs.Reencryption{
			KeyVersion: r.GetKeyVersion(),
			Submitted:  r.GetSubmitted(),
			Canceled:   r.GetCanceled(),
			Files:      r.GetFiles(),
			Failures:   r.GetFailures(),
			Completed:  r.GetCompleted(),
		}
	}
	return zone, nil
}

// Marshal encodes z as HDFS's ZoneEncryptionInfoProto.
func (z Zone) Marshal() []byte {
	msg := securitypb.Zone{Suite: &z.Suite, Protocol: &z.Protocol, Key: &z.Key}
	if r := z.Reencryption; r != nil {
		msg.Reencryption = &securitypb.Zone_Reencryption{
			KeyVersion: &r.KeyVersion,
			Submitted:  &r.Submitted,
			Canceled:   &r.Canceled,
			Files:      &r.Files,
			Failures:   &r.Failures,
		}
		if r.Completed != 0 {
			msg.Reencryption.Completed = &r.Completed
		}
	}

	b, _ := msg.MarshalVT() // fails only for a missing required field
	return b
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
	var msg securitypb.FileKey
	if msg.UnmarshalVT(value) != nil || len(msg.Wrapped) == 0 || len(msg.Iv) == 0 || msg.GetKeyVersion() == "" {
		return fileKey{}, errMalformed
	}
	return fileKey{msg.Wrapped, msg.Iv, msg.GetKeyVersion()}, nil
}

func (k fileKey) marshal() []byte {
	msg := securitypb.FileKey{Wrapped: k.wrapped, Iv: k.iv, KeyVersion: &k.version}
	b, _ := msg.MarshalVT() // fails only for a missing required field
	return b
}
