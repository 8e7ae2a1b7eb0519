package clientrpc

import (
	"testing"

	"github.com/stretchr/testify/require"

	"redoubt/dfs"
	"redoubt/internal/protocol"
	"redoubt/internal/wire/hadooprpc"
	pb "redoubt/internal/wire/hdfspb"
)

// emptyNameNode responds with an empty ACL status and a given list of snapshottable directories.
type emptyNameNode struct {
	NameNode
	dirs []dfs.SnapshottableDir
}

func (emptyNameNode) ACLStatus(*protocol.Caller, string) (*dfs.ACLStatus, error) {
	return new(dfs.ACLStatus), nil
}

func (n emptyNameNode) SnapshottableDirs(*protocol.Caller) ([]dfs.SnapshottableDir, error) {
	return n.dirs, nil
}

// Hadoop's client returns null for an absent field.
func TestResponsesOmitTheFieldsThatHadoopOmits(t *testing.T) {
	s := &server{nn: emptyNameNode{}}
	resp, err := s.getACLStatus(new(hadooprpc.Call), new(pb.PathRequest))
	require.NoError(t, err)
	require.Nil(t, resp.(*pb.GetAclStatusResponse).Result.Permission)

	for _, dirs := range [][]dfs.SnapshottableDir{nil, {}} {
		s.nn = emptyNameNode{dirs: dirs}
		resp, err = s.getSnapshottableDirs(new(hadooprpc.Call), nil)
		require.NoError(t, err)
		_, hasList := resp.(*pb.GetSnapshottableDirListingResponse)
		require.Equal(t, dirs != nil, hasList)
	}
}
