package clientrpc

import (
	"context"
	"fmt"
	"net"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"google.golang.org/protobuf/encoding/protowire"
	"google.golang.org/protobuf/proto"
	"pgregory.net/rapid"

	"redoubt/dfs"
	"redoubt/internal/protocol"
	"redoubt/internal/test/property"
	"redoubt/internal/wire/hadooprpc"
	"redoubt/internal/wire/hdfsconv"
	pb "redoubt/internal/wire/hdfspb"
)

func randomFileStatus(t *rapid.T) dfs.FileStatus {
	return dfs.FileStatus{
		Type:          dfs.FileType(rapid.IntRange(1, 3).Draw(t, "type")),
		ID:            dfs.InodeID(rapid.Uint64().Draw(t, "id")),
		Name:          rapid.String().Draw(t, "name"),
		Length:        rapid.Int64().Draw(t, "length"),
		Mode:          dfs.Mode(rapid.Uint16().Draw(t, "mode")),
		Owner:         rapid.StringN(-1, -1, 300).Draw(t, "owner"),
		Group:         "g",
		ModTime:       rapid.Int64().Draw(t, "mtime"),
		AccessTime:    rapid.Int64().Draw(t, "atime"),
		Replication:   rapid.Uint16().Draw(t, "replication"),
		BlockSize:     rapid.Int64().Draw(t, "blocksize"),
		Children:      rapid.IntRange(-1, 1<<31-1).Draw(t, "children"),
		StoragePolicy: rapid.Uint8().Draw(t, "policy"),
		Flags:         rapid.Uint32().Draw(t, "flags"),
		Symlink:       "/target",
		ECPolicy:      rapid.SampledFrom([]*dfs.ECPolicy{nil, dfs.SystemECPolicy(2), &testPolicy}).Draw(t, "ec"),
	}
}

func randomLocatedBlock(t *rapid.T) *dfs.LocatedBlock {
	b := &dfs.LocatedBlock{
		Block:   dfs.Block{ID: dfs.BlockID(rapid.Uint64().Draw(t, "block")), GenStamp: 1001, Length: rapid.Int64().Draw(t, "len")},
		PoolID:  testPool,
		Offset:  rapid.Int64().Draw(t, "offset"),
		Corrupt: rapid.Bool().Draw(t, "corrupt"),
	}
	for range rapid.IntRange(0, 4).Draw(t, "replicas") {
		b.Locs = append(
			b.Locs,
			dfs.ReplicaLoc{
				Node: rapid.SampledFrom(testNodes).Draw(t, "node"), Storage: rapid.String().Draw(t, "storage"), Type: dfs.StorageDisk,
				Suspect: rapid.Bool().Draw(t, "suspect"),
			},
		)
	}
	return b
}

// testNodes are DataNodes that appear repeatedly in a response, to exercise the encoder's cache of
// encoded DataNodes.
var testNodes = func() (all []*dfs.DataNodeInfo) {
	for i := range 4 {
		n := *testNode
		n.UUID, n.Used = fmt.Sprint(i%3, n.UUID), int64(i) // two DataNodes share a UUID but differ in their usage
		all = append(all, &n)
	}
	return all
}()

// requireCanonicalProtobuf checks that the generated code decodes b and re-encodes it to the same
// bytes.
func requireCanonicalProtobuf(t require.TestingT, m pb.Message, b []byte) {
	require.NoError(t, m.UnmarshalVT(b))
	again, err := m.MarshalVT()
	require.NoError(t, err)
	require.Equal(t, again, b)
	googles := m.ProtoReflect().New().Interface()
	require.NoError(t, proto.Unmarshal(b, googles))
	require.Empty(t, googles.ProtoReflect().GetUnknown())
}

