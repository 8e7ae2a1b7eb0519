package server

import (
	"context"
	"io"
	"path"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"redoubt/blockstore"
	"redoubt/dfs"
	"redoubt/internal/datanode"
	"redoubt/internal/namecopy"
	"redoubt/internal/protocol"
	"redoubt/internal/protocol/feature"
	"redoubt/internal/test/simnet"
	"redoubt/internal/wire/control"
	"redoubt/internal/wire/hadooprpc"
	"redoubt/vfs"
)

func TestOnlyCopiesAreServedBeforeTheNameNodeResponds(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const nameNodeAddr = "127.0.0.1:8020"
		host := simnet.NewNetwork(0, 1, nil).NewHost("127.0.0.1")
		s, err := Start(t.Context(), Config{HTTP: "-", Listen: host.Listen, DataNode: datanode.Config{
			FS: vfs.NewMem(), Volumes: []blockstore.VolumeConfig{{Dir: "/d1"}},
			NameNodes: []string{nameNodeAddr}, Dial: host.Dial, Superuser: "hdfs",
		}})
		require.NoError(t, err)
		defer s.Close()
		as := func(user string) control.ClientConfig {
			return control.ClientConfig{Addr: s.RPCAddr().String(), User: user, Dial: host.Dial}
		}

		for user, isAllowed := range map[string]bool{"hdfs": true, "alice": false} {
			copies := control.NewNameCopyClient(as(user))
			_, err := copies.ListNameCopies(t.Context())
			require.Equal(t, isAllowed, err == nil, "%s: %v", user, err)
			require.Equal(t, !isAllowed, dfs.Is(err, dfs.Permission))
			require.NoError(t, copies.Close())
		}

		arrays := control.NewArrayClient(as("hdfs"))
		defer arrays.Close()
		answered := make(chan error, 1)
		go func() {
			_, err := arrays.ArrayStatus(t.Context(), &control.ArrayStatusRequest{})
			answered <- err
		}()
		time.Sleep(5 * time.Second)
		require.Empty(t, answered)

		l, err := host.Listen(t.Context(), nameNodeAddr)
		require.NoError(t, err)
		nameNode := &hadooprpc.Server{}
		control.HandleNameNodeProtocol(nameNode, &fakeNameNode{})
		go func() { _ = nameNode.Serve(l) }() // it ends when the test closes the server
		defer nameNode.Close()
		require.NoError(t, <-answered)
	})
}

// A DataNode exits with this advice, so a port that the system has chosen would be wrong by the
// time the user follows it.
func TestRestoreAdviceNamesOnlyLastingAddress(t *testing.T) {
	for rpc, want := range map[string]string{
		"127.0.0.1:9867": "recover --from 127.0.0.1:9867 on",
		"127.0.0.1:0":    "recover --from HOST:PORT on",
	} {
		synctest.Test(t, func(t *testing.T) {
			const nameNodeAddr = "127.0.0.1:8020"
			host := simnet.NewNetwork(0, 1, nil).NewHost("127.0.0.1")
			l, err := host.Listen(t.Context(), nameNodeAddr)
			require.NoError(t, err)
			nameNode := &hadooprpc.Server{}
			control.HandleNameNodeProtocol(nameNode, &fakeNameNode{})
			go func() { _ = nameNode.Serve(l) }() // it ends when the test closes the server
			defer nameNode.Close()

			// The volume belongs to another cluster, and has a copy of its namespace.
			disk, volumes := vfs.NewMem(), []blockstore.VolumeConfig{{Dir: "/d1"}}
			old := dfs.ClusterInfo{ClusterID: "CID-old", PoolID: "BP-old", NamespaceID: 1}
			store, err := blockstore.Open(blockstore.Config{FS: disk, Volumes: volumes, Cluster: old})
			require.NoError(t, err)
			require.NoError(t, store.Close())
			copyDir := path.Join("/d1/current", old.PoolID, namecopy.DirName)
			require.NoError(t, disk.MkdirAll(copyDir))
			manifest := path.Join(copyDir, namecopy.ManifestName)
			require.NoError(t, disk.Publish(manifest, func(io.Writer) error { return nil }))

			s, err := Start(t.Context(), Config{RPC: rpc, HTTP: "-", Listen: host.Listen, DataNode: datanode.Config{
				FS: disk, Volumes: volumes, NameNodes: []string{nameNodeAddr}, Dial: host.Dial,
			}})
			require.NoError(t, err)
			defer s.Close()
			<-s.Done()

			require.ErrorContains(t, s.Err(), want)
			require.ErrorContains(t, s.Err(), "with the NameNode's settings, such as --name-dir")
			require.ErrorContains(t, s.Err(), "Other DataNodes may have newer copies")
		})
	}
}

// followedNameNode commands its DataNode to follow, and counts the passes.
type followedNameNode struct {
	fakeNameNode
	control.NameCopies
	passes atomic.Int64
}

func (nn *followedNameNode) Heartbeat(context.Context, *control.HeartbeatRequest) (*control.HeartbeatReply, error) {
	follow := protocol.NameCopyCommand{Action: protocol.NameCopyFollow}
	return &control.HeartbeatReply{Active: true, Level: feature.Latest, NameCopy: follow}, nil
}

func (nn *followedNameNode) ListNameCopies(
	context.Context, *control.ListNameCopiesRequest,
) (*control.ListNameCopiesReply, error) {
	nn.passes.Add(1)
	return &control.ListNameCopiesReply{}, nil
}

func TestEveryCleanStopBeginsWithAPass(t *testing.T) {
	for name, stop := range map[string]func(*Server){
		"signal":           func(s *Server) { _ = s.Close() }, // Close never fails
		"shutdownDatanode": func(s *Server) { s.beginShutdown(false) },
		"upgrade":          func(s *Server) { s.beginShutdown(true) },
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				const nameNodeAddr = "127.0.0.1:8020"
				host := simnet.NewNetwork(0, 1, nil).NewHost("127.0.0.1")
				l, err := host.Listen(t.Context(), nameNodeAddr)
				require.NoError(t, err)
				nn, nameNode := &followedNameNode{}, &hadooprpc.Server{}
				control.HandleNameNodeProtocol(nameNode, nn)
				go func() { _ = nameNode.Serve(l) }() // it ends when the test closes the server
				defer nameNode.Close()

				s, err := Start(t.Context(), Config{HTTP: "-", Listen: host.Listen, DataNode: datanode.Config{
					FS: vfs.NewMem(), Volumes: []blockstore.VolumeConfig{{Dir: "/d1"}},
					NameNodes: []string{nameNodeAddr}, Dial: host.Dial,
				}})
				require.NoError(t, err)
				time.Sleep(1500 * time.Millisecond) // between two regular passes

				before := nn.passes.Load()
				stop(s)
				<-s.Done()
				require.Equal(t, before+1, nn.passes.Load())
			})
		})
	}
}
