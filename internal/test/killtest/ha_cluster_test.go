package killtest

import (
	"context"
	"fmt"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"redoubt/dfs"
	"redoubt/fsimage"
	"redoubt/internal/lab/process"
	"redoubt/internal/site"
	"redoubt/internal/wire/control"
	"redoubt/internal/wire/hadooprpc"
	"redoubt/internal/wire/hdfspb"
	"redoubt/vfs"
)

// haCluster is a cluster with a Raft group of NameNodes, each in its own process. Its clients know
// all of them.
type haCluster struct {
	*testCluster
	journalNode *process.Server // third Raft voter if there are two NameNodes; otherwise nil
	network     *virtualNetwork // simulated network between the NameNodes; nil if all use loopback
}

// startHACluster starts a cluster with the given numbers of NameNodes and DataNodes. Two NameNodes
// also get a JournalNode.
func startHACluster(t *testing.T, members, datanodes int) *haCluster {
	dir, network := tempDirKeptOnFailure(t), newVirtualNetwork(t)
	secret := filepath.Join(dir, "secret")
	require.NoError(t, os.WriteFile(secret, []byte("NameNodes know each other by this"), 0o600))
	cfg := process.ClusterConfig{
		NameNodes: members, DataNodes: datanodes, Hosts: map[string]process.Host{},
		Settings: []string{"redoubt.ha.secret.file=" + secret},
	}
	if network != nil {
		for i := range members {
			cfg.Hosts[fmt.Sprint("nn", i+1)] = network.addHost(t, i+1)
		}
		for i := range datanodes {
			cfg.Hosts[fmt.Sprint("dn", i+1)] = process.Host{IP: network.hostAddr(0)}
		}
	}
	if members == 2 {
		if network == nil {
			t.Skip("a journal node needs a machine of its own, and there are no network namespaces here")
		}
		cfg.Hosts["jn"] = network.addHost(t, 3)
		cfg.Settings = append(cfg.Settings, "dfs.namenode.shared.edits.dir=qjournal://"+cfg.Hosts["jn"].IP+"/"+process.NameService)
	}
	g := &haCluster{testCluster: newCluster(t, dir, cfg), network: network}
	if members == 2 { // as in Hadoop, the JournalNode starts first
		g.journalNode = g.AddServer("jn", "namenode")
		g.journalNode.Settings = []string{"dfs.journalnode.edits.dir=" + g.journalNode.Dir}
		require.NoError(t, g.journalNode.Start("journalnode"))
	}
	require.NoError(t, g.Start(t.Context()))
	return g
}

// callNameNode sends one RPC to one NameNode, whether it is active or standby.
func callNameNode(ctx context.Context, t *testing.T, addr, protocol, method string, req hadooprpc.Marshaler, resp hadooprpc.Unmarshaler) error {
	c, err := dialNameNode(ctx, t, addr)
	if err != nil {
		return err
	}
	defer c.Close()
	return c.Call(ctx, hadooprpc.Target{Protocol: protocol, Version: 1, Method: method}, req, resp)
}

func dialNameNode(ctx context.Context, t *testing.T, addr string) (*hadooprpc.Conn, error) {
	return hadooprpc.Dial(ctx, addr, hadooprpc.Options{User: site.CurrentUser(), Protocol: hdfspb.ClientProtocol})
}

// waitForLeader waits for an active NameNode and returns its index.
func (h *haCluster) waitForLeader(t *testing.T) (leader int) {
	pollUntil(t, time.Minute, "an active NameNode", func(ctx context.Context) (bool, string) {
		for i, addr := range h.NameNodeAddrs() {
			one, cancel := context.WithTimeout(ctx, time.Second)
			var resp hdfspb.HAServiceStateResponse
			err := callNameNode(one, t, addr, hdfspb.ClientProtocol, "getHAServiceState", &hdfspb.Empty{}, &resp)
			cancel()
			if err == nil && dfs.HAState(resp.GetState()) == dfs.HAActive {
				leader = i
				return true, ""
			}
		}
		return false, "none"
	})
	return leader
}

// waitForVoters waits until the Raft group has n voters.
func (h *haCluster) waitForVoters(t *testing.T, n int) {
	pollUntil(t, time.Minute, fmt.Sprint(n, " members that vote"), func(ctx context.Context) (bool, string) {
		admin := control.NewAdminClient(control.ClientConfig{Addr: h.NameNodeAddrs()[h.waitForLeader(t)], User: site.CurrentUser()})
		defer admin.Close()
		members, err := admin.RaftMembers(ctx)
		return err == nil && len(slices.DeleteFunc(members, func(m control.Member) bool { return !m.Votes })) == n, fmt.Sprint(members, err)
	})
}

// checkAllFSImagesMatch stops all NameNodes and compares the fsimages that they save. The followers
// stop first, so that no failover changes the namespace in between.
func (h *haCluster) checkAllFSImagesMatch(t *testing.T) {
	// Keep a pending block recovery from changing the namespace: safe mode prevents new recoveries,
	// and stopping the DataNodes prevents running ones from finishing.
	_, err := h.newClient(t).Admin().SetSafeMode(t.Context(), dfs.SafeModeEnter)
	require.NoError(t, err)
	for _, p := range h.DataNodes {
		require.NoError(t, p.Terminate())
	}
	pollUntil(t, time.Minute, "that all NameNodes have caught up with the leader", func(ctx context.Context) (bool, string) {
		far := map[uint64]bool{}
		for _, addr := range h.NameNodeAddrs() {
			var resp hdfspb.Uint64Response
			if err := callNameNode(ctx, t, addr, hdfspb.NamenodeProtocol, "getTransactionId", &hdfspb.Empty{}, &resp); err != nil {
				return false, err.Error()
			}
			far[resp.GetValue()] = true
		}
		return len(far) == 1, fmt.Sprint("transactions ", slices.Collect(maps.Keys(far)))
	})
	leader := h.waitForLeader(t)
	for i, p := range h.NameNodes {
		require.True(t, p.IsRunning(), p.Name)
		if i != leader {
			require.NoError(t, p.Terminate())
		}
	}
	require.NoError(t, h.NameNodes[leader].Terminate())
	var first fsimage.Info
	for i, s := range h.NameNodes {
		info := newestImage(t, s.Dir+"/current")
		if i == 0 {
			first = info
		}
		require.Equal(t, first, info, "the states of nn1 and of nn%d", i+1)
	}
	t.Logf("all NameNodes have the same state at transaction %d", first.TxID)
}

func newestImage(t *testing.T, dir string) fsimage.Info {
	images, err := fsimage.ListImages(vfs.OS(), dir)
	require.NoError(t, err)
	require.NotEmpty(t, images, dir)
	r, err := fsimage.Open(vfs.OS(), dir, images[0].Name, nil)
	require.NoError(t, err)
	defer r.Close()
	return r.Info()
}
