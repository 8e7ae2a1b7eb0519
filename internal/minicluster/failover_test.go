package minicluster_test

import (
	"fmt"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"redoubt/client"
	"redoubt/dfs"
	"redoubt/internal/minicluster"
	"redoubt/internal/namenode"
	"redoubt/internal/protocol"
)

// longElectionTimeout keeps a busy machine from deposing the leader, for tests that call it
// directly. A killed leader is still replaced immediately.
const longElectionTimeout = 5 * time.Second

// openHAClient returns a client that is configured with all NameNodes.
func openHAClient(t testing.TB, c *minicluster.Cluster) *client.Client {
	t.Helper()
	st, err := c.NameNode().FileInfo(&protocol.Caller{User: "anyone"}, "/", true)
	require.NoError(t, err)
	cl, err := client.Open(client.Config{NameNodes: c.RPCAddrs(), User: st.Owner})
	require.NoError(t, err)
	t.Cleanup(func() { cl.Close() })
	return cl
}

func TestStandbyDoesNotAnswerForCluster(t *testing.T) {
	c := startCluster(t, minicluster.Config{NameNodes: 3, Datanodes: 1, HTTPPort: -1, NameNode: func(cfg *namenode.Config) {
		cfg.Group.ElectionTimeout = longElectionTimeout
	}})
	active, standby := c.RPCAddrs()[c.Leader()], c.RPCAddrs()[(c.Leader()+1)%3]
	open := func(addrs ...string) *client.Client {
		cl, err := client.Open(client.Config{NameNodes: addrs, User: c.User()})
		require.NoError(t, err)
		t.Cleanup(func() { cl.Close() })
		return cl
	}
	_, err := open(standby).Admin().SetSafeMode(t.Context(), dfs.SafeModeEnter)
	require.NoError(t, err)

	on, err := open(standby, active).Admin().SetSafeMode(t.Context(), dfs.SafeModeGet)
	require.NoError(t, err)
	require.False(t, on)
	on, err = open(standby).Admin().SetSafeMode(t.Context(), dfs.SafeModeGet)
	require.NoError(t, err)
	require.True(t, on, "the standby still answers for itself")

	impatient, err := client.Open(client.Config{NameNodes: []string{standby}, User: c.User(), RetryTimeout: -1})
	require.NoError(t, err)
	defer impatient.Close()
	_, err = impatient.FsStats(t.Context())
	require.True(t, dfs.Is(err, dfs.Standby), "%v", err)
}

// The active NameNode is killed while files are being written. The writers see only a pause, and no
// acknowledged data is lost.
func TestWritesSurviveActiveNameNodeKill(t *testing.T) {
	c := startCluster(t, minicluster.Config{NameNodes: 3, Datanodes: 3, HTTPPort: -1})
	cl := openHAClient(t, c)
	const writers = 4
	var done atomic.Bool
	var wg sync.WaitGroup
	var mu sync.Mutex
	var gap time.Duration
	last, files := time.Now(), map[string][]byte{}
	for w := range writers {
		wg.Go(func() {
			for i := 0; !done.Load(); i++ {
				path, data := fmt.Sprintf("/w%d/f%d", w, i), randomBytes(1000+i)
				writeFile(t, cl, path, data)
				mu.Lock()
				files[path] = data
				now := time.Now()
				gap, last = max(gap, now.Sub(last)), now
				mu.Unlock()
			}
		})
	}
	written := func(n int) func() bool {
		return func() bool {
			mu.Lock()
			defer mu.Unlock()
			return len(files) >= n
		}
	}
	require.Eventually(t, written(20), time.Minute, time.Millisecond)
	old := c.Leader()
	mu.Lock()
	before := len(files)
	gap = 0
	mu.Unlock()
	c.NameNodeHandle(old).Kill()
	require.Eventually(t, written(before+20), time.Minute, time.Millisecond)
	done.Store(true)
	wg.Wait()
	require.NotEqual(t, old, c.Leader())
	require.Empty(t, c.NameNode().SafeModeText())
	for path, want := range files {
		require.Equal(t, want, mustReadFile(t, cl, path), path)
	}
	t.Logf("%d files; longest gap without any success %v", len(files), gap.Round(time.Millisecond))
}
