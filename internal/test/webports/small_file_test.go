package webports

import (
	"fmt"
	"io/fs"
	"math"
	"net/http"
	"os"
	"path/filepath"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"redoubt/client"
	"redoubt/internal/commands/shell"
	dataserver "redoubt/internal/datanode/server"
	"redoubt/internal/minicluster"
	"redoubt/internal/namenode"
	"redoubt/internal/test/faultfs"
	"redoubt/vfs"
)

// countSyncs returns a disk that adds its syncs to count.
func countSyncs(disk vfs.FS, count *atomic.Int64) vfs.FS {
	counted := faultfs.New(disk)
	counted.SetHook(func(op faultfs.Op) faultfs.Fault {
		if op.Kind == faultfs.Sync || op.Kind == faultfs.SyncDir {
			count.Add(1)
		}
		return faultfs.Fault{}
	})
	return counted
}

func TestSmallFileTakesTwoSyncs(t *testing.T) {
	var nameSyncs, dataSyncs atomic.Int64
	c := minicluster.Start(t, minicluster.Config{
		Datanodes: 1,
		NameNode:  func(cfg *namenode.Config) { cfg.FS = countSyncs(cfg.FS, &nameSyncs) },
		DataNode: func(_ int, cfg *dataserver.Config) {
			cfg.DataNode.FS = countSyncs(cfg.DataNode.FS, &dataSyncs)
		},
	})
	data := strings.Repeat("x", 4096)
	env := newClientEnv(t, c, map[string]string{})
	local := filepath.Join(env.Dir, "f")
	require.NoError(t, os.WriteFile(local, []byte(data), 0o600))
	require.NoError(t, c.Client().SetPermission(t.Context(), "/", 0o777))

	for name, write := range map[string]func(path string){
		"client": func(path string) {
			err := c.Client().WriteFile(t.Context(), path, []byte(data), client.CreateOptions{})
			require.NoError(t, err)
		},
		"shell": func(path string) { runCommand(t, env, 0, shell.Run, "-put", local, c.URI()+path) },
		"WebHDFS": func(path string) {
			url := c.WebURL() + "/webhdfs/v1" + path + "?op=CREATE&user.name=alice"
			req, err := http.NewRequest(http.MethodPut, url, strings.NewReader(data))
			require.NoError(t, err)
			defer http.DefaultClient.CloseIdleConnections()
			resp, err := http.DefaultClient.Do(req)
			require.NoError(t, err)
			require.NoError(t, resp.Body.Close())
			require.Equal(t, http.StatusCreated, resp.StatusCode)
		},
	} {
		// Background work can add syncs to any one write, so take the minimum. A checkpoint, or a
		// delay of the heartbeat that enables the write-ahead log, affects many writes in a row.
		fewest := [2]int64{math.MaxInt64, math.MaxInt64}
		deadline := time.Now().Add(2 * time.Minute)
		for i := 0; i < 30 || max(fewest[0], fewest[1]) > 1 && time.Now().Before(deadline); i++ {
			file := fmt.Sprint(name, i)
			nameSyncs.Store(0)
			dataSyncs.Store(0)
			write("/" + file)
			fewest = [2]int64{min(fewest[0], nameSyncs.Load()), min(fewest[1], dataSyncs.Load())}
			got, err := fs.ReadFile(c.FS(), file)
			require.NoError(t, err)
			require.Equal(t, data, string(got))
		}
		require.Equal(t, [2]int64{1, 1}, fewest, "%s: syncs of the NameNode and the DataNode", name)
	}
}
