package hdfsconv

import (
	"redoubt/dfs"
	"redoubt/internal/security/token"
	"redoubt/internal/wire/hdfspb"
)

// TokenFromProto converts a token. It returns nil for a nil or empty token.
func TokenFromProto(p *hdfspb.Token) *dfs.Token {
	if len(p.GetIdentifier()) == 0 && p.GetService() == "" {
		return nil
	}
	return &dfs.Token{Identifier: p.Identifier, Password: p.Password, Kind: p.GetKind(), Service: p.GetService()}
}

// TokenToProto converts t to a message. A nil token becomes EmptyTokenProto.
func TokenToProto(t *dfs.Token) *hdfspb.Token {
	if t == nil {
		return EmptyTokenProto()
	}
	return &hdfspb.Token{
		Identifier: append([]byte{}, t.Identifier...),
		Password:   append([]byte{}, t.Password...),
		Kind:       &t.Kind,
		Service:    &t.Service,
	}
}

// BlockKeysFromProto converts a NameNode's exported keys. It returns nil if block tokens are
// disabled.
func BlockKeysFromProto(p *hdfspb.ExportedBlockKeys) *token.BlockKeys {
	if !p.GetIsBlockTokenEnabled() {
		return nil
	}

	convertKey := func(k *hdfspb.BlockKey) token.BlockKey {
		return token.BlockKey{ID: int32(k.GetKeyId()), Expiry: int64(k.GetExpiryDate()), Secret: k.GetKeyBytes()}
	}
	keys := &token.BlockKeys{
		IntervalMS: int64(p.GetKeyUpdateInterval()),
		LifetimeMS: int64(p.GetTokenLifeTime()),
		Current:    convertKey(p.CurrentKey),
	}
	for _, k := range p.AllKeys {
		keys.All = append(keys.All, convertKey(k))
	}
	return keys
}

// BlockKeysToProto converts a NameNode's keys. Nil keys mean that block tokens are disabled.
func BlockKeysToProto(keys *token.BlockKeys) *hdfspb.ExportedBlockKeys {
	enabled := keys != nil
	if !enabled {
		keys = &token.BlockKeys{Current: token.BlockKey{Secret: []byte{}}}
	}

	convertKey := func(k token.BlockKey) *hdfspb.BlockKey {
		return &hdfspb.BlockKey{KeyId: new(uint32(k.ID)), ExpiryDate: new(uint64(k.Expiry)), KeyBytes: k.Secret}
	}
	p := &hdfspb.ExportedBlockKeys{
		IsBlockTokenEnabled: &enabled,
		KeyUpdateInterval:   new(uint64(keys.IntervalMS)),
		TokenLifeTime:       new(uint64(keys.LifetimeMS)),
		CurrentKey:          convertKey(keys.Current),
	}
	for _, k := range keys.All {
		p.AllKeys = append(p.AllKeys, convertKey(k))
	}
	return p
}
