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
		readEach(s, passCopy(visit), func(o *OpenFile, m message) {
			f := collectFields(m)
			*o = OpenFile{Inode: dfs.InodeID(f.value[1]), Path: f.text(2)}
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

func decodeECPolicy(m message) (p ECPolicy) {
	f := collectFields(m)
	p.ID = uint8(f.value[4])
	if builtIn := dfs.SystemECPolicy(p.ID); builtIn != nil {
		p.ECPolicy = *builtIn // the image has only its ID and state
	} else if !f.has[2] {
		m.failf("erasure coding policy %d is not built in and has no schema", f.value[4])
	} else {
		p.Name, p.CellSize = f.text(1), int(int32(f.value[3]))
		decodeECSchema(&p, m.newMessage(f.data[2]))
	}
	p.State = dfs.ECEnabled
	if f.has[5] {
		p.State = dfs.ECState(f.value[5])
	}
	if p.State < dfs.ECDisabled || p.State > dfs.ECRemoved {
		m.failf("erasure coding policy %d has the unknown state %d", p.ID, f.value[5])
	}
	return p
}

func decodeECSchema(p *ECPolicy, m message) {
	for m.next() {
		switch m.num {
		case 1:
			p.Codec = string(m.data)
		case 2:
			p.Data = int(int32(m.value))
		case 3:
			p.Parity = int(int32(m.value))
		case 4:
			f := collectFields(m.nested())
			p.Options = append(p.Options, ECOption{Key: f.text(1), Value: f.text(2)})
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
				ID: int32(f.value[1]), Expiry: int64(f.value[2]), Secret: bytes.Clone(f.data[3]),
			})
		}
		for m := range s.take(head.value[4]) {
			f := collectFields(m)
			id := token.Delegation{
				Owner: f.text(2), Renewer: f.text(3), RealUser: f.text(4),
				Issued: int64(f.value[5]), MaxDate: int64(f.value[6]),
				Sequence: int32(f.value[7]), KeyID: int32(f.value[8]),
			}
			secrets.Tokens = append(secrets.Tokens, DelegationToken{id, int64(f.value[9])})
		}
	})
	return secrets, err
}

// ReadCaches returns the cache pools and directives. No field is nil, except a pool's Replication.
func (img *Image) ReadCaches() (c Caches, err error) {
	err = img.readSection(SectionCaches, func(s *sectionReader) {
		head := collectFields(s.next())
		c.NextDirectiveID = int64(head.value[1])
		for m := range s.take(head.value[2]) {
			f := collectFields(m)
			c.Pools = append(c.Pools, CachePool{
				Name: f.text(1), Owner: new(f.text(2)), Group: new(f.text(3)),
				Mode: new(int64(f.value[4])), Limit: new(int64(f.value[5])),
				MaxRelativeExpiry: new(int64(f.value[6])),
			})
		}
		for m := range s.take(head.value[3]) {
			f := collectFields(m)
			expiry := collectFields(s.newMessage(f.data[5]))
			c.Directives = append(c.Directives, CacheDirective{
				ID: int64(f.value[1]), Path: new(f.text(2)), Replication: new(int64(f.value[3])),
				Pool: new(f.text(4)), Expiry: new(int64(expiry.value[1])),
			})
		}
	})
	return c, err
}
