package hdfsconv

import (
	"fmt"
	"testing"

	"github.com/stretchr/testify/require"

	"redoubt/dfs"
	"redoubt/internal/wire/hdfspb"
)

func newListedFile(i int) *hdfspb.HdfsFileStatus {
	return &hdfspb.HdfsFileStatus{FileType: hdfspb.HdfsFileStatus_IS_FILE.Enum(),
		Path: fmt.Appendf(nil, "part-%05d", i), Length: new(uint64(i) << 20),
		Permission: &hdfspb.FsPermission{Perm: new(uint32(0o100644))},
		Owner:      new(fmt.Sprint("user", i/100)), Group: new("users"),
		ModificationTime: new(uint64(1_790_000_000_000)), AccessTime: new(uint64(1_790_000_000_001)),
		BlockReplication: new(uint32(3)), Blocksize: new(uint64(128 << 20)),
		FileId: new(uint64(16386 + i)), ChildrenNum: new(int32(i % 3)),
		StoragePolicy: new(uint32(7)), Flags: new(uint32(1))}
}

func encodeListing(t testing.TB, entries []*hdfspb.HdfsFileStatus) []byte {
	list := &hdfspb.DirectoryListing{PartialListing: entries, RemainingEntries: new(uint32(5))}
	b, err := (&hdfspb.GetListingResponse{DirList: list}).MarshalVT()
	require.NoError(t, err)
	return b
}

func TestListingResponseMatchesGeneratedCode(t *testing.T) {
	var entries []*hdfspb.HdfsFileStatus
	for i := range 6 {
		entries = append(entries, newListedFile(50*i))
	}
	entries[1].Symlink = []byte("/target")
	entries[2].ChildrenNum, entries[2].Flags, entries[2].FileId = nil, nil, nil
	entries[3].Locations = &hdfspb.LocatedBlocks{FileLength: new(uint64(9)),
		UnderConstruction: new(true), IsLastBlockComplete: new(false)}
	want := ListingResponse{Exists: true, Remaining: 5,
		Blocks: map[int]*dfs.LocatedBlocks{3: LocatedBlocksFromProto(entries[3].Locations)}}
	for _, e := range entries {
		want.Entries = append(want.Entries, *FileStatusFromProto(e))
	}
	var got ListingResponse
	require.NoError(t, got.UnmarshalVT(encodeListing(t, entries[:2])))
	require.NoError(t, got.UnmarshalVT(encodeListing(t, entries[2:])))
	require.Equal(t, want, got)

	whole := encodeListing(t, entries)
	for n := 1; n < len(whole); n++ {
		require.Error(t, got.UnmarshalVT(whole[:n]))
	}
	require.Error(t, got.UnmarshalVT([]byte{0x0a, 2, 0x0a, 0}), "an entry without required fields")
	require.Error(t, got.UnmarshalVT(append(whole, 0x0a)), "a truncated field after valid entries")
	require.NoError(t, got.UnmarshalVT(nil))
	require.False(t, got.Exists)
	require.Equal(t, want.Entries, got.Entries)
	require.Equal(t, want.Blocks, got.Blocks)
}

func BenchmarkDecodeListing(b *testing.B) {
	var entries []*hdfspb.HdfsFileStatus
	for i := range 1000 {
		entries = append(entries, newListedFile(i))
	}
	page := encodeListing(b, entries)
	b.Run("direct", func(b *testing.B) {
		for b.Loop() {
			require.NoError(b, new(ListingResponse).UnmarshalVT(page))
		}
	})
	b.Run("generated", func(b *testing.B) {
		for b.Loop() {
			var resp hdfspb.GetListingResponse
			require.NoError(b, resp.UnmarshalVT(page))
			out := make([]dfs.FileStatus, len(entries))
			for i, p := range resp.DirList.PartialListing {
				out[i] = *FileStatusFromProto(p)
			}
		}
	})
}