func TestEncodersMatchGeneratedProtobuf(t *testing.T) {
	scratch := make([]byte, 7)
	property.Check(t, func(t *rapid.T) {
		st := randomFileStatus(t)
		l := &dfs.LocatedBlocks{FileLength: rapid.Int64().Draw(t, "file"), UnderConstruction: rapid.Bool().Draw(t, "uc"), ECPolicy: st.ECPolicy}
		for range rapid.SampledFrom([]int{0, 1, 2, 2 * nodeCacheThreshold}).Draw(t, "blocks") {
			l.Blocks = append(l.Blocks, *randomLocatedBlock(t))
		}
		if rapid.Bool().Draw(t, "last") {
			l.Last = randomLocatedBlock(t)
		} else if n := len(l.Blocks); n > 0 {
			last := l.Blocks[n-1]
			l.Last = &last
		}
		e := newEncoder(scratch)
		e.writeFileStatus(1, &st, l, new(statusFieldCache))
		var resp pb.FileStatusResponse
		requireCanonicalProtobuf(t, &resp, e.bytes())
		fs := resp.Fs
		require.Equal(t, st.Type == dfs.TypeFile, fs.Locations != nil)
		require.Equal(t, st.Name, string(fs.Path))
		require.Equal(t, st.Length, int64(fs.GetLength()))
		require.Equal(t, uint32(st.Mode&dfs.ModeMask), fs.Permission.GetPerm())
		require.Equal(t, st.Owner, fs.GetOwner())
		require.Equal(t, st.ModTime, int64(fs.GetModificationTime()))
		require.Equal(t, st.AccessTime, int64(fs.GetAccessTime()))
		require.Equal(t, uint32(st.Replication), fs.GetBlockReplication())
		require.Equal(t, st.BlockSize, int64(fs.GetBlocksize()))
		require.Equal(t, uint64(st.ID), fs.GetFileId())
		require.Equal(t, int32(st.Children), fs.GetChildrenNum())
		require.Equal(t, uint32(st.StoragePolicy), fs.GetStoragePolicy())
		require.Equal(t, st.Flags, fs.GetFlags())
		require.Equal(t, st.ECPolicy, hdfsconv.ECPolicyFromProto(fs.EcPolicy))
		if fs.Locations != nil {
			require.Equal(t, st.ECPolicy, hdfsconv.ECPolicyFromProto(fs.Locations.EcPolicy))
		}
		for i, b := range fs.Locations.GetBlocks() {
			require.Equal(t, len(l.Blocks[i].Locs), len(b.Locs))
			require.Equal(t, len(b.Locs), len(b.StorageIDs))
			require.Equal(t, len(b.Locs), len(b.StorageTypes))
			require.Equal(t, len(b.Locs), len(b.IsCached))
			require.NotNil(t, b.B.NumBytes)
			for j, at := range b.Locs {
				require.Equal(t, []any{l.Blocks[i].Locs[j].Node.UUID, uint64(l.Blocks[i].Locs[j].Node.Used)}, []any{at.Id.GetDatanodeUuid(), at.GetDfsUsed()})
			}
		}
		if l.Last != nil && fs.Locations != nil {
			require.Equal(t, l.Last.Block.ID, dfs.BlockID(fs.Locations.LastBlock.B.GetBlockId()))
		}
		scratch = e.buf
	})
}

