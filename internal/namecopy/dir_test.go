package namecopy

import (
	"io"
	"testing"

	"github.com/stretchr/testify/require"

	"redoubt/dfs"
	"redoubt/internal/protocol"
	"redoubt/internal/test/golden"
	"redoubt/vfs"
)

// The tests of pulls and restores are in package journal, which writes the files that they need.

// A copy may be all that is left of a namespace, so every later release must read its manifest.
func TestManifestOfRelease080StaysReadable(t *testing.T) {
	want := protocol.NameManifest{
		ID:            "/copy",
		Cluster:       dfs.ClusterInfo{ClusterID: "CID-a", PoolID: "BP-a", NamespaceID: 7},
		Epochs:        []protocol.EpochStart{{Epoch: 1 << 32, First: 1}, {Epoch: 2<<32 | 5, First: 401}},
		TxID:          930,
		EditedAt:      1_799_000_000_000,
		BlockIDFloor:  1 << 30,
		GenStampFloor: 2000,
		Image:         protocol.NameFile{Name: "fsimage_0000000000000000400", Size: 1234},
		Segments:      []protocol.NameFile{{Name: "edits_inprogress_0000000000000000401", Size: 70_000}},
	}

	dir := Dir{FS: vfs.NewMem(), Path: want.ID}
	manifest := dir.Path + "/" + ManifestName
	require.NoError(t, dir.FS.MkdirAll(dir.Path))
	require.NoError(t, dir.writeManifest(want))
	written, err := vfs.ReadFile(dir.FS, manifest, maxManifestSize)
	require.NoError(t, err)

	frozen := golden.ReadOrCreateFrozenFile(t, "testdata/manifest-0.8.0", written)
	require.NoError(t, dir.FS.Publish(manifest, func(w io.Writer) error {
		_, err := w.Write(frozen)
		return err
	}))

	got, err := dir.Describe()
	require.NoError(t, err)
	require.Equal(t, want, *got)
}
