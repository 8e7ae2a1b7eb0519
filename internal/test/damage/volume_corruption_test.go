package damage

import (
	"bytes"
	"context"
	"encoding/binary"
	"fmt"
	"hash/crc32"
	"io"
	"math/rand/v2"
	"path"
	"slices"
	"strings"
	"sync"
	"testing"

	"github.com/stretchr/testify/require"

	"redoubt/blockstore"
	"redoubt/dfs"
	"redoubt/vfs"
)

var pool = dfs.ClusterInfo{ClusterID: "CID-damage", PoolID: "BP-1-127.0.0.1-1", NamespaceID: 7}

// storeReports records the corrupt and truncated replicas that a block store reports.
type storeReports struct {
	mu        sync.Mutex
	corrupt   []string
	truncated []string
}

func (r *storeReports) onCorrupt(b blockstore.CorruptReplica) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.corrupt = append(r.corrupt, fmt.Sprint(b.Block, b.Err))
}

func (r *storeReports) onTruncated(b blockstore.CorruptReplica) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.truncated = append(r.truncated, fmt.Sprint(b.Block, b.Err))
}

// openStore opens a block store on the volume /v of fs, which is a single disk or a RAID-5 array.
func openStore(fs vfs.FS, reports *storeReports) (*blockstore.Store, error) {
	return blockstore.Open(blockstore.Config{FS: fs, Cluster: pool, OnCorrupt: reports.onCorrupt, OnTruncated: reports.onTruncated,
		Volumes: []blockstore.VolumeConfig{{Dir: "/v"}}})
}

func blockContents(id dfs.BlockID, size int) []byte {
	b := make([]byte, size)
	r := rand.New(rand.NewPCG(uint64(id), 9))
	for i := range b {
		b[i] = byte(r.Uint32())
	}
	return b
}

// writeChecksummedChunks writes data[from:] one checksum chunk at a time.
func writeChecksummedChunks(t *testing.T, w *blockstore.Writer, data []byte, from int) {
	t.Helper()
	for at := from; at < len(data); {
		n := min(dfs.BytesPerChecksum-at%dfs.BytesPerChecksum, len(data)-at)
		sum := binary.BigEndian.AppendUint32(nil, crc32.Checksum(data[at:at+n], crc32.MakeTable(crc32.Castagnoli)))
		require.NoError(t, w.Write(int64(at), data[at:at+n], sum, false))
		at += n
	}
}

// volumeFixture is a volume as a killed DataNode leaves it, with its acknowledged blocks. Blocks 1
// and 2 have the same length, 3 was appended to, 4 is being written and was synced mid-chunk, and 5
// is a transfer in progress.
type volumeFixture struct {
	current diskImage
	earlier []diskImage
	acked   map[dfs.BlockID]dfs.Block
}

func newVolumeFixture(t *testing.T, mem *vfs.Mem, fs vfs.FS, dirs ...string) *volumeFixture {
	r := &volumeFixture{acked: map[dfs.BlockID]dfs.Block{}}
	s, err := openStore(fs, new(storeReports))
	require.NoError(t, err)
	create := func(id dfs.BlockID, temporary bool) *blockstore.Writer {
		w, err := s.Create(blockstore.CreateOptions{Block: dfs.Block{ID: id, GenStamp: 10}, Temporary: temporary, Expected: 4096})
		require.NoError(t, err)
		return w
	}
	finalize := func(w *blockstore.Writer) {
		x, err := w.Finalize()
		require.NoError(t, err)
		r.acked[x.Block.ID] = x.Block
		require.NoError(t, w.Close())
	}
	for id, n := range map[dfs.BlockID]int{1: 3000, 2: 3000, 3: 1300} {
		w := create(id, false)
		writeChecksummedChunks(t, w, blockContents(id, n), 0)
		finalize(w)
	}
	r.earlier = append(r.earlier, readDiskImage(t, mem, dirs...))
	w, err := s.Append(r.acked[3], 11, 1300)
	require.NoError(t, err)
	writeChecksummedChunks(t, w, blockContents(3, 2700), 1300)
	finalize(w)
	open := create(4, false)
	writeChecksummedChunks(t, open, blockContents(4, 1700), 0)
	require.NoError(t, open.Sync())
	r.earlier = append(r.earlier, readDiskImage(t, mem, dirs...))
	writeChecksummedChunks(t, open, blockContents(4, 1900), 1700)
	require.NoError(t, open.Sync())
	r.acked[4] = dfs.Block{ID: 4, GenStamp: 10, Length: 1900}
	temporary := create(5, true)
	writeChecksummedChunks(t, temporary, blockContents(5, 2000), 0)
	r.current = readDiskImage(t, mem, dirs...)
	require.NoError(t, s.Close())
	return r
}

