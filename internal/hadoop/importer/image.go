package importer

import (
	"fmt"
	"math"
	"slices"

	"redoubt/dfs"
	"redoubt/internal/hadoop/format"
	"redoubt/internal/namenode/namespace"
	"redoubt/internal/namenode/namespace/inode"
	"redoubt/internal/namenode/namespace/op"
	"redoubt/internal/namenode/tokens"
)

// policyProvided is the ID of the storage policy PROVIDED.
const policyProvided = 1

// loadImage loads the source's fsimage into the builder.
func (c *converter) loadImage() error {
	img, err := c.Source.OpenImage()
	if err != nil {
		return err
	}
	defer img.Close()
	if err := c.loadCounters(img); err != nil {
		return img.LocateError(format.SectionNameSystem, err)
	}
	if err := c.loadClusterState(img); err != nil {
		return err
	}
	if err := c.loadInodes(img); err != nil {
		return err
	}
	var refs references
	err = img.ReadReferences(func(r *format.Reference) error {
		refs = append(refs, reference{uint64(r.Inode), string(r.Name)})
		return nil
	})
	if err != nil {
		return err
	}
	if err := c.loadDirectories(img, refs); err != nil {
		return err
	}
	return c.loadSnapshots(img, refs)
}

func (c *converter) loadCounters(img *format.Image) error {
	// The upgrade to Hadoop 2.1 reserved 1<<40 generation stamps for the blocks with random IDs.
	if img.LegacyGenStampLimit > namespace.MaxBuiltGenStamp {
		return fmt.Errorf("the cluster was formatted before Hadoop 2.1, so its block ids and "+
			"generation stamps (now at %d) exceed Redoubt's 40 bits: copy its files with distcp",
			img.GenStamp)
	}
	if err := c.b.ReserveIDs(0, img.LastStripedBlockID, 0); err != nil {
		return err
	}
	return c.b.ReserveIDs(uint64(img.LastInodeID), img.LastBlockID, img.GenStamp)
}

// loadClusterState loads the erasure coding policies, delegation tokens and caches.
func (c *converter) loadClusterState(img *format.Image) error {
	policies, err := img.ReadECPolicies()
	if err != nil {
		return err
	}
	for _, p := range policies {
		// The default policy is saved as disabled, and enabled by the configuration.
		if dfs.SystemECPolicy(p.ID) == nil || p.State == dfs.ECEnabled {
			c.addECPolicy(p)
		}
	}
	secrets, err := img.ReadSecrets()
	if err != nil {
		return err
	}
	for _, k := range secrets.Keys {
		c.b.SetClusterSetting(tokens.RetiredKeySetting(k.ID, k.Expiry, k.Secret))
	}
	for _, t := range secrets.Tokens {
		c.b.SetClusterSetting(tokens.TokenSetting(&t.Delegation, t.Expiry))
	}
	caches, err := img.ReadCaches()
	for _, p := range caches.Pools {
		c.pools[p.Name] = true
	}
	for _, d := range caches.Directives {
		c.putDirective(d)
	}
	return err
}

func (c *converter) addECPolicy(p format.ECPolicy) {
	name := dfs.ECPolicyName(p.Codec, p.Data, p.Parity, p.CellSize)
	if p.ID >= dfs.FirstUserECPolicy {
		c.ecPolicies[name] = p.ID
	}
	err := c.b.PutECPolicy(op.ECPolicyRecord{ID: p.ID, State: p.State, Codec: p.Codec,
		Data: int64(p.Data), Parity: int64(p.Parity), CellSize: int64(p.CellSize)})
	if err != nil {
		c.addLoss("erasure coding policy", "%s (%v)", name, err)
	}
	for _, o := range p.Options {
		c.addLoss("erasure codec option", "%s=%s of %s", o.Key, o.Value, name)
	}
}

// putDirective adds a cache directive, or changes the fields that are set.
func (c *converter) putDirective(change format.CacheDirective) {
	d := c.directives[change.ID]
	if change.Path != nil {
		d.path = *change.Path
	}
	if change.Pool != nil {
		d.pool = *change.Pool
	}
	c.directives[change.ID] = d
}

