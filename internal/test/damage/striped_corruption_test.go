package damage

import (
	"bytes"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"redoubt/client"
	"redoubt/dfs"
	"redoubt/internal/datanode/reconstruct"
	"redoubt/internal/minicluster"
	"redoubt/internal/test/long"
)

// stripedFile records the original contents of a file with one block group.
type stripedFile struct {
	name      string
	data      []byte
	group     dfs.Block
	paths     [6]string // data files of the internal blocks
	blockData [6][]byte
	checksums [6][]byte
}

func (f *stripedFile) metaPath(blockIndex int) string {
	return fmt.Sprintf("%s_%d.meta", f.paths[blockIndex], f.group.GenStamp)
}

// overwriteInternalBlock overwrites the data and checksum files of an internal block. A nil slice
// leaves that file unchanged.
func (f *stripedFile) overwriteInternalBlock(t *testing.T, blockIndex int, data, sums []byte) {
	for name, b := range map[string][]byte{f.paths[blockIndex]: data, f.metaPath(blockIndex): sums} {
		if b != nil {
			require.NoError(t, os.WriteFile(name, b, 0o600))
		}
	}
}

func (f *stripedFile) deleteInternalBlocks(t *testing.T, blockIndexes ...int) {
	for _, blockIndex := range blockIndexes {
		require.NoError(t, os.Remove(f.paths[blockIndex]))
		require.NoError(t, os.Remove(f.metaPath(blockIndex)))
	}
}

// stripedCluster is a cluster of seven DataNodes with block tokens and data transfer encryption
// enabled.
type stripedCluster struct {
	*minicluster.Cluster
	reader *client.Client // client with short timeouts
	policy string
	files  int
}

// startStripedCluster starts a cluster whose block groups have six internal blocks, including the
// given number of parity blocks.
func startStripedCluster(t *testing.T, parityBlocks int, settings ...string) *stripedCluster {
	c := &stripedCluster{Cluster: minicluster.Start(t, minicluster.Config{Datanodes: 7, HTTPPort: -1, Settings: append(settings,
		"dfs.heartbeat.interval=50ms", "dfs.namenode.redundancy.interval.seconds=20ms", "redoubt.raid.encode.retry.interval=50ms",
		"dfs.block.access.token.enable=true", "dfs.encrypt.data.transfer=true", "dfs.encrypt.data.transfer.cipher.suites=AES/CTR/NoPadding",
		"dfs.block.scanner.volume.bytes.per.second=1g")})}
	cfg, err := c.ClientConfig(c.User())
	require.NoError(t, err)
	cfg.Read.Attempts = 1
	c.reader, err = client.Open(cfg)
	require.NoError(t, err)
	t.Cleanup(func() { c.reader.Close() })
	p, err := c.Client().Admin().AddECPolicy(t.Context(), client.ECPolicy{Codec: dfs.CodecRS, Data: 6 - parityBlocks, Parity: parityBlocks, CellSize: 1024})
	require.NoError(t, err)
	c.policy = p.Name
	require.NoError(t, c.Client().Admin().EnableECPolicy(t.Context(), p.Name))
	return c
}

func (c *stripedCluster) sumReconstructionCounter(selectCounter func(*reconstruct.Counters) *atomic.Int64) (sum int64) {
	for i := range 7 {
		sum += selectCounter(c.DataNode(i).DataNode().ParityCounters()).Load()
	}
	return sum
}

// findBlockFiles returns the data files of an internal block that have the group's generation
// stamp.
func (c *stripedCluster) findBlockFiles(t *testing.T, group dfs.Block, blockIndex int) (found []string) {
	b := dfs.Block{ID: group.ID + dfs.BlockID(blockIndex), GenStamp: group.GenStamp}
	for i := range 7 {
		names, err := filepath.Glob(c.DataNodeHandle(i).Dirs()[0] + "/current/BP-*/current/finalized/*/*/" + b.String() + ".meta")
		require.NoError(t, err)
		for _, name := range names {
			found = append(found, filepath.Join(filepath.Dir(name), b.ID.String()))
		}
	}
	return found
}

