package killtest

import (
	"context"
	"fmt"
	"maps"
	"net"
	"os"
	"os/exec"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"redoubt/dfs"
	"redoubt/fsimage"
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
	nameNodes   []*serverProcess // NameNode processes nn1, nn2, ... in order
	journalNode *serverProcess   // third Raft voter if there are two NameNodes; otherwise nil
	dirs        []string         // the NameNodes' name directories
	network     *virtualNetwork  // simulated network between the NameNodes; nil if all use loopback
}

// startHACluster starts a cluster with the given numbers of NameNodes and DataNodes. Two NameNodes
// also get a JournalNode.
func startHACluster(t *testing.T, members, datanodes int) *haCluster {
	g := &haCluster{testCluster: &testCluster{dir: tempDirKeptOnFailure(t)}, network: newVirtualNetwork(t)}
	if members == 2 && g.network == nil {
		t.Skip("a journal node needs a machine of its own, and there are no network namespaces here")
	}
	bin := buildPrograms(t)
	here := "127.0.0.1"
	if g.network != nil {
		here = g.network.hostAddr(0)
	}
	common := g.commonSettings(t, members)
	var runs, formats [][]string
	for i := range members {
		var on []string
		if g.network != nil {
			on = g.network.addHost(t, i+1)
		}
		g.dirs = append(g.dirs, g.path(fmt.Sprint("name", i+1)))
		own := append(common[:len(common):len(common)], "-D", fmt.Sprint("dfs.ha.namenode.id=nn", i+1), "-D", "dfs.namenode.name.dir="+g.dirs[i])
		verb := "bootstrapStandby"
		if i == 0 {
			verb = "format"
		}
		formats = append(formats, append(append(on, bin+"namenode", verb), own...))
		runs = append(runs, append(append(on, bin+"namenode", "run"), own...))
		g.nameNodes = append(g.nameNodes, g.newServerProcess(fmt.Sprint("nn", i+1), runs[i]))
	}
	for i := range datanodes {
		id := fmt.Sprint("data", i+1)
		g.dataNodes = append(g.dataNodes, g.newServerProcess(id, append([]string{
			bin + "datanode",
			"run",
			"-D",
			"dfs.datanode.data.dir=" + g.path(id),
			"-D",
			"dfs.datanode.address=" + here + ":0",
			"-D",
			"dfs.datanode.ipc.address=" + here + ":0",
			"-D",
			"dfs.datanode.http.address=" + here + ":0",
		}, common...)))
	}
	killOnCleanup(t, append(g.dataNodes, g.nameNodes...)...)
	if members == 2 { // as in Hadoop, the JournalNode starts first
		g.journalNode = g.newServerProcess(
			"journalnode",
			append(append(g.network.addHost(t, 3), bin+"namenode", "journalnode", "-D", "dfs.journalnode.edits.dir="+g.path("journal")), common...),
		)
		killOnCleanup(t, g.journalNode)
		g.journalNode.start(t)
	}
	for i, p := range g.nameNodes {
		if i > 0 {
			g.waitForLeader(t)
		}
		out, err := exec.Command(formats[i][0], formats[i][1:]...).CombinedOutput()
		require.NoError(t, err, "%s", out)
		p.start(t)
	}
	for _, p := range g.dataNodes {
		p.start(t)
	}
	return g
}

// commonSettings returns the command-line settings shared by all nodes.
func (h *haCluster) commonSettings(t *testing.T, members int) (args []string) {
	secret := h.path("secret")
	require.NoError(t, os.WriteFile(secret, []byte("NameNodes know each other by this"), 0o600))
	var ids []string
	set := []string{"dfs.nameservices=ns1", "fs.defaultFS=hdfs://ns1", "redoubt.ha.secret.file=" + secret, "dfs.heartbeat.interval=1",
		"dfs.namenode.heartbeat.recheck-interval=500", "dfs.namenode.safemode.extension=0", "dfs.namenode.checkpoint.txns=2000"}
	for i := range members {
		id := fmt.Sprint("nn", i+1)
		at := func(port int) string {
			if h.network == nil {
				return freeAddress(t)
			}
			return net.JoinHostPort(h.network.hostAddr(i+1), fmt.Sprint(port))
		}
		h.rpcAddrs = append(h.rpcAddrs, at(8020))
		set = append(
			set,
			"dfs.namenode.rpc-address.ns1."+id+"="+h.rpcAddrs[i],
			"dfs.namenode.http-address.ns1."+id+"="+at(9870),
			"redoubt.ha.address.ns1."+id+"="+at(8485),
		)
		ids = append(ids, id)
	}
	if members == 2 {
		set = append(set, "dfs.namenode.shared.edits.dir=qjournal://"+h.network.hostAddr(3)+"/ns1")
	}
	for _, s := range append(set, "dfs.ha.namenodes.ns1="+strings.Join(ids, ",")) {
		args = append(args, "-D", s)
	}
	return args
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
		for i, addr := range h.rpcAddrs {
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
		admin := control.NewAdminClient(control.ClientConfig{Addr: h.rpcAddrs[h.waitForLeader(t)], User: site.CurrentUser()})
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
	for _, p := range h.dataNodes {
		p.terminate(t)
	}
	pollUntil(t, time.Minute, "that all NameNodes have caught up with the leader", func(ctx context.Context) (bool, string) {
		far := map[uint64]bool{}
		for _, addr := range h.rpcAddrs {
			var resp hdfspb.Uint64Response
			if err := callNameNode(ctx, t, addr, hdfspb.NamenodeProtocol, "getTransactionId", &hdfspb.Empty{}, &resp); err != nil {
				return false, err.Error()
			}
			far[resp.GetValue()] = true
		}
		return len(far) == 1, fmt.Sprint("transactions ", slices.Collect(maps.Keys(far)))
	})
	leader := h.waitForLeader(t)
	for i, p := range h.nameNodes {
		require.True(t, p.IsRunning(), p.Name)
		if i != leader {
			p.terminate(t)
		}
	}
	h.nameNodes[leader].terminate(t)
	var first fsimage.Info
	for i, dir := range h.dirs {
		info := newestImage(t, dir+"/current")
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
