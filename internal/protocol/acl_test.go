package protocol

import (
	"testing"

	"github.com/stretchr/testify/require"

	"redoubt/dfs"
)

func TestExpandACLWithMode(t *testing.T) {
	require.Equal(t, []dfs.ACLEntry{{Type: dfs.ACLUser, Perm: 7}, {Type: dfs.ACLGroup, Perm: 5}, {Type: dfs.ACLOther, Perm: 1}}, ExpandACLWithMode(0o1751, nil))
	require.Equal(t, []dfs.ACLEntry{
		{
			Type: dfs.ACLUser,
			Perm: 7,
		},
		{Type: dfs.ACLUser, Perm: 6, Name: "bob"},
		{Type: dfs.ACLGroup, Perm: 1},
		{Type: dfs.ACLMask, Perm: 5},
		{Type: dfs.ACLOther, Perm: 0},
		{Type: dfs.ACLUser, Scope: dfs.ACLDefault, Perm: 7},
	}, ExpandACLWithMode(0o750, []dfs.ACLEntry{{Type: dfs.ACLUser, Perm: 6, Name: "bob"}, {Type: dfs.ACLGroup, Perm: 1},
		{Type: dfs.ACLUser, Scope: dfs.ACLDefault, Perm: 7}}))
}