func (c *stripedCluster) writeFile(t *testing.T, size int) *stripedFile {
	c.files++
	f := &stripedFile{name: fmt.Sprint("/", c.files), data: blockContents(dfs.BlockID(c.files), size)}
	w, err := c.Client().Create(t.Context(), f.name, client.CreateOptions{ECPolicy: c.policy})
	require.NoError(t, err)
	_, err = w.Write(f.data)
	require.NoError(t, err)
	require.NoError(t, w.Close())
	located, err := c.Client().BlockLocations(t.Context(), f.name, 0, 1)
	require.NoError(t, err)
	f.group = located.Blocks[0].Block
	for i := range f.paths {
		f.paths[i] = c.findBlockFiles(t, f.group, i)[0]
		f.blockData[i], err = os.ReadFile(f.paths[i])
		require.NoError(t, err)
		f.checksums[i], err = os.ReadFile(f.metaPath(i))
		require.NoError(t, err)
	}
	return f
}

// allInternalBlocksIntact reports whether the NameNode knows all internal blocks of f, and each is
// on disk exactly once with its original contents.
func (c *stripedCluster) allInternalBlocksIntact(t *testing.T, f *stripedFile) bool {
	for i := range f.blockData {
		found := c.findBlockFiles(t, f.group, i)
		if len(found) != 1 {
			return false
		}
		if b, _ := os.ReadFile(found[0]); !bytes.Equal(b, f.blockData[i]) { // the block file may be in the middle of being replaced
			return false
		}
	}
	located, err := c.Client().BlockLocations(t.Context(), f.name, 0, 1)
	return err == nil && len(located.Blocks[0].Locs) == len(f.blockData)
}

// readAndClassifyOutcome reads the file. The read must return all bytes, or else a correct prefix
// and an error that names the file.
func (c *stripedCluster) readAndClassifyOutcome(t *testing.T, f *stripedFile) (outcome, error) {
	var got []byte
	r, err := c.reader.Open(t.Context(), f.name)
	if err == nil {
		got, err = io.ReadAll(r)
		require.NoError(t, r.Close())
	}
	switch {
	case !bytes.HasPrefix(f.data, got) || err == nil && len(got) < len(f.data):
		return silent, err
	case err == nil:
		return repaired, nil
	case !strings.Contains(err.Error(), f.name):
		return vague, err
	}
	return reported, err
}

// internalBlockCorruptions lists the ways to corrupt an internal block of f. other is a file of the
// same length.
var internalBlockCorruptions = []struct {
	class string
	do    func(t *testing.T, f, other *stripedFile, blockIndex int)
}{
	{"lost", func(t *testing.T, f, _ *stripedFile, blockIndex int) { f.deleteInternalBlocks(t, blockIndex) }},
	{"stale", func(t *testing.T, f, other *stripedFile, blockIndex int) {
		f.overwriteInternalBlock(t, blockIndex, other.blockData[blockIndex], other.checksums[blockIndex])
		require.NoError(t, os.Rename(f.metaPath(blockIndex), fmt.Sprintf("%s_%d.meta", f.paths[blockIndex], f.group.GenStamp-1)))
	}},
	{"cut", func(t *testing.T, f, _ *stripedFile, blockIndex int) {
		f.overwriteInternalBlock(t, blockIndex, f.blockData[blockIndex][:1500], nil)
	}},
	{"cut", func(t *testing.T, f, _ *stripedFile, blockIndex int) { // truncate both the block file and its checksum file
		f.overwriteInternalBlock(t, blockIndex, f.blockData[blockIndex][:1024], f.checksums[blockIndex][:7+2*4])
	}},
	{"swapped", func(t *testing.T, f, other *stripedFile, blockIndex int) {
		f.overwriteInternalBlock(t, blockIndex, other.blockData[blockIndex], nil)
	}},
	{"swapped", func(t *testing.T, f, other *stripedFile, blockIndex int) {
		f.overwriteInternalBlock(t, blockIndex, nil, other.checksums[blockIndex])
	}},
	{"bit", func(t *testing.T, f, _ *stripedFile, blockIndex int) {
		b := bytes.Clone(f.blockData[blockIndex])
		b[2000] ^= 8
		f.overwriteInternalBlock(t, blockIndex, b, nil)
	}},
}