// decoders lists each hand-written request decoder with its generated protobuf counterpart and a
// function that compares their results.
var decoders = []struct {
	name string
	mine func() hadooprpc.Unmarshaler
	gen  func() pb.Message
	same func(mine hadooprpc.Unmarshaler, m pb.Message) bool
}{
	newDecoderComparisonCase("path", func(r *pathRequest, g *pb.PathRequest) bool { return r.src == g.GetSrc() }),
	newDecoderComparisonCase("locations", func(r *locationsRequest, g *pb.GetBlockLocationsRequest) bool {
		return *r == locationsRequest{g.GetSrc(), g.GetOffset(), g.GetLength()}
	}),
	newDecoderComparisonCase("listing", func(r *listingRequest, g *pb.GetListingRequest) bool {
		return *r == listingRequest{g.GetSrc(), string(g.StartAfter), g.GetNeedLocation()}
	}),
	newDecoderComparisonCase("mkdirs", func(r *mkdirsRequest, g *pb.MkdirsRequest) bool {
		return r.MkdirsRequest == protocol.MkdirsRequest{Path: g.GetSrc(), Mode: dfs.Mode(g.Masked.GetPerm()) & dfs.ModeMask, CreateParent: g.GetCreateParent(),
			Unmasked: dfs.Mode(g.Unmasked.GetPerm()) & dfs.ModeMask, HasUnmasked: g.Unmasked != nil}
	}),
	newDecoderComparisonCase("delete", func(r *deleteRequest, g *pb.DeleteRequest) bool {
		return *r == deleteRequest{g.GetSrc(), g.GetRecursive()}
	}),
	newDecoderComparisonCase("rename", func(r *renameRequest, g *pb.RenameRequest) bool { return *r == renameRequest{g.GetSrc(), g.GetDst()} }),
	newDecoderComparisonCase("rename2", func(r *rename2Request, g *pb.Rename2Request) bool {
		return *r == rename2Request{g.GetSrc(), g.GetDst(), protocol.RenameOptions{Overwrite: g.GetOverwriteDest(), ToTrash: g.GetMoveToTrash()}}
	}),
	newDecoderComparisonCase("create", func(r *createRequest, g *pb.CreateRequest) bool {
		return r.CreateRequest == protocol.CreateRequest{
			CanEncrypt:    slices.Contains(g.CryptoProtocolVersion, 2),
			Path:          g.GetSrc(),
			Mode:          dfs.Mode(g.Masked.GetPerm()) & dfs.ModeMask,
			Unmasked:      dfs.Mode(g.Unmasked.GetPerm()) & dfs.ModeMask,
			HasUnmasked:   g.Unmasked != nil,
			Holder:        g.GetClientName(),
			Flags:         g.GetCreateFlag(),
			CreateParent:  g.GetCreateParent(),
			Replication:   clampReplication(g.GetReplication()),
			BlockSize:     int64(g.GetBlockSize()),
			StoragePolicy: g.GetStoragePolicy(),
			ECPolicy:      g.GetEcPolicyName(),
		}
	}),
	newDecoderComparisonCase("complete", func(r *completeRequest, g *pb.CompleteRequest) bool {
		if r.src != g.GetSrc() || r.holder != g.GetClientName() || r.file != g.GetFileId() || g.Last == nil {
			return r.last == nil && g.Last == nil && r.src == g.GetSrc() && r.holder == g.GetClientName() && r.file == g.GetFileId()
		}
		return string(r.pool) == g.Last.GetPoolId() && *r.last == hdfsconv.ExtendedBlockFromProto(g.Last)
	}),
}

func newDecoderComparisonCase[T, G any, R request[T], M message[G]](name string, same func(r R, g M) bool) (d struct {
	name string
	mine func() hadooprpc.Unmarshaler
	gen  func() pb.Message
	same func(mine hadooprpc.Unmarshaler, m pb.Message) bool
}) {
	d.name = name
	d.mine = func() hadooprpc.Unmarshaler { return R(new(T)) }
	d.gen = func() pb.Message { return M(new(G)) }
	d.same = func(mine hadooprpc.Unmarshaler, m pb.Message) bool { return same(mine.(R), m.(M)) }
	return d
}

type request[T any] interface {
	*T
	hadooprpc.Unmarshaler
}

type message[T any] interface {
	*T
	pb.Message
}

// FuzzDecode checks that the hand-written decoders survive any input, and agree with the generated
// code on input that both accept. They may differ only if an embedded message occurs twice, which
// no encoder produces.
func FuzzDecode(f *testing.F) {
	for _, m := range []pb.Message{
		&pb.PathRequest{Src: proto.String("/a/b")},
		&pb.GetListingRequest{Src: proto.String("/"), StartAfter: []byte("x"), NeedLocation: proto.Bool(true)},
		&pb.CreateRequest{Src: proto.String("/f"), Masked: &pb.FsPermission{Perm: proto.Uint32(0o100644)}, ClientName: proto.String("c"),
			CreateFlag: proto.Uint32(3), CreateParent: proto.Bool(true), Replication: proto.Uint32(70000), BlockSize: proto.Uint64(1 << 63),
			CryptoProtocolVersion: []int32{2}, Unmasked: &pb.FsPermission{Perm: proto.Uint32(7)}},
		&pb.CompleteRequest{Src: proto.String("/f"), ClientName: proto.String("c"), FileId: proto.Uint64(1 << 60),
			Last: &pb.ExtendedBlock{PoolId: proto.String(testPool), BlockId: proto.Uint64(1), GenerationStamp: proto.Uint64(2), NumBytes: proto.Uint64(0)}},
		&pb.Rename2Request{Src: proto.String("/a"), Dst: proto.String("/b"), OverwriteDest: proto.Bool(true)},
		&pb.MkdirsRequest{Src: proto.String("/a"), Masked: &pb.FsPermission{Perm: proto.Uint32(1 << 31)}, CreateParent: proto.Bool(false)},
	} {
		b, err := m.MarshalVT()
		require.NoError(f, err)
		f.Add(b)
		f.Add(b[:len(b)-1])
	}
	f.Add([]byte("\n\x010\x30\x80\x80\x80\xa0\x80\x80\x80\x80\x80\x30")) // an unknown field with a varint longer than 64 bits
	f.Fuzz(func(t *testing.T, b []byte) {
		for _, d := range decoders {
			r, g := d.mine(), d.gen()
			mine := r.UnmarshalVT(b)
			if theirs := g.UnmarshalVT(b); mine == nil && theirs == nil {
				if canonical, err := g.MarshalVT(); err == nil && len(canonical) == len(b) {
					require.True(t, d.same(r, g), "%s %x", d.name, b)
				}
			} else if theirs == nil {
				if canonical, err := g.MarshalVT(); err == nil && string(canonical) == string(b) && isWellFormedProtobuf(b) {
					t.Fatalf("%s refuses %x: %v", d.name, b, mine)
				}
			}
		}
	})
}

