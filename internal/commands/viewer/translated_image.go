package viewer

import (
	"math"
	"path/filepath"
	"slices"

	"redoubt/dfs"
	"redoubt/fsimage"
	"redoubt/internal/hadoop/format"
	"redoubt/internal/namenode/namespace"
	"redoubt/vfs"
)

// translatedImage presents one of Redoubt's images as Hadoop would have saved its current tree. It
// lists the snapshots, but not their contents, which Redoubt stores in another way. It omits the
// keys that sign delegation tokens.
type translatedImage struct {
	format.Header
	ns   *namespace.State
	ids  []dfs.InodeID // of all inodes in the tree, sorted
	dirs []format.DirEntry
}

// translatedLayout is the layout version of Hadoop 3.4.
const translatedLayout = -67

// loadTranslatedImage loads a whole image into memory, as a NameNode does.
func loadTranslatedImage(path string) (*translatedImage, error) {
	file, err := fsimage.Open(vfs.OS(), filepath.Dir(path), filepath.Base(path), nil)
	if err != nil {
		return nil, err
	}
	defer file.Close()

	img := &translatedImage{ns: namespace.New(namespace.Options{}), ids: []dfs.InodeID{dfs.RootInodeID}}
	if err := img.ns.Restore(file); err != nil {
		return nil, err
	}

	// Walk the tree breadth first, to list its inodes and the children of each directory.
	for pending := []dfs.InodeID{dfs.RootInodeID}; len(pending) > 0; pending = pending[1:] {
		img.ns.SortChildren(pending[0])
		children, _ := img.ns.ListDir(nil, pending[0], "", math.MaxInt32)
		entry := format.DirEntry{Parent: pending[0]}
		for i := range children {
			entry.Children = append(entry.Children, children[i].ID)
			if children[i].Type == dfs.TypeDirectory {
				pending = append(pending, children[i].ID)
			}
		}
		if len(children) > 0 {
			img.ids = append(img.ids, entry.Children...)
			img.dirs = append(img.dirs, entry)
		}
	}
	slices.Sort(img.ids)

	counts := img.ns.Counts()
	img.Header = format.Header{
		Path:        path,
		Layout:      translatedLayout,
		LastInodeID: counts.NextInode - 1,
		NumInodes:   int64(len(img.ids)),
		NameSystem: format.NameSystem{
			NamespaceID: file.Info().Cluster.NamespaceID,
			TxID:        file.Info().TxID,
			GenStamp:    counts.NextStamp - 1,
			LastBlockID: counts.NextBlock - 1,
		},
	}
	return img, nil
}

func (img *translatedImage) HasSection(string) bool { return true }

func (img *translatedImage) ReadInodes(visit func(*format.Inode) error) error {
	for _, id := range img.ids {
		if err := visit(img.translateInode(id)); err != nil {
			return err
		}
	}
	return nil
}

func (img *translatedImage) ReadDirectories(visit func(*format.Inode) error) error {
	for _, entry := range img.dirs {
		if err := visit(img.translateInode(entry.Parent)); err != nil {
			return err
		}
	}
	return nil
}

func (img *translatedImage) translateInode(id dfs.InodeID) *format.Inode {
	src, _ := img.ns.Inode(id)
	dst := &format.Inode{
		ID:      id,
		Name:    []byte(img.ns.Name(id)),
		Owner:   src.Owner,
		Group:   src.Group,
		Mode:    src.Mode,
		ModTime: src.ModTime,
		ACL:     img.ns.ACL(id),
		XAttrs:  slices.Clone(img.ns.XAttrs(id)),
	}

	if src.IsDir() {
		img.translateDirectory(dst, &src)
	} else {
		img.translateFile(dst, &src)
	}
	dst.HasXAttrs = len(dst.XAttrs) > 0
	return dst
}