// TestBlockGroupCorruptionIsDetected corrupts one internal block in each of many RS-3-3 block
// groups. In the "two copies" cases all other internal blocks are intact. In the "one copy" cases
// three others are lost, so the corrupt one is needed.
//
// An internal block can also be replaced together with its checksums. As with a replica, a reader
// cannot detect that, but reconstruction and scrubbing do.
func TestBlockGroupCorruptionIsDetected(t *testing.T) {
	c := startStripedCluster(t, 3)

	type trial struct {
		*stripedFile
		kind, class string
		copies      int
		do          func(*stripedFile)
		forged      bool
	}
	var trials []trial
	// Use two file sizes, because large files are reconstructed differently: several DataNodes pass
	// partial results along a chain.
	const small, large = 12_000, 800_000
	other, otherLarge := c.writeFile(t, small), c.writeFile(t, large)
	for _, d := range internalBlockCorruptions {
		trials = append(trials,
			trial{c.writeFile(t, small), "data unit", d.class, 2, func(f *stripedFile) { d.do(t, f, other, 1) }, false},
			trial{c.writeFile(t, small), "parity unit", d.class, 2, func(f *stripedFile) { d.do(t, f, other, 4) }, false},
			trial{c.writeFile(t, small), "data unit", d.class, 1, func(f *stripedFile) {
				d.do(t, f, other, 1)
				f.deleteInternalBlocks(t, 0, 3, 5)
			}, false})
	}
	trials = append(trials,
		trial{c.writeFile(t, large), "source of a rebuild", "swapped", 2, func(f *stripedFile) {
			f.overwriteInternalBlock(t, 1, otherLarge.blockData[1], otherLarge.checksums[1])
			f.deleteInternalBlocks(t, 5)
		}, true},
		trial{c.writeFile(t, small), "source of a rebuild", "swapped", 2, func(f *stripedFile) {
			f.overwriteInternalBlock(t, 1, f.blockData[2], f.checksums[2])
			f.overwriteInternalBlock(t, 2, f.blockData[1], f.checksums[1])
			f.deleteInternalBlocks(t, 5)
		}, true})
	lost := trials[0].name
	sum, err := c.Client().Checksum(t.Context(), lost)
	require.NoError(t, err)
	c.withDataNodesStopped(t, func() {
		for _, tr := range trials {
			tr.do(tr.stripedFile)
		}
	})
	degraded, err := c.Client().Checksum(t.Context(), lost)
	require.NoError(t, err)
	require.Equal(t, sum, degraded, "a datanode computes the lost unit with the client's tokens")
	_, err = c.Client().Admin().SetSafeMode(t.Context(), dfs.SafeModeLeave)
	require.NoError(t, err)

	tb := newResultTable()
	for _, tr := range trials {
		first := repaired
		if !tr.forged {
			first, _ = c.readAndClassifyOutcome(t, tr.stripedFile)
		}
		if tr.copies == 2 {
			require.Equal(t, repaired, first, "%s, %s: %s before its repair", tr.kind, tr.class, tr.name)
			require.Eventually(
				t,
				func() bool { return c.allInternalBlocksIntact(t, tr.stripedFile) },
				time.Minute,
				10*time.Millisecond,
				"%s, %s: %s",
				tr.kind,
				tr.class,
				tr.name,
			)
			first, _ = c.readAndClassifyOutcome(t, tr.stripedFile)
		}
		tb.add(tr.copies, tr.kind, tr.class, first)
	}
	tb.print(t)
	require.Positive(t, c.sumReconstructionCounter(func(n *reconstruct.Counters) *atomic.Int64 { return &n.ChainLinks }), "chains work with block tokens")
}

