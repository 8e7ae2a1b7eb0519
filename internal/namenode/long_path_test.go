package namenode

import (
	"fmt"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"redoubt/dfs"
	"redoubt/internal/namenode/namespace"
	"redoubt/internal/protocol"
)

func TestCallsOnVeryLongPathsAreLimitedPerUser(t *testing.T) {
	for _, half := range []string{strings.Repeat("/d", dfs.MaxPathDepth/2), strings.Repeat("/"+strings.Repeat("€", 80), 60)} {
		runClusterTest(t, func(t *testing.T, r *testCluster) {
			r.mkdir("root", "/a"+half, 0o755)
			r.mkdir("root", "/b"+half, 0o755)
			var byID string
			r.readNamespace(func(ns *namespace.State) {
				var w namespace.ResolvedPath
				require.NoError(t, ns.ResolvePath(&w, strings.Split("b"+half, "/")))
				byID = fmt.Sprint("/.reserved/.inodes/", uint64(w.Last().ID))
			})
			resolve := func(user, path string) (*request, error) {
				req, err := r.beginRequest(asUser(user))
				require.NoError(t, err)
				r.readNamespace(func(*namespace.State) { err = req.resolvePathLocked(&req.walk, path) })
				return req, err
			}
			short, _ := resolve("alice", byID)
			require.Nil(t, short.longPath)
			require.NoError(t, r.Rename2(ctx, asUser("root"), "/b", "/a"+half+"/b", protocol.RenameOptions{}))

			var last *request
			var err error
			for range maxLongPathCallsPerUser {
				last, err = resolve("alice", byID)
				require.NoError(t, err)
			}
			for _, path := range []string{byID, strings.Repeat("/d", dfs.MaxPathDepth+1)} {
				_, err = resolve("alice", path)
				requireErrorKind(t, err, dfs.Retriable, "calls in progress")
			}
			err = r.Rename2(ctx, asUser("alice"), "/a/f", byID+"/f", protocol.RenameOptions{})
			requireErrorKind(t, err, dfs.Retriable, "calls in progress")
			_, err = resolve("alice", "/a"+half)
			require.NoError(t, err)
			_, err = resolve("bob", byID)
			require.NoError(t, err)
			r.endRequest(last)
			_, err = resolve("alice", byID)
			require.NoError(t, err)
		})
	}
}
