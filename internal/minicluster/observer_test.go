package minicluster_test

import (
	"bytes"
	"context"
	"fmt"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"redoubt/client"
	"redoubt/dfs"
	"redoubt/internal/minicluster"
	"redoubt/internal/namenode"
	"redoubt/internal/wire/hadooprpc"
	"redoubt/internal/wire/hdfspb"
	"redoubt/internal/wire/hdfsrpc"
)

// auditLogs collects the audit log of each NameNode.
type auditLogs struct {
	mu     sync.Mutex
	byName map[string]*bytes.Buffer
}

type auditWriter struct {
	a    *auditLogs
	name string
}

func (w auditWriter) Write(b []byte) (int, error) {
	w.a.mu.Lock()
	defer w.a.mu.Unlock()
	return w.a.byName[w.name].Write(b)
}

func (a *auditLogs) countEntriesForCommand(name, command string) int {
	a.mu.Lock()
	defer a.mu.Unlock()
	return strings.Count(a.byName[name].String(), "cmd="+command+"\t")
}

func mkdir(t *testing.T, cl *client.Client, path string) {
	t.Helper()
	err := cl.Mkdirs(t.Context(), path, client.MkdirsOptions{NoParents: true})
	require.NoError(t, err)
}

// startClusterWithObserver starts three NameNodes, one of them an observer, and returns the
// observer's index.
func startClusterWithObserver(t *testing.T, datanodes int) (c *minicluster.Cluster, a *auditLogs, observer int) {
	a = &auditLogs{byName: map[string]*bytes.Buffer{}}
	c = startCluster(t, minicluster.Config{NameNodes: 3, Datanodes: datanodes, HTTPPort: -1, NameNode: func(cfg *namenode.Config) {
		a.byName[cfg.Group.Name] = new(bytes.Buffer)
		cfg.Audit = auditWriter{a, cfg.Group.Name}
		cfg.Group.ElectionTimeout = longElectionTimeout
	}})
	observer = (c.Leader() + 1) % 3
	require.NoError(t, c.NameNodeAt(observer).TransitionToObserver(t.Context()))
	require.Equal(t, dfs.HAObserver, c.NameNodeAt(observer).State())
	require.Error(t, c.NameNode().TransitionToObserver(t.Context()), "the leader can't be one")
	return c, a, observer
}

// A client that reads from an observer NameNode sees its own writes immediately, and keeps working
// when the observer goes away.
func TestReadsFromObserver(t *testing.T) {
	c, audit, at := startClusterWithObserver(t, 1)
	name := fmt.Sprint("nn", at+1)
	cl, err := client.Open(client.Config{NameNodes: c.RPCAddrs(), User: rootDirOwner(t, c), Observers: client.ObserverConfig{Read: true}})
	require.NoError(t, err)
	defer cl.Close()
	made := 0
	change := func() {
		made++
		dir := fmt.Sprint("/d", made)
		mkdir(t, cl, dir)
		_, err := cl.Stat(t.Context(), dir)
		require.NoError(t, err, "own changes are seen")
	}
	require.Eventually(t, func() bool {
		change()
		return audit.countEntriesForCommand(name, "getfileinfo") >= 20
	}, time.Minute, time.Nanosecond)
	require.Zero(t, audit.countEntriesForCommand(name, "mkdirs"))
	writeFile(t, cl, "/f", []byte("hello"))
	require.Equal(t, []byte("hello"), mustReadFile(t, cl, "/f"))

	c.NameNodeHandle(at).Kill()
	for range 5 {
		change()
	}
}

func TestObserverResponsesMatchHDFS(t *testing.T) {
	c, _, at := startClusterWithObserver(t, 1)
	ctx := t.Context()
	observer := c.NameNodeAt(at)
	ask := func(ctx context.Context, seen *hadooprpc.LastSeenTxID, method string, req hadooprpc.Marshaler) error {
		conn, err := hadooprpc.Dial(ctx, c.RPCAddrs()[at], hadooprpc.Options{User: rootDirOwner(t, c), Protocol: hdfspb.ClientProtocol, Seen: seen})
		require.NoError(t, err)
		defer conn.Close()
		return conn.Call(ctx, hadooprpc.Target{Protocol: hdfspb.ClientProtocol, Version: hdfsrpc.Version, Method: method}, req, nil)
	}
	root := &hdfspb.PathRequest{Src: new("/")}
	seen := func(id dfs.TxID) *hadooprpc.LastSeenTxID {
		s := new(hadooprpc.LastSeenTxID)
		s.RaiseTo(int64(id))
		return s
	}

	require.ErrorContains(t, ask(ctx, nil, "getFileInfo", root), "StandbyException: Observer Node received request without stateId")
	s := seen(0)
	require.NoError(t, ask(ctx, s, "getFileInfo", root))
	require.LessOrEqual(t, s.Load(), int64(c.NameNode().AppliedTxID()))
	require.Positive(t, s.Load())
	require.ErrorContains(
		t,
		ask(ctx, seen(observer.AppliedTxID()+10_000_000), "getFileInfo", root),
		"RetriableException: Observer Node is too far behind: serverStateId = ",
	)
	for _, method := range []string{"msync", "getQuotaUsage", "delete"} {
		require.ErrorContains(t, ask(ctx, s, method, root), "StandbyException", method)
	}

	// A read waits until the observer has caught up.
	cl := openHAClient(t, c)
	mkdir(t, cl, "/a")
	want := c.NameNode().AppliedTxID() + 3
	readDone := make(chan error, 1)
	go func() { readDone <- ask(ctx, seen(want), "getFileInfo", root) }()
	for i := range 3 {
		require.Empty(t, readDone)
		mkdir(t, cl, fmt.Sprint("/a/", i))
	}
	require.NoError(t, <-readDone)
	require.GreaterOrEqual(t, observer.AppliedTxID(), want)

	// Only the leader knows the locations of a block under construction.
	w, err := cl.Create(ctx, "/open", client.CreateOptions{})
	require.NoError(t, err)
	defer w.Close()
	_, err = w.Write([]byte("x"))
	require.NoError(t, err)
	require.NoError(t, w.Flush())
	s = seen(c.NameNode().AppliedTxID())
	err = ask(ctx, s, "getBlockLocations", &hdfspb.GetBlockLocationsRequest{Src: new("/open"), Offset: new(uint64(0)), Length: new(uint64(1))})
	if err != nil { // no error if a DataNode has already reported the block to the observer
		require.ErrorContains(t, err, "ObserverRetryOnActiveException: Zero blocklocations for /open")
	}
}
