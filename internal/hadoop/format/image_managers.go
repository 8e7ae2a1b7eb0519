package format

import (
	"bytes"

	"redoubt/dfs"
	"redoubt/internal/security/token"
)

func (img *Image) readNameSystem() error {
	return img.readSection(SectionNameSystem, func(s *sectionReader) {
		f := collectFields(s.next())
		img.NameSystem = NameSystem{
			NamespaceID:         uint32(f.value[1]),
			LegacyGenStamp:      dfs.GenStamp(f.value[2]),
			GenStamp:            dfs.GenStamp(f.value[3]),
			LegacyGenStampLimit: dfs.GenStamp(f.value[4]),
			LastBlockID:         dfs.BlockID(f.value[5]),
			TxID:                dfs.TxID(f.value[6]),
			RollingUpgradeStart: int64(f.value[7]),
			LastStripedBlockID:  dfs.BlockID(f.value[8]) | dfs.StripedBit,
		}
	})
}

// ReadOpenFiles calls visit for each file that has a lease. The caller may keep the record.
func (img *Image) ReadOpenFiles(visit func(*OpenFile) error) error {
	return img.readSection(SectionOpenFiles, func(s *sectionReader) {
		readEach(s, passCopy(visit), func(file *OpenFile, m message) {
			f := collectFields(m)
			*file = OpenFile{Inode: dfs.InodeID(f.value[1]), Path: f.text(2)}
		})
	})
}

// ReadECPolicies returns the built-in and user-defined erasure coding policies. An image of Hadoop
// 2 has none.
func (img *Image) ReadECPolicies() (policies []ECPolicy, err error) {
	err = img.readSection(SectionErasureCoding, func(s *sectionReader) {
		m := s.next()
		for m.next() {
			policies = append(policies, decodeECPolicy(m.nested()))
			if len(policies) > 256 {
				s.failf("more erasure coding policies than there are IDs")
			}
		}
	})
	return policies, err
}

func decodeECPolicy(m message) (policy ECPolicy) {
	f := collectFields(m)
	policy.ID = uint8(f.value[4])
	if builtIn := dfs.SystemECPolicy(policy.ID); builtIn != nil {
		policy.ECPolicy = *builtIn // the image has only its ID and state
	} else if !f.has[2] {
		m.failf("erasure coding policy %d is not built in and has no schema", f.value[4])
	} else {
		policy.Name, policy.CellSize = f.text(1), int(int32(f.value[3]))
		decodeECSchema(&policy, m.newMessage(f.data[2]))
	}

	policy.State = dfs.ECEnabled
	if f.has[5] {
		policy.State = dfs.ECState(f.value[5])
	}
	if policy.State < dfs.ECDisabled || policy.State > dfs.ECRemoved {
		m.failf("erasure coding policy %d has the unknown state %d", policy.ID, f.value[5])
	}
	return policy
}

func decodeECSchema(policy *ECPolicy, m message) {
	for m.next() {
		switch m.num {
		case 1:
			policy.Codec = string(m.data)
		case 2:
			policy.Data = int(int32(m.value))
		case 3:
			policy.Parity = int(int32(m.value))
		case 4:
			f := collectFields(m.nested())
			policy.Options = append(policy.Options, ECOption{Key: f.text(1), Value: f.text(2)})
		}
	}
}

// ReadSecrets returns the delegation tokens and their master keys.
func (img *Image) ReadSecrets() (secrets Secrets, err error) {
	err = img.readSection(SectionSecrets, func(s *sectionReader) {
		head := collectFields(s.next())
		secrets.LastKeyID, secrets.LastSequence = int32(head.value[1]), int32(head.value[2])

		for m := range s.take(head.value[3]) {
			f := collectFields(m)
			secrets.Keys = append(secrets.Keys, DelegationKey{
				ID:     int32(f.value[1]),
				Expiry: int64(f.value[2]),
				Secret: bytes.Clone(f.data[3]),
			})
		}

		for m := range s.take(head.value[4]) {
			f := collectFields(m)
			id := token.Delegation{
				Owner:    f.text(2),
				Renewer:  f.text(3),
				RealUser: f.text(4),
				Issued:   int64(f.value[5]),
				MaxDate:  int64(f.value[6]),
				Sequence: int32(f.value[7]),
				KeyID:    int32(f.value[8]),
			}
			secrets.Tokens = append(secrets.Tokens, DelegationToken{id, int64(f.value[9])})
		}
	})
	return secrets, err
}

// ReadCaches returns the cache pools and directives. No field is nil, except a pool's Replication.
func (img *Image) ReadCaches() (caches Caches, err error) {
	err = img.readSection(SectionCaches, func(s *sectionReader) {
		head := collectFields(s.next())
		caches.NextDirectiveID = int64(head.value[1])

		for m := range s.take(head.value[2]) {
			f := collectFields(m)
			caches.Pools = append(caches.Pools, CachePool{
				Name:              f.text(1),
				Owner:             new(f.text(2)),
				Group:             new(f.text(3)),
				Mode:              new(int64(f.value[4])),
				Limit:             new(int64(f.value[5])),
				MaxRelativeExpiry: new(int64(f.value[6])),
			})
		}

		for m := range s.take(head.value[3]) {
			f := collectFields(m)
			expiry := collectFields(s.newMessage(f.data[5]))
			caches.Directives = append(caches.Directives, CacheDirective{
				ID:          int64(f.value[1]),
				Path:        new(f.text(2)),
				Replication: new(int64(f.value[3])),
				Pool:        new(f.text(4)),
				Expiry:      new(int64(expiry.value[1])),
			})
		}
	})
	return caches, err
}
