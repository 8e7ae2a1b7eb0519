package namenode

import (
	"errors"
	"testing"

	"github.com/stretchr/testify/require"

	"redoubt/dfs"
	"redoubt/internal/protocol"
)

// failingGroups finds one group and then fails, like a composite mapping whose LDAP server is down.
type failingGroups struct{}

func (failingGroups) Groups(string) ([]string, error) {
	return []string{"local"}, errors.New("the directory is down")
}

// When a user's group lookup fails, ACL entries that restrict a group still deny access. Access
// that does not depend on group membership still works.
func TestFailedGroupLookupGrantsNothing(t *testing.T) {
	r := newTestCluster(t, 0, func(c *Config) { c.Groups = failingGroups{} })
	root := &protocol.Caller{User: "root"}
	_, err := r.Mkdirs(ctx, root, "/d", 0o777, true)
	require.NoError(t, err)
	for spec, allowed := range map[string]bool{
		"user::rwx,group::rwx,other::rwx":                                    true,
		"user::rwx,group::---,other::rwx":                                    false,
		"user::rwx,group::rwx,group:analysts:---,other::rwx":                 false,
		"user::rwx,group::rwx,group:analysts:rwx,other::rwx":                 true,
		"user::rwx,group::rwx,group:analysts:rwx,mask::r-x,other::rwx":       false,
		"user::rwx,user:dana:rwx,group::---,group:analysts:---,other::---":   true,
		"user::rwx,group::---,group:analysts:---,group:local:rwx,other::---": true,
	} {
		require.NoError(t, r.SetACL(ctx, root, "/d", mustParseACL(t, spec)))
		err := r.CheckAccess(&protocol.Caller{User: "dana"}, "/d", dfs.Write)
		require.Equal(t, !allowed, dfs.Is(err, dfs.Permission), "%s: %v", spec, err)
	}
}
