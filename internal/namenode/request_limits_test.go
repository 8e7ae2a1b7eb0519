package namenode

import (
	"fmt"
	"slices"
	"strings"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"redoubt/dfs"
	"redoubt/internal/namenode/namespace"
	"redoubt/internal/protocol"
)

func TestOversizedRequestsAreRejected(t *testing.T) {
	r := newTestCluster(t, 1)
	r.writeFile("/f", 10)
	r.createFile("root", "/open", "writer")
	root, long := asUser("root"), strings.Repeat("x", dfs.MaxNameLength+1)
	nodes := make([]dfs.DataNodeID, dfs.MaxReplication+1)
	var before dfs.TxID
	r.readNamespace(func(ns *namespace.State) { before = ns.LastAppliedTxID() })

	errs := map[string]error{}
	_, errs["user"] = r.Mkdirs(ctx, asUser(long), "/d", 0o755, false)
	_, errs["create"] = r.Create(ctx, root, newCreateRequest("/new", long))
	_, _, errs["append"] = r.Append(ctx, root, "/f", long, 0)
	errs["owner"] = r.SetOwner(ctx, root, "/f", long, "")
	errs["group"] = r.SetOwner(ctx, root, "/f", "", long)
	errs["ACL"] = r.ModifyACL(ctx, root, "/f", []dfs.ACLEntry{{Type: dfs.ACLUser, Name: long}})
	errs["pipeline"] = r.UpdatePipeline(ctx, root, &protocol.UpdatePipelineRequest{Nodes: nodes})
	errs["UUID"] = r.UpdatePipeline(ctx, root, &protocol.UpdatePipelineRequest{Nodes: []dfs.DataNodeID{{UUID: long}}})
	errs["address"] = r.UpdatePipeline(ctx, root, &protocol.UpdatePipelineRequest{Nodes: []dfs.DataNodeID{{IP: long}}})
	errs["storage"] = r.UpdatePipeline(ctx, root, &protocol.UpdatePipelineRequest{Storages: []string{long}})
	_, errs["existing"] = r.AdditionalDatanode(ctx, root,
		&protocol.AdditionalDatanodeRequest{Existing: nodes})
	_, errs["groups"] = r.Groups(long)
	errs["any edit"] = r.SetClusterSetting(ctx, "test", "key", strings.Repeat("x", maxEditSize))
	for name, err := range errs {
		assert.True(t, dfs.Is(err, dfs.IllegalArgument), "%s: %v", name, err)
		assert.ErrorContains(t, err, "but the limit is", name)
	}
	small := newSmallFileRequest("/small")
	small.Holder = long
	require.Nil(t, r.reserveSmallFile("root", small))
	r.readNamespace(func(ns *namespace.State) { require.Equal(t, before, ns.LastAppliedTxID()) })

	r.createFile("root", "/new", long[1:])
}

func TestReservationKeepsNoPaddedPath(t *testing.T) {
	r := newTestCluster(t, 1)
	require.NotNil(t, r.reserveSmallFile("root", newSmallFileRequest("/f/")))
	require.Nil(t, r.reserveSmallFile("root", newSmallFileRequest("/f"+strings.Repeat("/", dfs.MaxPathLength))))
}

func TestRepeatedXAttrNamesAreReturnedOnce(t *testing.T) {
	r := newTestCluster(t, 0)
	a, b := dfs.XAttr{Name: "a"}, dfs.XAttr{Name: "b"}
	for _, x := range []dfs.XAttr{a, b} {
		require.NoError(t, r.SetXAttr(ctx, asUser("root"), "/", x, dfs.XAttrCreate))
	}
	found, err := r.XAttrs(asUser("root"), "/", []dfs.XAttr{b, a, b, b, a})
	require.NoError(t, err)
	require.Len(t, found, 2)
	require.Equal(t, "ba", found[0].Name+found[1].Name)
}

func TestSnapshotListingCannotMultiplyItsPath(t *testing.T) {
	r := newTestCluster(t, 0)
	r.mkdir("root", "/d", 0o755)
	require.NoError(t, r.AllowSnapshot(ctx, asUser("root"), "/d"))
	padded := "/d" + strings.Repeat("/", maxRepeatedBytes/8-2)
	for i := range 9 {
		_, err := r.SnapshotListing(asUser("root"), padded)
		require.NoError(t, err)
		r.mustCreateSnapshot("/d", fmt.Sprint("s", i))
	}
	_, err := r.SnapshotListing(asUser("root"), padded)
	require.True(t, dfs.Is(err, dfs.IllegalArgument))
}

func TestBadBlockReportCannotFloodTheLog(t *testing.T) {
	var log recordedLog
	r := newTestCluster(t, 1, log.configure)
	r.writeFile("/f", 10)
	located, err := r.BlockLocations(asUser("root"), "/f", 0, 10)
	require.NoError(t, err)
	nodes := slices.Repeat([]dfs.DataNodeID{{IP: strings.Repeat("x", 10_000)}}, 1000)
	log.take()
	bad := []protocol.BadBlock{{Block: located.Blocks[0].Block, Nodes: nodes}}
	require.NoError(t, r.ReportBadBlocks(ctx, asUser("root"), bad))
	text := log.take()
	require.Contains(t, text, "replicas=1000")
	require.Less(t, len(text), 2000)
}

func TestOneUserCannotTakeAllReservations(t *testing.T) {
	r := newTestCluster(t, 1)
	r.mkdir("root", "/public", 0o777)
	first := newSmallFileRequest("/first")
	r.storeSmallFile(first)
	count := 1
	for r.reserveSmallFile("root", newSmallFileRequest(fmt.Sprint("/", count))) != nil {
		count++
	}
	require.Equal(t, 1024, count)
	require.NotNil(t, r.reserveSmallFile("alice", newSmallFileRequest("/public/f")))
	require.True(t, r.commitSmallFile(asUser("root"), first))
	require.NotNil(t, r.reserveSmallFile("root", newSmallFileRequest("/next")))
}