func (img *translatedImage) translateFile(dst *format.Inode, src *namespace.Inode) {
	dst.Type = format.File
	dst.AccessTime = src.AccessTime
	dst.BlockSize = src.BlockSize
	dst.StoragePolicy = src.Policy
	if src.EC != nil {
		dst.Striped, dst.ECPolicy = true, src.EC.ID
	} else {
		dst.Replication = src.Replication
	}

	for _, block := range img.ns.Blocks(nil, src.ID, 0, math.MaxInt64) {
		dst.Blocks = append(dst.Blocks, block.Block)
	}
	if open, ok := img.ns.LookupOpenFile(src.ID); ok {
		dst.UnderConstruction = true
		dst.ClientName = open.Holder
		dst.ClientMachine = open.Machine
	}
}

func (img *translatedImage) translateDirectory(dst *format.Inode, src *namespace.Inode) {
	dst.Type = format.Directory
	dst.NameQuota, dst.SpaceQuota = -1, -1
	if quota, ok := img.ns.Quota(src.ID); ok {
		dst.NameQuota, dst.SpaceQuota = quota.NSLimit, quota.DSLimit
	}

	summary, _ := img.ns.StartContentSummary(src.ID)
	for i, limit := range summary.Sum.TypeQuota {
		if limit >= 0 {
			dst.TypeQuotas = append(dst.TypeQuotas, format.TypeQuota{Type: dfs.QuotaTypes[i], Limit: limit})
		}
	}
	if src.ID == dfs.RootInodeID && dst.NameQuota < 0 {
		dst.NameQuota = math.MaxInt64
	}

	// Hadoop stores a directory's storage policy as an extended attribute.
	if src.Policy != 0 {
		dst.XAttrs = append(dst.XAttrs, dfs.XAttr{
			Space: dfs.XAttrSystem,
			Name:  format.StoragePolicyXAttr,
			Value: []byte{src.Policy},
		})
	}
}

func (img *translatedImage) ReadDirEntries(visit func(*format.DirEntry) error) error {
	for _, entry := range img.dirs {
		if err := visit(&entry); err != nil {
			return err
		}
	}
	return nil
}

func (img *translatedImage) ReadOpenFiles(visit func(*format.OpenFile) error) error {
	for _, open := range img.ns.ListOpenFiles(0, math.MaxInt32) {
		if path, ok := img.ns.Path(open.ID); ok {
			if err := visit(&format.OpenFile{Inode: open.ID, Path: path}); err != nil {
				return err
			}
		}
	}
	return nil
}

func (img *translatedImage) ReadSnapshots() (table format.SnapshotTable, err error) {
	for _, dir := range img.ns.SnapshottableDirs("") {
		table.Snapshottable = append(table.Snapshottable, dir.Status.ID)
		for _, snapshot := range img.ns.Snapshots(dir.Status.ID) {
			root := format.Inode{
				Type:       format.Directory,
				ID:         dir.Status.ID,
				Name:       []byte(snapshot.Status.Name),
				Owner:      snapshot.Status.Owner,
				Group:      snapshot.Status.Group,
				Mode:       snapshot.Status.Mode,
				ModTime:    snapshot.Status.ModTime,
				NameQuota:  -1,
				SpaceQuota: -1,
			}
			table.Snapshots = append(table.Snapshots, format.Snapshot{ID: int32(snapshot.Number), Root: root})
			table.NextID = max(table.NextID, int32(snapshot.Number)+1)
		}
	}
	return table, nil
}

func (img *translatedImage) ReadECPolicies() (policies []format.ECPolicy, err error) {
	all := slices.Clone(dfs.SystemECPolicies[:])
	for _, entry := range img.ns.ECPolicies() {
		if entry.Policy.ID >= dfs.FirstUserECPolicy {
			all = append(all, *entry.Policy)
		}
	}

	for _, policy := range all {
		policy.State = img.ns.ECPolicyState(&policy, "")
		policies = append(policies, format.ECPolicy{ECPolicy: policy})
	}
	return policies, nil
}

func (*translatedImage) ReadReferences(func(*format.Reference) error) error { return nil }
func (*translatedImage) ReadDiffs(func(*format.DiffList) error) error       { return nil }
func (*translatedImage) ReadSecrets() (format.Secrets, error)               { return format.Secrets{}, nil }

func (*translatedImage) ReadCaches() (format.Caches, error) {
	return format.Caches{NextDirectiveID: 1}, nil
}
