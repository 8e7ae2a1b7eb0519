package namenode

import (
	"flag"
	"fmt"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"redoubt/dfs"
	"redoubt/internal/namenode/journal"
	"redoubt/internal/namenode/namespace"
	"redoubt/internal/namenode/namespace/op"
	"redoubt/internal/protocol"
	"redoubt/internal/protocol/feature"
	"redoubt/vfs"
)

var (
	manyDir   = flag.String("many.dir", "", "where TestManyFiles makes a name directory")
	manyFiles = flag.Int("many.files", 1000, "files in it")
)

// TestManyFiles generates a name directory for benchmarks, with as many empty files as the
// -many.files flag says. It bypasses RPC and the edit log, which would take a minute for five
// million files.
func TestManyFiles(t *testing.T) {
	dir := *manyDir
	if dir == "" {
		dir = t.TempDir()
	}
	state := namespace.New(namespace.Options{Mode: 0o755, Time: time.Now().UnixMilli(), FeatureLevel: feature.Latest})
	rec := []byte(nil)
	do := func(o op.Op) any {
		rec = op.Encode(rec[:0], o)
		result, err := state.Apply(0, rec)
		require.NoError(t, err)
		return result
	}
	parent := dfs.RootInodeID
	for i := range *manyFiles {
		if i%1000 == 0 {
			do(&op.Mkdirs{Parent: dfs.RootInodeID, Names: []string{fmt.Sprint("dir", i/1000)}, Mode: 0o755, Owner: "me"})
			parent = dfs.RootInodeID + 1 + dfs.InodeID(i+i/1000)
		}
		made := do(&op.Create{Parent: parent, Names: []string{fmt.Sprintf("part-%07d.parquet", i)}, Mode: 0o644, Owner: "me", Holder: "me",
			Flags: protocol.CreateFlagCreate, Replication: 3, BlockSize: 128 << 20})
		do(&op.Close{File: made.(*op.CreateResult).Status.ID, Holder: "me"})
	}
	require.NoError(
		t,
		journal.FormatWithInitialState(
			vfs.OS(),
			[]string{dir},
			NewClusterIdentity("", time.Now()),
			&privateCheckpointView{state.NewCheckpointView(), state},
			*manyDir != "",
		),
	)
}
