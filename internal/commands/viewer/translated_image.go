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
// lists the snapshots, but not their contents, which Redoubt stores in another way. It omits the keys
// that sign delegation tokens.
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
			img.ids, img.dirs = append(img.ids, entry.Children...), append(img.dirs, entry)
		}
	}
	slices.Sort(img.ids)
	counts := img.ns.Counts()
	img.Header = format.Header{
		Path: path, Layout: translatedLayout, LastInodeID: counts.NextInode - 1, NumInodes: int64(len(img.ids)),
		NameSystem: format.NameSystem{
			NamespaceID: file.Info().Cluster.NamespaceID, TxID: file.Info().TxID,
			GenStamp: counts.NextStamp - 1, LastBlockID: counts.NextBlock - 1,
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
	n, _ := img.ns.Inode(id)
	in := &format.Inode{
		ID: id, Name: []byte(img.ns.Name(id)), Owner: n.Owner, Group: n.Group,
		Mode: n.Mode, ModTime: n.ModTime, ACL: img.ns.ACL(id), XAttrs: slices.Clone(img.ns.XAttrs(id)),
	}
	if n.IsDir() {
		img.translateDirectory(in, &n)
	} else {
		img.translateFile(in, &n)
	}
	in.HasXAttrs = len(in.XAttrs) > 0
	return in
}

func (img *translatedImage) translateFile(in *format.Inode, n *namespace.Inode) {
	in.Type, in.AccessTime, in.BlockSize, in.StoragePolicy = format.File, n.AccessTime, n.BlockSize, n.Policy
	if n.EC != nil {
		in.Striped, in.ECPolicy = true, n.EC.ID
	} else {
		in.Replication = n.Replication
	}
	for _, b := range img.ns.Blocks(nil, n.ID, 0, math.MaxInt64) {
		in.Blocks = append(in.Blocks, b.Block)
	}
	if open, ok := img.ns.LookupOpenFile(n.ID); ok {
		in.UnderConstruction, in.ClientName, in.ClientMachine = true, open.Holder, open.Machine
	}
}

func (img *translatedImage) translateDirectory(in *format.Inode, n *namespace.Inode) {
	in.Type, in.NameQuota, in.SpaceQuota = format.Directory, -1, -1
	if quota, ok := img.ns.Quota(n.ID); ok {
		in.NameQuota, in.SpaceQuota = quota.NSLimit, quota.DSLimit
	}
	summary, _ := img.ns.StartContentSummary(n.ID)
	for i, limit := range summary.Sum.TypeQuota {
		if limit >= 0 {
			in.TypeQuotas = append(in.TypeQuotas, format.TypeQuota{Type: dfs.QuotaTypes[i], Limit: limit})
		}
	}
	if n.ID == dfs.RootInodeID && in.NameQuota < 0 {
		in.NameQuota = math.MaxInt64
	}
	if n.Policy != 0 {
		in.XAttrs = append(in.XAttrs, dfs.XAttr{Space: dfs.XAttrSystem, Name: format.StoragePolicyXAttr, Value: []byte{n.Policy}})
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
		for _, s := range img.ns.Snapshots(dir.Status.ID) {
			root := format.Inode{
				Type: format.Directory, ID: dir.Status.ID, Name: []byte(s.Status.Name), Owner: s.Status.Owner,
				Group: s.Status.Group, Mode: s.Status.Mode, ModTime: s.Status.ModTime, NameQuota: -1, SpaceQuota: -1,
			}
			table.Snapshots = append(table.Snapshots, format.Snapshot{ID: int32(s.Number), Root: root})
			table.NextID = max(table.NextID, int32(s.Number)+1)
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
	for _, p := range all {
		p.State = img.ns.ECPolicyState(&p, "")
		policies = append(policies, format.ECPolicy{ECPolicy: p})
	}
	return policies, nil
}

func (*translatedImage) ReadReferences(func(*format.Reference) error) error { return nil }
func (*translatedImage) ReadDiffs(func(*format.DiffList) error) error       { return nil }
func (*translatedImage) ReadSecrets() (format.Secrets, error)               { return format.Secrets{}, nil }

func (*translatedImage) ReadCaches() (format.Caches, error) {
	return format.Caches{NextDirectiveID: 1}, nil
}
