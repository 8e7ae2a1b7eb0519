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
	for _, policy := range policies {
		// The default policy is saved as disabled, and enabled by the configuration.
		if dfs.SystemECPolicy(policy.ID) == nil || policy.State == dfs.ECEnabled {
			c.addECPolicy(policy)
		}
	}

	secrets, err := img.ReadSecrets()
	if err != nil {
		return err
	}
	for _, key := range secrets.Keys {
		c.b.SetClusterSetting(tokens.RetiredKeySetting(key.ID, key.Expiry, key.Secret))
	}
	for _, token := range secrets.Tokens {
		c.b.SetClusterSetting(tokens.TokenSetting(&token.Delegation, token.Expiry))
	}

	caches, err := img.ReadCaches()
	for _, pool := range caches.Pools {
		c.pools[pool.Name] = true
	}
	for _, d := range caches.Directives {
		c.putDirective(d)
	}
	return err
}

func (c *converter) addECPolicy(policy format.ECPolicy) {
	name := dfs.ECPolicyName(policy.Codec, policy.Data, policy.Parity, policy.CellSize)
	if policy.ID >= dfs.FirstUserECPolicy {
		c.ecPolicies[name] = policy.ID
	}

	err := c.b.PutECPolicy(op.ECPolicyRecord{
		ID:       policy.ID,
		State:    policy.State,
		Codec:    policy.Codec,
		Data:     int64(policy.Data),
		Parity:   int64(policy.Parity),
		CellSize: int64(policy.CellSize),
	})
	if err != nil {
		c.addLoss("erasure coding policy", "%s (%v)", name, err)
	}

	for _, option := range policy.Options {
		c.addLoss("erasure codec option", "%s=%s of %s", option.Key, option.Value, name)
	}
}

// putDirective adds a cache directive, or changes the fields that are set.
func (c *converter) putDirective(change format.CacheDirective) {
	updated := c.directives[change.ID]
	if change.Path != nil {
		updated.path = *change.Path
	}
	if change.Pool != nil {
		updated.pool = *change.Pool
	}
	c.directives[change.ID] = updated
}

// convertAttrs fills attrs with the attributes of in. Afterwards, the two share memory.
func (c *converter) convertAttrs(attrs *namespace.Attrs, id uint64, in *format.Inode) error {
	*attrs = namespace.Attrs{
		Metadata: inode.Metadata{
			Mode:       in.Mode & dfs.ModeMask,
			Owner:      in.Owner,
			Group:      in.Group,
			ModTime:    c.convertTime(id, in.ModTime),
			AccessTime: c.convertTime(id, in.AccessTime),
		},
		Type:   dfs.TypeFile,
		ACL:    in.ACL,
		XAttrs: in.XAttrs,
		Quotas: namespace.NoQuotas,
	}

	if in.Type != format.Directory {
		if in.BlockSize < 0 || in.BlockSize > inode.MaxBlockSize || in.Replication >= inode.Striped {
			return fmt.Errorf("block size %d or replication %d is out of range", in.BlockSize, in.Replication)
		}

		redundancy := in.Replication
		if in.Striped {
			redundancy = inode.Striped | inode.Redundancy(in.ECPolicy)
		}
		attrs.Layout = uint64(in.BlockSize)<<16 | uint64(redundancy)
		return c.setStoragePolicy(attrs, id, in.StoragePolicy)
	}

	attrs.Type = dfs.TypeDirectory
	attrs.Quotas.Names, attrs.Quotas.Space = convertQuota(in.NameQuota), convertQuota(in.SpaceQuota)
	for _, quota := range in.TypeQuotas {
		setTypeQuota(attrs, quota.Type, quota.Limit)
	}

	// Hadoop keeps a directory's storage policy in an extended attribute, and Redoubt in a field.
	for i, xattr := range in.XAttrs {
		isPolicy := xattr.Space == dfs.XAttrSystem && xattr.Name == format.StoragePolicyXAttr
		if isPolicy && len(xattr.Value) == 1 {
			attrs.XAttrs = slices.Concat(in.XAttrs[:i], in.XAttrs[i+1:])
			return c.setStoragePolicy(attrs, id, xattr.Value[0])
		}
	}
	return nil
}

func (c *converter) setStoragePolicy(attrs *namespace.Attrs, id uint64, policy uint8) error {
	const maxHadoopPolicy = 15 // Redoubt's own policies follow
	isPolicy := func(p dfs.Policy) bool { return p.ID == policy }
	if policy > maxHadoopPolicy || (policy != 0 && !slices.ContainsFunc(dfs.Policies, isPolicy)) {
		return fmt.Errorf("unknown storage policy %d", policy)
	}

	if policy == policyProvided {
		c.provided[id] = true
	}
	attrs.Policy = policy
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
func setTypeQuota(attrs *namespace.Attrs, storageType dfs.StorageType, limit int64) {
	if i := inode.StorageTypeQuotaIndex(storageType); i >= 0 {
		attrs.Quotas.Types[i] = convertQuota(limit)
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
	var children []uint64
	err := img.ReadDirEntries(func(entry *format.DirEntry) error {
		children = children[:0]
		err := refs.forEach(entry.Children, entry.RefChildren, func(r reference) {
			children = append(children, r.inode)
		})
		if err != nil {
			return err
		}

		if err := c.b.AddChildren(uint64(entry.Parent), children); err != nil {
			return err
		}
		return count(len(children))
	})
	if err != nil {
		return err
	}

	return img.LocateError(format.SectionDirEntries, c.b.FinishTree())
}
