package client

import (
	"context"
	"errors"
	"net"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"redoubt/dfs"
	"redoubt/internal/wire/hadooprpc"
	"redoubt/internal/wire/hdfspb"
)

// FuzzNameNodeResponses sends the same arbitrary response to every call. The client must return a
// result or an error, and the block locations it derives must be safe for a reader to use.
func FuzzNameNodeResponses(f *testing.F) {
	seed := func(m protoResponse) {
		b := make([]byte, m.SizeVT())
		_, err := m.MarshalToSizedBufferVT(b)
		require.NoError(f, err)
		f.Add(b)
	}
	c := &fakeCluster{
		size:      1 << 20,
		repl:      3,
		length:    5,
		nodes:     []dfs.DataNodeInfo{{DataNodeID: dfs.DataNodeID{UUID: "u", IP: "10.0.0.1", XferPort: 1}}},
		locations: map[dfs.BlockID][]int{7: {0}},
	}
	seed(&hdfspb.FileStatusResponse{Fs: c.fileStatusProto()})
	seed(&hdfspb.BoolResponse{Result: new(true)})
	seed(&hdfspb.BlockResponse{Block: c.locatedBlockProto(dfs.Block{ID: 7, GenStamp: 1001, Length: 5}, 0)})
	seed(&hdfspb.GetBlockLocationsResponse{Locations: &hdfspb.LocatedBlocks{
		FileLength: new(uint64(5)), UnderConstruction: new(true), IsLastBlockComplete: new(false),
		Blocks:    []*hdfspb.LocatedBlock{c.locatedBlockProto(dfs.Block{ID: 7, GenStamp: 1001, Length: 5}, 0)},
		LastBlock: c.locatedBlockProto(dfs.Block{ID: 7, GenStamp: 1001, Length: 1 << 63 / 4}, -1<<63),
	}})
	seed(
		&hdfspb.GetListingResponse{
			DirList: &hdfspb.DirectoryListing{PartialListing: []*hdfspb.HdfsFileStatus{c.fileStatusProto()}, RemainingEntries: new(uint32(1))},
		},
	)
	f.Fuzz(func(t *testing.T, body []byte) {
		synctest.Test(t, func(t *testing.T) { callAllClientMethods(t, body) })
	})
}

// callAllClientMethods calls every Client method that decodes a NameNode response. The fake
// NameNode returns the given body as the response to every RPC.
func callAllClientMethods(t *testing.T, body []byte) {
	server := &hadooprpc.Server{}
	server.Handle(hdfspb.ClientProtocol, 1, hadooprpc.ServeAll(hadooprpc.AnyUser, func(call *hadooprpc.Call) { call.ReplyBytes(body) }))
	var serving sync.WaitGroup
	cl, err := Open(Config{NameNodes: []string{"nn:1"}, User: "u", FailFast: true, Dial: func(_ context.Context, addr string) (net.Conn, error) {
		if addr != "nn:1" {
			return nil, errors.New("refused")
		}
		near, far := net.Pipe()
		serving.Go(func() { server.ServeConn(far) })
		return near, nil
	}})
	require.NoError(t, err)
	ctx, cancel := context.WithTimeout(t.Context(), time.Hour)
	_, _ = cl.Stat(ctx, "/f")
	_, _ = cl.ListPage(ctx, "/d", "", true)
	_, _ = cl.ServerDefaults(ctx)
	_, _ = cl.ContentSummary(ctx, "/f")
	_, _ = cl.Admin().DataNodeReport(ctx, 1)
	_, _ = cl.FsStats(ctx)
	_, _, _ = cl.Admin().OpenFiles(ctx, 0, "/", true)
	_ = cl.Rename(ctx, "/a", "/b", RenameOptions{IntoDirectory: true})
	if file, err := cl.Open(ctx, "/f"); err == nil {
		buf := make([]byte, 16)
		_, _ = file.Read(buf)
		_, err := file.ReadAt(buf, 3)
		require.Error(t, err, "a read cannot succeed without a DataNode")
		require.NoError(t, file.Close())
	}
	cancel()
	require.NoError(t, cl.Close())
	require.NoError(t, server.Close())
	serving.Wait()
}
