package namespace

import (
	"testing"

	"github.com/stretchr/testify/require"

	"redoubt/dfs"
	"redoubt/internal/namenode/namespace/inode"
	"redoubt/internal/namenode/namespace/op"
	"redoubt/internal/protocol"
)

func newCreateZoneOp(dir dfs.InodeID) *op.SetXAttr {
	return &op.SetXAttr{
		Target: dir,
		Flags:  op.XAttrCreate | op.XAttrZone | op.XAttrRequireEmptyDir,
		Space:  dfs.XAttrRaw,
		Name:   protocol.ZoneXAttr,
		Value:  []byte("\x08\x02\x10\x02\x1a\x01k"),
	}
}

func newEncryptedCreateOp(dir dfs.InodeID, name, key string) *op.Create {
	return &op.Create{Parent: dir, Names: []string{name}, Mode: 0o644, Owner: "u", Holder: "h", Flags: protocol.CreateFlagCreate | protocol.CreateFlagOverwrite,
		Replication: 1, BlockSize: 1 << 20, Key: []byte(key)}
}

func (tn *testNamespace) pathPermissionHash(path string) uint64 {
	ino, _ := tn.s.Inode(tn.inodeID(path))
	return tn.s.PathPermissionHash(&ino)
}

func (tn *testNamespace) listEncryptionZones() (list []dfs.InodeID) {
	tn.s.tree.ForEachEncryptionZone(0, func(id dfs.InodeID) bool {
		list = append(list, id)
		return true
	})
	return list
}

func buildGoldenEncryptionZoneState(t *testing.T) *testNamespace {
	h := newTestNamespace(t)
	for _, dir := range []string{"/zone", "/gone", "/older"} {
		h.mkdir(dir)
	}
	h.mustApply(newCreateZoneOp(h.inodeID("/zone")))
	h.mustApply(newCreateZoneOp(h.inodeID("/gone")))
	// Set the zone's xattr without registering the zone, as older releases did.
	older := newCreateZoneOp(h.inodeID("/older"))
	older.Flags = op.XAttrCreate
	h.mustApply(older)
	for _, dir := range []string{"/zone", "/gone", "/older"} {
		o := newEncryptedCreateOp(h.inodeID(dir), "f", "first")
		// With a permission hash in the op, the golden log also detects any change in how paths
		// inside an encryption zone are hashed.
		o.Auth = h.pathPermissionHash(dir)
		h.mustApply(o)
	}
	h.mustApply(newEncryptedCreateOp(h.inodeID("/zone"), "f", "second"))
	h.mustApply(&op.Delete{Parent: dfs.RootInodeID, Name: "gone", Recursive: true})
	return h
}

func TestEncryptionZonesMatchGoldenImage(t *testing.T) {
	h := buildGoldenEncryptionZoneState(t)
	checkGoldenLogReplay(t, goldenZones, h)
	h.s = checkGoldenImageLoads(t, goldenZones, h)
	key, _ := inode.FindRawXAttr(h.s.XAttrs(h.inodeID("/zone/f")), protocol.FileKeyXAttr)
	require.Equal(t, "second", string(key))
	require.Equal(t, []dfs.InodeID{h.inodeID("/zone")}, h.listEncryptionZones())
}

// A create or rename races with the creation of an encryption zone: both are authorized before
// either is applied. The later op must fail, or the zone would contain a file without a key.
func TestCreateConflictsWithNewEncryptionZone(t *testing.T) {
	h := newTestNamespace(t)
	h.mkdir("/a")
	h.mkdir("/b")
	outside := h.writeFile("/outside", 1)
	unencrypted := newEncryptedCreateOp(h.inodeID("/a"), "f", "")
	unencrypted.Auth = h.pathPermissionHash("/a")
	move := &op.Rename{Head: op.Head{Auth: h.pathPermissionHash("/outside")}, SrcParent: dfs.RootInodeID, SrcName: "outside", Source: outside,
		DstParent: h.inodeID("/a"), DstName: "g", DstAuth: h.pathPermissionHash("/a")}
	h.mustApply(newCreateZoneOp(h.inodeID("/a")))
	for _, late := range []op.Op{unencrypted, move} {
		_, err := h.apply(late)
		require.True(t, dfs.Is(err, dfs.Conflict), "%s: %v", late.Kind(), err)
	}

	zone := newCreateZoneOp(h.inodeID("/b"))
	zone.Auth = h.pathPermissionHash("/b")
	h.writeFile("/b/f", 1)
	_, err := h.apply(zone)
	require.ErrorContains(t, err, "non-empty directory")
}

// Setting the encryption zone xattr without registering the zone must not change a path's
// permission hash, because older logs do that and must replay unchanged.
func TestZoneXAttrInOldLogReplaysUnchanged(t *testing.T) {
	h := newTestNamespace(t)
	h.mkdir("/a")
	before, o := h.pathPermissionHash("/a"), newCreateZoneOp(h.inodeID("/a"))
	o.Flags = op.XAttrCreate
	h.mustApply(o)
	require.Equal(t, before, h.pathPermissionHash("/a"))
}
