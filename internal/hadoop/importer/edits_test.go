package importer

import (
	"encoding/binary"
	"fmt"
	"hash/crc32"
	"maps"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"redoubt/dfs"
	"redoubt/internal/hadoop/format"
	"redoubt/internal/namenode/namespace"
	"redoubt/internal/namenode/namespace/op"
	"redoubt/internal/protocol"
	"redoubt/internal/test/long"
	"redoubt/vfs"
)

const dirID = dfs.RootInodeID + 1

// replay returns the result of edits on a namespace with the snapshottable directory /d.
func replay(t *testing.T, opt Options, edits []format.Edit) *Result {
	c := newConverter(t.Context(), opt, &format.Source{Layout: format.NewestLayout})
	require.NoError(t, c.b.FinishTree())
	_, err := c.b.FinishSnapshots()
	require.NoError(t, err)
	for _, e := range append([]format.Edit{
		{Code: format.OpMkdir, Path: "/d", Inode: dirID},
		{Code: format.OpAllowSnapshot, Path: "/d"},
	}, edits...) {
		require.NoError(t, c.replayEdit(&e))
	}
	c.State, err = c.b.Finish(1)
	require.NoError(t, err)
	require.NoError(t, c.State.CheckInvariants())
	return &c.Result
}

func TestCloseShowsInSnapshotUnlessItCapturesOpenFiles(t *testing.T) {
	for capture, want := range map[bool]int64{false: 30, true: 10} {
		s := replay(t, Options{CaptureOpenFiles: capture}, []format.Edit{
			{Code: format.OpAdd, Path: "/d/f", Inode: dirID + 1, Time: 10, ClientName: "c"},
			{Code: format.OpCreateSnapshot, Path: "/d", Name: "s", Time: 20},
			{Code: format.OpClose, Path: "/d/f", Time: 30},
		}).State
		require.Equal(t, want, lookUp(t, s, "/d/.snapshot/s/f").ModTime, capture)
	}
}

func TestEditThatRemovesNothingSavesNoTimeForSnapshots(t *testing.T) {
	for code, want := range map[format.OpCode]int64{
		format.OpSetACL: 30, format.OpSetStoragePolicy: 30, format.OpSetPermissions: 10,
	} {
		s := replay(t, Options{}, []format.Edit{
			{Code: format.OpMkdir, Path: "/d/e", Inode: dirID + 1, Time: 10},
			{Code: format.OpCreateSnapshot, Path: "/d", Name: "s", Time: 20},
			{Code: code, Path: "/d/e"},
			{Code: format.OpMkdir, Path: "/d/e/f", Inode: dirID + 2, Time: 30},
		}).State
		require.Equal(t, want, lookUp(t, s, "/d/.snapshot/s/e").ModTime, code)
	}
}

func TestTruncationThatDamagedSnapshotIsReported(t *testing.T) {
	blocks := []dfs.Block{{ID: 1, GenStamp: 1001, Length: 100}}
	for truncated, warnings := range map[dfs.BlockID]int{1: 1, 2: 0} {
		r := replay(t, Options{}, []format.Edit{
			{Code: format.OpAdd, Path: "/d/f", Inode: dirID + 1, BlockSize: 512, ClientName: "c"},
			{Code: format.OpClose, Path: "/d/f", Blocks: blocks},
			{Code: format.OpCreateSnapshot, Path: "/d", Name: "s"},
			{Code: format.OpTruncate, Path: "/d/f", Length: 50, ClientName: "c",
				Blocks: []dfs.Block{{ID: truncated, GenStamp: 1002}}},
		})
		require.Len(t, r.Warnings, warnings)
		require.EqualValues(t, 100, lookUp(t, r.State, "/d/.snapshot/s/f").Length,
			"a reader must not take what is left for the whole file")
	}
}

func TestSnapshotEditsMayHaveReservedPaths(t *testing.T) {
	for _, dir := range []string{
		"/.reserved/raw/d",
		fmt.Sprintf("/.reserved/.inodes/%d", dirID),
		fmt.Sprintf("/.reserved/.inodes/%d/d", dfs.RootInodeID),
	} {
		s := replay(t, Options{}, []format.Edit{{Code: format.OpCreateSnapshot, Path: dir, Name: "s"}}).State
		require.Len(t, s.Snapshots(dirID), 1, dir)
	}
}

func TestCallWithoutTimeCanBeRetriedAfterOtherCalls(t *testing.T) {
	call := protocol.CallID{Client: [16]byte{1}, Call: 1}
	s := replay(t, Options{}, []format.Edit{{Code: format.OpRemoveXAttr, Path: "/d", Call: call}}).State
	later := op.Head{Time: time.Now().UnixMilli(), Call: protocol.CallID{Client: [16]byte{2}, Call: 1}}
	applyAndCleanUp(t, s, &op.DirSnapshot{Head: later, Action: op.SnapshotCreate, Dir: dirID, Name: "s"})
	_, ok := s.RetryCacheResult(namespace.ImportedRetryKey(call))
	require.True(t, ok)
}

// An edit that is damaged despite a correct checksum is refused, or yields a consistent namespace.
func FuzzConvertDamagedEdit(f *testing.F) {
	const segmentHeader, frameHeader = 8, 13
	source := readSample(f, "all-3.4.3", true)
	var frames [][]byte // parts of source
	for _, name := range slices.Sorted(maps.Keys(source)) {
		if !strings.HasPrefix(name, "edits_0") {
			continue
		}
		for rest := source[name][segmentHeader:]; len(rest) > 0; {
			size := 1 + binary.BigEndian.Uint32(rest[1:]) + crc32.Size
			if size > frameHeader+crc32.Size {
				frames = append(frames, rest[:size])
			}
			rest = rest[size:]
		}
	}
	rng := rand.New(rand.NewPCG(1, 1))
	for range long.CaseCountForConcurrencyTests(10, 50) {
		f.Add(uint16(rng.Uint32()), byte(rng.Uint32()), byte(1<<rng.IntN(8)))
	}
	f.Fuzz(func(t *testing.T, index uint16, offset, flip byte) {
		frame := frames[int(index)%len(frames)]
		defer copy(frame, slices.Clone(frame))
		end := len(frame) - crc32.Size
		frame[frameHeader+int(offset)%(end-frameHeader)] ^= flip
		binary.BigEndian.PutUint32(frame[end:], crc32.ChecksumIEEE(frame[:end]))
		fs := vfs.NewMem()
		require.NoError(t, source.writeTo(fs))
		if r, err := convert(fs); err == nil {
			require.NoError(t, r.State.CheckInvariants())
			requireLoadable(t, r)
		}
	})
}
