package namespace

import (
	"testing"

	"github.com/stretchr/testify/require"

	"redoubt/dfs"
	"redoubt/internal/namenode/namespace/op"
)

// Another client may create the directories after the NameNode has prepared the edit.
func TestCreateNamesDirectoryThatAppearedAtItsPath(t *testing.T) {
	tn, names := newTestNamespace(t), []string{"a", "b"}
	_, err := tn.apply(&op.Mkdirs{Parent: dfs.RootInodeID, Names: names, Mode: 0o755, Owner: "o", CreateParent: true})
	require.NoError(t, err)

	_, err = tn.apply(&op.Create{Parent: dfs.RootInodeID, Names: names, Mode: 0o644, Owner: "o", Holder: "h"})
	var failure *dfs.Error
	require.ErrorAs(t, err, &failure)
	require.Equal(t, "/a/b already exists as a directory", failure.Msg)
}