// convertAttrs fills a with the attributes of in, with which it shares memory.
func (c *converter) convertAttrs(a *namespace.Attrs, id uint64, in *format.Inode) error {
	*a = namespace.Attrs{
		Metadata: inode.Metadata{Mode: in.Mode & dfs.ModeMask, Owner: in.Owner, Group: in.Group,
			ModTime: c.convertTime(id, in.ModTime), AccessTime: c.convertTime(id, in.AccessTime)},
		Type: dfs.TypeFile, ACL: in.ACL, XAttrs: in.XAttrs, Quotas: namespace.NoQuotas,
	}
	if in.Type != format.Directory {
		if in.BlockSize < 0 || in.BlockSize > inode.MaxBlockSize || in.Replication >= inode.Striped {
			return fmt.Errorf("block size %d or replication %d is out of range", in.BlockSize, in.Replication)
		}
		redundancy := in.Replication
		if in.Striped {
			redundancy = inode.Striped | inode.Redundancy(in.ECPolicy)
		}
		a.Layout = uint64(in.BlockSize)<<16 | uint64(redundancy)
		return c.setStoragePolicy(a, id, in.StoragePolicy)
	}
	a.Type = dfs.TypeDirectory
	a.Quotas.Names, a.Quotas.Space = convertQuota(in.NameQuota), convertQuota(in.SpaceQuota)
	for _, q := range in.TypeQuotas {
		setTypeQuota(a, q.Type, q.Limit)
	}
	for i, x := range in.XAttrs {
		if x.Space == dfs.XAttrSystem && x.Name == format.StoragePolicyXAttr && len(x.Value) == 1 {
			a.XAttrs = slices.Concat(in.XAttrs[:i], in.XAttrs[i+1:])
			return c.setStoragePolicy(a, id, x.Value[0])
		}
	}
	return nil
}

func (c *converter) setStoragePolicy(a *namespace.Attrs, id uint64, policy uint8) error {
	const maxHadoopPolicy = 15 // Redoubt's own policies follow
	isPolicy := func(p dfs.Policy) bool { return p.ID == policy }
	if policy > maxHadoopPolicy || policy != 0 && !slices.ContainsFunc(dfs.Policies, isPolicy) {
		return fmt.Errorf("unknown storage policy %d", policy)
	}
	if policy == policyProvided {
		c.provided[id] = true
	}
	a.Policy = policy
	return nil
}

func (c *converter) convertTime(id uint64, millis int64) int64 {
	clamped := inode.ClampTimestamp(millis)
	if clamped != millis {
		c.clamped[id] = true
	}
	return clamped
}

func convertQuota(limit int64) int64 {
	if limit < 0 || limit == math.MaxInt64 {
		return -1
	}
	return limit
}

// setTypeQuota sets a limit, unless it is for RAM_DISK, which has no quotas in Hadoop either.
func setTypeQuota(a *namespace.Attrs, t dfs.StorageType, limit int64) {
	if i := inode.StorageTypeQuotaIndex(t); i >= 0 {
		a.Quotas.Types[i] = convertQuota(limit)
	}
}

// reference is an entry of a directory for an inode that was renamed while it was in a snapshot.
type reference struct {
	inode uint64
	name  string // "" for the inode's own name
}

// references holds the references of an image, in order.
type references []reference

// forEach calls fn for the inodes with the given IDs and for the references at the given indexes.
func (refs references) forEach(ids []dfs.InodeID, indexes []uint32, fn func(reference)) error {
	for _, id := range ids {
		fn(reference{inode: uint64(id)})
	}
	for _, i := range indexes {
		if int64(i) >= int64(len(refs)) {
			return fmt.Errorf("reference %d does not exist", i)
		}
		fn(refs[i])
	}
	return nil
}

func (c *converter) loadDirectories(img *format.Image, refs references) error {
	count := c.startStep("linking directories", img.NumInodes)
	var ids []uint64
	err := img.ReadDirEntries(func(e *format.DirEntry) error {
		ids = ids[:0]
		err := refs.forEach(e.Children, e.RefChildren, func(r reference) { ids = append(ids, r.inode) })
		if err != nil {
			return err
		}
		if err := c.b.AddChildren(uint64(e.Parent), ids); err != nil {
			return err
		}
		return count(len(ids))
	})
	if err != nil {
		return err
	}
	return img.LocateError(format.SectionDirEntries, c.b.FinishTree())
}