// isWellFormedProtobuf reports whether b is a sequence of valid protobuf fields. The generated code
// does not validate the fields that it skips.
func isWellFormedProtobuf(b []byte) bool {
	for len(b) > 0 {
		_, _, n := protowire.ConsumeField(b)
		if n < 0 {
			return false
		}
		b = b[n:]
	}
	return true
}

// benchNameNode is a NameNode stub with canned responses, so that benchmarks measure only the RPC
// layer.
type benchNameNode struct {
	fakeNameNode
	status dfs.FileStatus
	list   dfs.Listing
	blocks *dfs.LocatedBlocks
}

func newBenchNameNode() *benchNameNode {
	q := &benchNameNode{status: *sampleFileStatus("/f"), blocks: sampleLocatedBlocks()}
	for range 1000 {
		e := dfs.ListEntry{FileStatus: q.status}
		e.Name = "part-00000-of-01000"
		q.list.Entries = append(q.list.Entries, e)
	}
	return q
}

func (n *benchNameNode) FileInfo(*protocol.Caller, string, bool) (*dfs.FileStatus, error) {
	return &n.status, nil
}
func (n *benchNameNode) Listing(*protocol.Caller, string, string, bool) (*dfs.Listing, error) {
	return &n.list, nil
}
func (n *benchNameNode) VisitListing(_ *protocol.Caller, _, _ string, _ bool, visit func(protocol.ListingView)) error {
	visit(&n.list)
	return nil
}
func (n *benchNameNode) BlockLocations(*protocol.Caller, string, int64, int64) (*dfs.LocatedBlocks, error) {
	return n.blocks, nil
}
func (n *benchNameNode) Mkdirs(context.Context, *protocol.Caller, *protocol.MkdirsRequest) (bool, error) {
	return true, nil
}
func (n *benchNameNode) Create(context.Context, *protocol.Caller, *protocol.CreateRequest) (*dfs.FileStatus, error) {
	return &n.status, nil
}