// readBlock reads a whole block with checksum verification.
func readBlock(s *blockstore.Store, b dfs.Block) ([]byte, error) {
	rd, err := s.OpenReader(context.Background(), blockstore.ReadOptions{Block: b, Length: b.Length, Verify: true})
	if err != nil {
		return nil, err
	}
	defer rd.Close()
	var all []byte
	buf := make([]byte, 4096)
	for {
		n, err := rd.Read(buf, nil)
		all = append(all, buf[:n]...)
		if err == io.EOF {
			return all[:min(len(all), int(b.Length))], nil
		}
		if err != nil {
			return nil, err
		}
	}
}

// readAndClassifyOutcome reads every acknowledged block and classifies how the store handled the
// corruption. Before classifying, it scrubs and closes the store, so that the store has reported
// every corrupt replica.
func (vf *volumeFixture) readAndClassifyOutcome(t *testing.T, s *blockstore.Store, reports *storeReports) (outcome, string) {
	type seen struct {
		got   []byte
		err   error
		x     blockstore.Replica
		there bool
	}
	found := map[dfs.BlockID]seen{}
	for id, b := range vf.acked {
		got, err := readBlock(s, b)
		x, lookupErr := s.Lookup(id)
		there := lookupErr == nil
		found[id] = seen{got, err, x, there}
	}
	_, err := s.Scrub(t.Context(), nil)
	require.NoError(t, err)
	require.NoError(t, s.Close())
	worst, reason := harmless, ""
	note := func(o outcome, format string, args ...any) {
		if slices.Index(outcomes, o) > slices.Index(outcomes, worst) {
			worst, reason = o, fmt.Sprintf(format, args...)
		}
	}
	for id, b := range vf.acked {
		f := found[id]
		got := f.got
		err := f.err
		x := f.x
		there := f.there
		want := blockContents(id, int(b.Length))
		switch {
		case err == nil && bytes.Equal(got, want):
		case err == nil:
			note(silent, "block %d: %d bytes that differ", id, len(got))
		case dfs.Is(err, dfs.ReplicaNotFound) && len(reports.corrupt) > 0: // unreadable, not shortened
			note(reported, "block %d: %s", id, reports.corrupt)
		case x.State == dfs.ReplicaRWR && x.Block.Length < b.Length && len(reports.truncated) == 0:
			note(silent, "block %d: %d bytes of %d are left, and the loss was not reported", id, x.Block.Length, b.Length)
		case x.State == dfs.ReplicaRWR:
			note(lost, "block %d: %s", id, reports.truncated)
		case !there: // the replica is missing from the block report
			note(reported, "block %d is not there: %v", id, err)
		default:
			note(reported, "block %d: %v", id, err)
		}
	}
	if len(reports.corrupt) > 0 {
		note(reported, "%s", reports.corrupt)
	}
	return worst, reason
}

// corruptFileThenOpenStore corrupts a file of the volume, opens the store and classifies the
// outcome.
func (vf *volumeFixture) corruptFileThenOpenStore(t *testing.T, d corruption) (outcome, string) {
	mem := vf.current.toMemFS(t)
	d.apply(t, mem)
	mem.SyncAll()
	w := new(storeReports)
	s, err := openStore(mem, w)
	if err != nil {
		if !strings.Contains(err.Error(), "/v") {
			return vague, err.Error()
		}
		return refused, err.Error()
	}
	return vf.readAndClassifyOutcome(t, s, w)
}

