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
	var m securitypb.Zone
	if m.UnmarshalVT(value) != nil || m.GetSuite() == 0 || m.GetProtocol() == 0 || m.GetKey() == "" {
		return Zone{}, errMalformed
	}
	z := Zone{Suite: m.GetSuite(), Protocol: m.GetProtocol(), Key: m.GetKey()}
	if r := m.Reencryption; r != nil {
		z.Reencryption = &dfs.Reencryption{
			KeyVersion: r.GetKeyVersion(), Submitted: r.GetSubmitted(), Canceled: r.GetCanceled(),
			Files: r.GetFiles(), Failures: r.GetFailures(), Completed: r.GetCompleted(),
		}
	}
	return z, nil
}

// Marshal encodes z as HDFS's ZoneEncryptionInfoProto.
func (z Zone) Marshal() []byte {
	m := securitypb.Zone{Suite: &z.Suite, Protocol: &z.Protocol, Key: &z.Key}
	if r := z.Reencryption; r != nil {
		m.Reencryption = &securitypb.Zone_Reencryption{
			KeyVersion: &r.KeyVersion, Submitted: &r.Submitted, Canceled: &r.Canceled,
			Files: &r.Files, Failures: &r.Failures,
		}
		if r.Completed != 0 {
			m.Reencryption.Completed = &r.Completed
		}
	}
	b, _ := m.MarshalVT() // fails only for a missing required field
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
	var m securitypb.FileKey
	if m.UnmarshalVT(value) != nil || len(m.Wrapped) == 0 || len(m.Iv) == 0 || m.GetKeyVersion() == "" {
		return fileKey{}, errMalformed
	}
	return fileKey{m.Wrapped, m.Iv, m.GetKeyVersion()}, nil
}

func (k fileKey) marshal() []byte {
	m := securitypb.FileKey{Wrapped: k.wrapped, Iv: k.iv, KeyVersion: &k.version}
	b, _ := m.MarshalVT() // fails only for a missing required field
	return b
}
