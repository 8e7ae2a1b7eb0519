package inflate

import (
	"encoding/binary"
	"fmt"
	"slices"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"redoubt/client"
	"redoubt/dfs"
	"redoubt/internal/protocol"
	"redoubt/internal/test/long"
	"redoubt/internal/wire/control"
	"redoubt/internal/wire/datatransfer"
	"redoubt/internal/wire/hdfspb"
)

// withLongNames makes the names of a fixture's DataNode as long as they are in a real cluster.
func withLongNames(s samples) samples {
	s["HostName"], s["Location"] = strings.Repeat("h", 64), "/datacenter/row/rack"
	s["DatanodeUuid"], s["UUID"] = strings.Repeat("u", 36), strings.Repeat("u", 36)
	return s
}

func TestLargestClientRequestsPass(t *testing.T) {
	long.SkipUnlessEnabled(t)
	c := startCluster(t, "dfs.namenode.fs-limits.max-xattr-size=32768")
	ctx, cl, s := t.Context(), c.Client(), withLongNames(c.newFixture("file"))
	path := s["Src"].(string)

	// These are refused only because the files don't exist.
	for count, length := range map[int]int{dfs.MaxBlocksPerFile: 800, 65_536: 100} {
		err := cl.Concat(ctx, path, slices.Repeat([]string{strings.Repeat("/abcdefghi", length/10)}, count))
		require.True(t, dfs.Is(err, dfs.NotFound), "%v", err)
	}

	bad := s.newFilled(new(hdfspb.ReportBadBlocksRequest)).(*hdfspb.ReportBadBlocksRequest)
	bad.Blocks = slices.Repeat(bad.Blocks, 5000)
	c.mustCall(hdfspb.ClientProtocol, "reportBadBlocks", bad, nil)

	s["Src"] = "/new"
	c.mustCall(hdfspb.ClientProtocol, "create", s.newFilled(new(hdfspb.CreateRequest)), nil)
	add := s.newFilled(new(hdfspb.AddBlockRequest)).(*hdfspb.AddBlockRequest)
	add.Previous, add.ExcludeNodes, add.FavoredNodes = nil, slices.Repeat(add.ExcludeNodes, 10_000), slices.Repeat(add.FavoredNodes, 10_000)
	c.mustCall(hdfspb.ClientProtocol, "addBlock", add, nil)
	renew := &hdfspb.RenewLeaseRequest{ClientName: new("writer"), Namespaces: slices.Repeat([]string{"ns"}, 10_000)}
	c.mustCall(hdfspb.ClientProtocol, "renewLease", renew, nil)

	var acl []dfs.ACLEntry
	var names []string
	for i := range 28 {
		acl = append(acl, dfs.ACLEntry{Type: dfs.ACLUser, Name: fmt.Sprintf("%0*d", dfs.MaxNameLength, i)})
		names = append(names, fmt.Sprintf("user.%02d", i))
		require.NoError(t, cl.SetXAttr(ctx, path, names[i], make([]byte, 32768-2), dfs.XAttrCreate))
	}
	require.NoError(t, cl.ModifyACL(ctx, path, acl))
	found, err := cl.XAttrs(ctx, path, names...)
	require.NoError(t, err)
	require.Len(t, found, len(names))

	longest := strings.Repeat("/"+strings.Repeat("€", 79), dfs.MaxPathLength/80)
	require.NoError(t, cl.Mkdirs(ctx, longest, client.MkdirsOptions{}))
	var listed hdfspb.GetBatchedListingResponse
	c.mustCall(hdfspb.ClientProtocol, "getBatchedListing",
		&hdfspb.GetBatchedListingRequest{Paths: slices.Repeat([]string{longest}, 100), StartAfter: []byte{}, NeedLocation: new(true)}, &listed)
	require.Len(t, listed.Listings, 100)
	require.Equal(t, 200, c.sendHTTP("GET", "http://"+c.HTTPAddr()+"/webhdfs/v1"+longest+"?op=GETFILESTATUS&user.name="+c.User(), ""))

	// Beyond the limits, the client gets a clear error instead of retrying.
	require.ErrorContains(t, cl.Concat(ctx, path, []string{strings.Repeat("x", 20<<20)}), "Use shorter names or lists")
}

func TestLongestPipelinePasses(t *testing.T) {
	s := withLongNames(samples{"BytesPerChecksum": 512, "TargetStorageIds": strings.Repeat("s", 39)})
	write := s.newFilled(new(hdfspb.OpWriteBlock)).(*hdfspb.OpWriteBlock)
	targets := write.Targets
	read := func(count int) error {
		write.Targets, write.TargetStorageIds = slices.Repeat(targets, count), slices.Repeat(write.TargetStorageIds[:1], count)
		body := encode(t, write)
		head := binary.AppendUvarint([]byte{0, datatransfer.Version, byte(datatransfer.OpWriteBlock)}, uint64(len(body)))
		_, err := datatransfer.NewReader(strings.NewReader(string(head) + string(body))).ReadOp()
		return err
	}
	require.NoError(t, read(dfs.MaxReplication))
	require.ErrorContains(t, read(4*dfs.MaxReplication), "bytes of memory")
}

