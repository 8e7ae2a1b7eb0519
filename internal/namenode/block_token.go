package namenode

import (
	"maps"
	"slices"
	"time"

	"redoubt/dfs"
	"redoubt/internal/namenode/namespace"
	"redoubt/internal/protocol"
	"redoubt/internal/security/token"
	"redoubt/internal/wire/control"
)

// newBlockTokenIssuer returns the issuer of block tokens, or nil if they are disabled. The
// NameNodes of an HA cluster get disjoint key ID ranges, in the order of their names.
func newBlockTokenIssuer(cfg *Config, now time.Time) *token.BlockTokenIssuer {
	index, count := 0, 1
	if g := cfg.Group; g != nil && cfg.Attrs.BlockTokens.Enable {
		names := append(slices.Collect(maps.Keys(g.Peers)), g.Name)
		slices.Sort(names)
		names = slices.Compact(names)
		index, count = slices.Index(names, g.Name), len(names)
	}
	return token.NewBlockTokenIssuer(cfg.Attrs.BlockTokens, index, count, now)
}

// BlockTokenIssuer returns the NameNode's block token issuer, or nil if block tokens are disabled.
func (n *NameNode) BlockTokenIssuer() *token.BlockTokenIssuer { return n.blockTokens }

func (c *Config) dataTransferSecurity() control.DataSecurity {
	return control.DataSecurity{
		BlockTokens: c.Attrs.BlockTokens.Enable,
		Encrypt:     c.Files.Defaults.EncryptTransfer,
	}
}

// maxTokenStorages is the most storage IDs that a block token lists, because a token must fit into
// the 4 KiB of a DIGEST-MD5 response.
const maxTokenStorages = 16

// attachBlockToken signs a token for b, if block tokens are enabled, and returns b. The caller must
// have authorized the access. A write token is valid only for the storages that the NameNode chose,
// because quotas count by storage type. Each internal block of a block group gets its own token.
func (r *request) attachBlockToken(b *dfs.LocatedBlock, modes token.Modes) *dfs.LocatedBlock {
	issuer := r.n.blockTokens
	if issuer == nil {
		return b
	}

	id := token.Block{User: r.who.User, Pool: b.PoolID, ID: b.ID, Modes: modes}
	if modes != token.ModeRead && len(b.Locs) <= maxTokenStorages {
		for _, loc := range b.Locs {
			id.Types = append(id.Types, loc.Type)
			id.Storages = append(id.Storages, loc.Storage)
		}
	}

	b.Token = issuer.Keys(r.now).Sign(id, r.now, issuer.Protobuf)
	for i, index := range b.Indices {
		internalID := id
		internalID.ID += dfs.BlockID(index)
		if i < len(id.Types) {
			internalID.Types, internalID.Storages = id.Types[i:i+1], id.Storages[i:i+1]
		}
		b.Tokens = append(b.Tokens, issuer.Keys(r.now).Sign(internalID, r.now, issuer.Protobuf))
	}
	return b
}

// attachPaddedBlockToken is like attachBlockToken, for a writer whose block may have a padding.
func (r *request) attachPaddedBlockToken(b *dfs.LocatedBlock, modes token.Modes, padding int64) *dfs.LocatedBlock {
	b.Token = token.WithPadding(r.attachBlockToken(b, modes).Token, padding)
	return b
}

// attachReadTokens adds read tokens to the blocks of a file that the user has opened. Listings get
// no tokens, because they do not require read permission on the file.
func (r *request) attachReadTokens(located *dfs.LocatedBlocks) {
	if r.n.blockTokens == nil {
		return
	}
	for i := range located.Blocks {
		r.attachBlockToken(&located.Blocks[i], token.ModeRead)
	}

	if located.Last == nil {
		return
	}
	// The last block need not be signed again if it is also in the list.
	if i := len(located.Blocks) - 1; i >= 0 && located.Blocks[i].ID == located.Last.ID {
		located.Last.Token, located.Last.Tokens = located.Blocks[i].Token, located.Blocks[i].Tokens
	} else {
		r.attachBlockToken(located.Last, token.ModeRead)
	}
}

// checkBlockWriteAccessLocked returns an error if block tokens are enabled and the user neither
// owns the file nor has write access. Knowing the lease holder's name is not enough, because error
// messages and fsck reveal that name.
func (r *request) checkBlockWriteAccessLocked(file dfs.InodeID) error {
	if r.n.blockTokens == nil || r.who.IsSuperuser {
		return nil
	}

	ino, ok := r.n.ns.Inode(file)
	if ok && r.n.ns.Status(&ino).Owner == r.who.User {
		return nil
	}

	if ok && r.who.HasAccess(dfs.Write, &ino) {
		if err := r.admitPathOfInodeLocked(file); err != nil {
			return err
		}
		// A user who is not the owner must also be able to reach the file by its path.
		var walk namespace.ResolvedPath
		path, _ := r.n.ns.Path(file)
		names, err := dfs.PathComponents(path)
		if err == nil && r.n.ns.ResolvePath(&walk, names) == nil && r.who.CheckTraverse(&walk, false) == nil {
			return nil
		}
	}

	return dfs.Errorf(dfs.Permission, "Permission denied: user=%s, access=WRITE, inode %d: "+
		"only a user who owns or may write a file can work on its blocks", r.who.User, file)
}

// canRenewLease reports whether the caller may renew holder's lease. With block tokens, that
// requires write access to one of the lease's files; otherwise any user could keep a dead writer's
// files open. A refused renewal is ignored without an error, because an error would stop Hadoop's
// client from renewing its other leases.
func (n *NameNode) canRenewLease(c *protocol.Caller, holder string) (bool, error) {
	if n.blockTokens == nil {
		return true, nil
	}

	r, err := n.beginRequest(c)
	if err != nil {
		return false, err
	}
	defer n.endRequest(r)

	n.nsMu.RLock()
	defer n.nsMu.RUnlock()
	return slices.ContainsFunc(n.ns.AppendLeasedFiles(nil, holder), func(file dfs.InodeID) bool {
		return r.checkBlockWriteAccessLocked(file) == nil
	}), nil
}