// filesToCorrupt returns the files of the DataNode volume, each labeled with its kind.
func (vf *volumeFixture) filesToCorrupt(t *testing.T) (list []targetFile) {
	at := func(suffix string) string {
		for name := range vf.current {
			if strings.HasSuffix(name, suffix) {
				return name
			}
		}
		t.Fatalf("no file %s", suffix)
		return ""
	}
	every := func(n, step, first int) []int {
		marks := []int{0}
		for p := first; p < n; p += step {
			if p > 0 {
				marks = append(marks, p)
			}
		}
		return append(marks, n)
	}
	data := func(kind, suffix string, others ...string) targetFile {
		name := at(suffix)
		return targetFile{
			kind:          kind,
			name:          name,
			recordOffsets: every(len(vf.current[name]), 512, 0),
			siblings:      others,
			duplicateName: path.Dir(name) + "/blk_999",
		}
	}
	sums := func(kind, suffix string, others ...string) targetFile {
		name := at(suffix)
		return targetFile{kind: kind, name: name, recordOffsets: every(len(vf.current[name]), 4, 7), siblings: others,
			duplicateName: path.Dir(name) + "/blk_" + strings.SplitN(path.Base(name), "_", 3)[1] + "_99.meta"}
	}
	appended := data("block data", "/blk_3")
	appendedSums := sums("block checksums", "/blk_3_11.meta")
	appended.olderVersions = [][]byte{vf.earlier[0][appended.name]}
	appendedSums.olderVersions = [][]byte{vf.earlier[0][strings.Replace(appendedSums.name, "_11.", "_10.", 1)]}
	open := data("replica being written", "rbw/blk_4")
	openSums := sums("its checksums", "rbw/blk_4_10.meta")
	open.olderVersions = [][]byte{vf.earlier[1][open.name]}
	openSums.olderVersions = [][]byte{vf.earlier[1][openSums.name]}
	return []targetFile{
		{
			kind:          "volume VERSION",
			name:          "/v/current/VERSION",
			recordOffsets: lineStartOffsets(vf.current["/v/current/VERSION"]),
			siblings:      []string{at("/BP-1-127.0.0.1-1/current/VERSION")},
		},
		{
			kind:          "pool VERSION",
			name:          at("/BP-1-127.0.0.1-1/current/VERSION"),
			recordOffsets: lineStartOffsets(vf.current[at("/BP-1-127.0.0.1-1/current/VERSION")]),
		},
		data("block data", "/blk_1", at("/blk_2"), at("/blk_3")),
		sums("block checksums", "/blk_1_10.meta", at("/blk_2_10.meta")),
		appended,
		appendedSums,
		open,
		openSums,
		data("copy under way", "tmp/blk_5"),
		sums("copy under way", "tmp/blk_5_10.meta"),
		{kind: "in_use.lock", name: "/v/in_use.lock"},
	}
}

// TestVolumeCorruptionIsNeverSilent corrupts each file of a DataNode's volume. A block store can
// only detect that. Package simulate tests the repair from other DataNodes.
func TestVolumeCorruptionIsNeverSilent(t *testing.T) {
	mem := vfs.NewMem()
	r := newVolumeFixture(t, mem, mem, "/v")
	tb := newResultTable()
	for _, v := range r.filesToCorrupt(t) {
		allowed := []outcome{harmless, reported}
		switch {
		case path.Base(v.name) == "VERSION" || path.Base(v.name) == "in_use.lock":
			allowed = []outcome{harmless, refused}
		case strings.Contains(v.name, "/rbw/"):
			allowed = append(allowed, lost) // the replica is truncated to the bytes that verify
		}
		for _, d := range v.allCorruptions(r.current) {
			o, reason := r.corruptFileThenOpenStore(t, d)
			tb.add(1, v.kind, d.class, o)
			checkOutcome(t, v.name+", "+d.description, o, reason, allowed...)
		}
	}
	tb.print(t)
}