func TestLargestDataNodeRequestsPass(t *testing.T) {
	long.SkipUnlessEnabled(t)
	c := startCluster(t)
	s := withLongNames(c.newFixture("new"))
	c.mustCall(hdfspb.DatanodeProtocol, "registerDatanode", s.newFilled(new(hdfspb.RegisterDatanode)), nil)

	// A Hadoop DataNode sends a volume's replicas in one call, however many they are. These are all
	// of one block, which saves the NameNode time.
	const replicas = 1_000_000
	block := dfs.Block{ID: 1 << 30, GenStamp: 1 << 20, Length: 128 << 20}
	one := binary.AppendUvarint(binary.AppendUvarint(binary.AppendVarint(nil, int64(block.ID)), uint64(block.Length)), uint64(block.GenStamp))
	encoded := slices.Repeat(append(one, 0), replicas)
	legacy := append([]uint64{replicas, 0}, slices.Repeat([]uint64{uint64(block.ID), uint64(block.Length), uint64(block.GenStamp)}, replicas)...)
	redoubtEncoded := slices.Repeat(control.AppendReplica(nil, block.ID, protocol.Replica{Block: block}), replicas)
	full := s.newFilled(new(hdfspb.BlockReportRequest)).(*hdfspb.BlockReportRequest)
	volume := full.Reports[0]
	volume.Blocks, volume.NumberOfBlocks, volume.BlocksBuffers = nil, new(uint64(replicas)), slices.Collect(slices.Chunk(encoded, 64<<10))
	c.mustCall(hdfspb.DatanodeProtocol, "blockReport", full, nil)
	volume.Blocks, volume.NumberOfBlocks, volume.BlocksBuffers = legacy, nil, nil
	full.Context.Id = new(int64(1))
	c.mustCall(hdfspb.DatanodeProtocol, "blockReport", full, nil)

	s["ReceivedDeletedBlock.Status"], s["BlockId"] = hdfspb.ReceivedDeletedBlock_DELETED, 1<<30
	incremental := s.newFilled(new(hdfspb.BlockReceivedAndDeletedRequest)).(*hdfspb.BlockReceivedAndDeletedRequest)
	incremental.Blocks[0].Blocks = slices.Repeat(incremental.Blocks[0].Blocks, replicas)
	c.mustCall(hdfspb.DatanodeProtocol, "blockReceivedAndDeleted", incremental, nil)

	// Package hdfspb does not describe a cache report, whose field 3 lists block IDs.
	cached := slices.Repeat(binary.AppendUvarint(nil, 1<<30), replicas)
	cached = append(binary.AppendUvarint([]byte{3<<3 | 2}, uint64(len(cached))), cached...)
	_, err := c.call(endpoint{protocol: hdfspb.DatanodeProtocol, method: "cacheReport"}, cached)
	require.NoError(t, err)

	own := s.newFilled(new(control.BlockReportRequest)).(*control.BlockReportRequest)
	own.ReportID, own.Count, own.Blocks = 2, replicas, redoubtEncoded
	c.mustCall(control.NameNodeProtocol, "blockReport", own, nil)

	const volumes = 1024
	s["Mount"], s["FailedStorageLocations"] = strings.Repeat("m", 1000), strings.Repeat("f", 1000)
	beat := s.newFilled(new(hdfspb.HeartbeatRequest)).(*hdfspb.HeartbeatRequest)
	beat.Reports = slices.Repeat(beat.Reports, volumes)
	beat.VolumeFailureSummary.FailedStorageLocations = slices.Repeat(beat.VolumeFailureSummary.FailedStorageLocations, volumes)
	c.mustCall(hdfspb.DatanodeProtocol, "sendHeartbeat", beat, nil)
	ownBeat := s.newFilled(new(control.HeartbeatRequest)).(*control.HeartbeatRequest)
	ownBeat.Storages, ownBeat.Arrays = slices.Repeat(ownBeat.Storages, volumes), slices.Repeat(ownBeat.Arrays, volumes)
	c.mustCall(control.NameNodeProtocol, "heartbeat", ownBeat, nil)
}

// One file can have thousands of blocks, and a batch can name it a hundred times.
func TestBatchedListingCountsBlockLocations(t *testing.T) {
	c := startCluster(t, "dfs.namenode.fs-limits.min-block-size=512")
	require.NoError(t, c.Client().WriteFile(t.Context(), "/f", make([]byte, 20*512), client.CreateOptions{BlockSize: 512}))
	var listed hdfspb.GetBatchedListingResponse
	c.mustCall(hdfspb.ClientProtocol, "getBatchedListing",
		&hdfspb.GetBatchedListingRequest{Paths: slices.Repeat([]string{"/f"}, 100), StartAfter: []byte{}, NeedLocation: new(true)}, &listed)
	require.Len(t, listed.Listings, dfs.MaxListing/20)
	require.True(t, listed.GetHasMore())
}

func TestEveryDecoderRefusesOversizedRequests(t *testing.T) {
	c := startCluster(t)
	s, many := c.newFixture("new"), make([]string, 200_000)
	small := s.newFilled(new(hdfspb.SmallFileRequest)).(*hdfspb.SmallFileRequest)
	small.FavoredNodes = many
	for to, request := range map[endpoint]any{
		{"", hdfspb.ClientProtocol, "concat"}:           &hdfspb.ConcatRequest{Trg: new("/f"), Srcs: many},
		{"", hdfspb.ClientProtocol, "reserveSmallFile"}: small,
		{"", control.NameNodeProtocol, "badBlocks"}:     &control.BadBlocksRequest{Blocks: make([]protocol.BadBlock, 100_000)},
	} {
		_, err := c.call(to, encode(t, request))
		require.ErrorContains(t, err, "bytes of memory, but the limit is", to.method)
		require.NotContains(t, err.Error(), "undecodable")
	}
	_, err := c.call(endpoint{c.DataNode(0).RPCAddr().String(), hdfspb.InterDatanodeProtocol, "initReplicaRecovery"}, make([]byte, 9<<20))
	require.Error(t, err)
	require.NotContains(t, err.Error(), "undecodable", "the frame is refused")
}
