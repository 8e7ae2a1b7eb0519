package hdfsconv

import (
	"redoubt/dfs"
	"redoubt/internal/wire/hdfspb"
)

// FileEncryptionFromProto converts a file's encryption information. It returns nil for an
// unencrypted file.
func FileEncryptionFromProto(p *hdfspb.FileEncryptionInfo) *dfs.FileEncryption {
	if p == nil {
		return nil
	}
	return &dfs.FileEncryption{
		Suite:      p.GetSuite(),
		Protocol:   p.GetCryptoProtocolVersion(),
		Wrapped:    p.Key,
		IV:         p.Iv,
		Key:        p.GetKeyName(),
		KeyVersion: p.GetEzKeyVersionName(),
	}
}

// FileEncryptionToProto converts a file's encryption information to a message.
func FileEncryptionToProto(e *dfs.FileEncryption) *hdfspb.FileEncryptionInfo {
	return &hdfspb.FileEncryptionInfo{
		Suite:                 &e.Suite,
		CryptoProtocolVersion: &e.Protocol,
		Key:                   e.Wrapped,
		Iv:                    e.IV,
		KeyName:               &e.Key,
		EzKeyVersionName:      &e.KeyVersion,
	}
}

// EncryptionZoneFromProto converts an encryption zone.
func EncryptionZoneFromProto(p *hdfspb.EncryptionZone) dfs.EncryptionZone {
	return dfs.EncryptionZone{
		ID:       dfs.InodeID(p.GetId()),
		Path:     p.GetPath(),
		Suite:    p.GetSuite(),
		Protocol: p.GetCryptoProtocolVersion(),
		Key:      p.GetKeyName(),
	}
}

// EncryptionZoneToProto converts an encryption zone to a message.
func EncryptionZoneToProto(z dfs.EncryptionZone) *hdfspb.EncryptionZone {
	return &hdfspb.EncryptionZone{
		Id:                    new(int64(z.ID)),
		Path:                  &z.Path,
		Suite:                 &z.Suite,
		CryptoProtocolVersion: &z.Protocol,
		KeyName:               &z.Key,
	}
}

// The actions of the reencryptEncryptionZone RPC.
const (
	ReencryptCancel uint32 = 1
	ReencryptStart  uint32 = 2
)

// The states of an encryption zone's re-encryption.
const (
	reencryptSubmitted uint32 = iota + 1
	reencryptProcessing
	reencryptCompleted
)

// ReencryptionStatusFromProto converts the status of a re-encryption.
func ReencryptionStatusFromProto(p *hdfspb.ZoneReencryptionStatus) dfs.Reencryption {
	return dfs.Reencryption{
		Zone:       dfs.InodeID(p.GetId()),
		Path:       p.GetPath(),
		KeyVersion: p.GetEzKeyVersionName(),
		Running:    p.GetState() == reencryptProcessing,
		Canceled:   p.GetCanceled(),
		Submitted:  p.GetSubmissionTime(),
		Completed:  p.GetCompletionTime(),
		Files:      p.GetNumReencrypted(),
		Failures:   p.GetNumFailures(),
	}
}

// ReencryptionStatusToProto converts the status of a re-encryption to a message.
func ReencryptionStatusToProto(r dfs.Reencryption) *hdfspb.ZoneReencryptionStatus {
	p := &hdfspb.ZoneReencryptionStatus{
		Id:               new(int64(r.Zone)),
		Path:             &r.Path,
		State:            new(reencryptSubmitted),
		EzKeyVersionName: &r.KeyVersion,
		SubmissionTime:   &r.Submitted,
		Canceled:         &r.Canceled,
		NumReencrypted:   &r.Files,
		NumFailures:      &r.Failures,
	}

	switch {
	case r.Completed != 0:
		*p.State, p.CompletionTime = reencryptCompleted, &r.Completed
	case r.Running:
		*p.State = reencryptProcessing
	}
	return p
}