// This test overwrites internal blocks with wrong data and matching checksums, in files that are
// never read, so only the background parity check (the scrub) can notice. With two or more parity
// blocks, the scrub must get the bad blocks reconstructed. With one, it can only report the
// inconsistency. It must never mark an intact block corrupt.
func TestScrubDetectsCorruptInternalBlocks(t *testing.T) {
	for m := 1; m <= 3; m++ {
		t.Run(fmt.Sprint(m, " units of parity"), func(t *testing.T) {
			if m != 2 {
				long.SkipIfSampling(t)
			}
			t.Parallel()
			c := startStripedCluster(t, m, "redoubt.raid.scrub.period=1s")
			const size = 700_000 // large enough that a scrub reads each block in several parts
			other := c.writeFile(t, size)
			short := c.writeFile(t, 1500+1024*(4-m))
			pair := c.writeFile(t, size)
			files := []*stripedFile{c.writeFile(t, size), c.writeFile(t, size), c.writeFile(t, size)}
			late := c.writeFile(t, size) // this file's corruption lies beyond the scrub's first read
			c.withDataNodesStopped(t, func() {
				for i, blockIndex := range []int{0, 2, 5} {
					files[i].overwriteInternalBlock(t, blockIndex, other.blockData[blockIndex], other.checksums[blockIndex])
				}
				const piece, header = 128 << 10, 7
				late.overwriteInternalBlock(t, 1, slices.Concat(late.blockData[1][:piece], other.blockData[1][piece:]),
					slices.Concat(late.checksums[1][:header+piece/128], other.checksums[1][header+piece/128:]))
				pair.overwriteInternalBlock(t, 1, pair.blockData[5], pair.checksums[5])
				pair.overwriteInternalBlock(t, 5, pair.blockData[1], pair.checksums[1])
			})
			_, err := c.Client().Admin().SetSafeMode(t.Context(), dfs.SafeModeLeave)
			require.NoError(t, err)
			alarms := func() int64 {
				return c.sumReconstructionCounter(func(n *reconstruct.Counters) *atomic.Int64 { return &n.InconsistentGroups })
			}
			good := []*stripedFile{other, short}
			if m == 1 {
				require.Eventually(t, func() bool { return alarms() >= 5 }, time.Minute, 10*time.Millisecond)
				require.Zero(t, c.sumReconstructionCounter(func(n *reconstruct.Counters) *atomic.Int64 { return &n.CorruptReplicas }))
			} else {
				good = append(append(good, files...), late, pair)
			}
			for i, f := range good {
				require.Eventually(t, func() bool { return c.allInternalBlocksIntact(t, f) }, time.Minute, 10*time.Millisecond, "file %d", i)
			}
			if m > 1 {
				require.Zero(t, alarms())
				require.EqualValues(
					t,
					6,
					c.sumReconstructionCounter(func(n *reconstruct.Counters) *atomic.Int64 { return &n.Reconstructions }),
					"only the wrong units",
				)
			}
		})
	}
}

// withDataNodesStopped stops all DataNodes, calls the given function and restarts them. It enters
// safe mode first, so that no reconstruction starts, and does not leave it.
func (c *stripedCluster) withDataNodesStopped(t *testing.T, do func()) {
	_, err := c.Client().Admin().SetSafeMode(t.Context(), dfs.SafeModeEnter)
	require.NoError(t, err)
	for i := range 7 {
		require.NoError(t, c.DataNodeHandle(i).Stop())
	}
	do()
	for i := range 7 {
		require.NoError(t, c.DataNodeHandle(i).Start(t.Context()))
	}
	require.NoError(t, c.WaitReady(t.Context()))
}