// BenchmarkPipelinedRPCs measures complete calls over loopback, with 64 in flight on one
// connection. Client and server share the CPUs.
func BenchmarkPipelinedRPCs(b *testing.B) {
	path := strings.Repeat("/directory", 3) + "/file"
	perm := &pb.FsPermission{Perm: proto.Uint32(0o755)}
	for _, m := range []struct {
		method string
		req    pb.Message
	}{
		{"getFileInfo", &pb.PathRequest{Src: &path}},
		{"getBlockLocations", &pb.GetBlockLocationsRequest{Src: &path, Offset: proto.Uint64(0), Length: proto.Uint64(1)}},
		{"getListing", &pb.GetListingRequest{Src: &path, StartAfter: []byte{}, NeedLocation: proto.Bool(false)}},
		{"mkdirs", &pb.MkdirsRequest{Src: &path, Masked: perm, CreateParent: proto.Bool(true)}},
		{"create", &pb.CreateRequest{Src: &path, Masked: perm, ClientName: proto.String("client"), CreateFlag: proto.Uint32(1),
			CreateParent: proto.Bool(true), Replication: proto.Uint32(3), BlockSize: proto.Uint64(1 << 27)}},
	} {
		b.Run(m.method, func(b *testing.B) {
			q := newBenchNameNode()
			srv := &hadooprpc.Server{}
			Register(srv, q, Options{})
			l, err := net.Listen("tcp", "127.0.0.1:0")
			require.NoError(b, err)
			go func() { _ = srv.Serve(l) }()
			defer srv.Close()
			nc, err := net.Dial("tcp", l.Addr().String())
			require.NoError(b, err)
			p, err := hadooprpc.NewPipeline(nc, hadooprpc.Options{User: "bench"})
			require.NoError(b, err)
			defer p.Close()
			body, err := m.req.MarshalVT()
			require.NoError(b, err)
			to := hadooprpc.Target{Protocol: pb.ClientProtocol, Version: 1, Method: m.method}
			n := b.N
			b.ReportAllocs()
			b.ResetTimer()
			require.NoError(b, p.Run(hadooprpc.Load{Depth: 64,
				Next: func(_ int, buf []byte) (*hadooprpc.Target, []byte) {
					n--
					if n < 0 {
						return nil, buf
					}
					return &to, append(buf, body...)
				},
				Done: func(_ int, _ []byte, e *hadooprpc.RemoteError, _ time.Duration) error {
					if e != nil {
						return e
					}
					return nil
				}}))
			b.ReportMetric(float64(b.N)/b.Elapsed().Seconds(), "calls/s")
		})
	}
}

// BenchmarkListing measures encoding one page of a directory listing, with and without block
// locations.
func BenchmarkListing(b *testing.B) {
	l := &dfs.Listing{Entries: make([]dfs.ListEntry, 1000)}
	for i := range l.Entries {
		l.Entries[i].FileStatus = dfs.FileStatus{Type: dfs.TypeFile, Name: fmt.Sprintf("f%d", i), Mode: 0o644, Owner: "alice", Group: "users",
			ModTime: 1_790_000_000_000, AccessTime: 1_790_000_000_000, Replication: 3, BlockSize: 128 << 20, ID: dfs.InodeID(16386 + i)}
	}
	located := &dfs.Listing{Entries: slices.Clone(l.Entries[:334])}
	nodes := make([]dfs.DataNodeInfo, 10)
	for i := range nodes {
		nodes[i] = dfs.DataNodeInfo{
			DataNodeID: dfs.DataNodeID{
				UUID:     fmt.Sprintf("%x50be00b-eb3d-4009-a738-dd3b167bd18%x", i, i),
				IP:       "10.0.0.1",
				Host:     "node1.example.com",
				XferPort: 9866,
				InfoPort: 9864,
				IPCPort:  9867,
			},
			Capacity:       1 << 43,
			Used:           1 << 41,
			Remaining:      1 << 42,
			PoolUsed:       1 << 41,
			LastUpdate:     1_790_000_000_000,
			LastUpdateMono: 1 << 30,
			Location:       "/default-rack",
			Blocks:         100_000,
		}
	}
	for i := range located.Entries {
		blk := dfs.LocatedBlock{PoolID: "BP-1990993429-127.0.0.1-1798078643188", Block: dfs.Block{ID: 1 << 30, GenStamp: 1001, Length: 1 << 20}}
		for j := range 3 {
			blk.Locs = append(blk.Locs, dfs.ReplicaLoc{Node: &nodes[(i+j*3)%10], Storage: "DS-c50be00b-eb3d-4009-a738-dd3b167bd187", Type: dfs.StorageDisk})
		}
		located.Entries[i].Blocks = &dfs.LocatedBlocks{FileLength: 1 << 20, Blocks: []dfs.LocatedBlock{blk}, Last: &blk, LastComplete: true}
	}
	for name, page := range map[string]*dfs.Listing{"names": l, "places": located} {
		b.Run(name, func(b *testing.B) {
			var scratch []byte
			b.ReportAllocs()
			for range b.N {
				e := newEncoder(scratch)
				e.writeListing(1, page, listingOptions{located: page == located})
				scratch = e.buf
			}
		})
	}
}
