package raidgroup_test

import (
	"fmt"
	"maps"
	"math"
	"math/rand/v2"
	"slices"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"redoubt/dfs"
)

// measureOverhead returns the bytes on all disks per byte of the files.
func (pc *parityCluster) measureOverhead() float64 {
	var stored, user int64
	for _, n := range pc.nodes {
		for _, disk := range n.disks {
			for _, r := range disk {
				stored += r.Block.Length
			}
		}
	}
	for id := range pc.acked {
		user += pc.facts[id].Length
	}
	return float64(stored) / float64(user)
}

// computeLeastOverhead returns the overhead of the best partition of the blocks into groups of k.
func (pc *parityCluster) computeLeastOverhead(k int) float64 {
	var lengths []int64
	var user, parity int64
	for id := range pc.acked {
		lengths = append(lengths, pc.facts[id].Length)
		user += pc.facts[id].Length
	}
	slices.Sort(lengths)
	for i := len(lengths) - 1; i >= 0; i -= k {
		parity += lengths[i]
	}
	return 1 + float64(parity)/float64(user)
}

// Log-normal sizes have a long tail, so the largest blocks decide how much parity there is.
func TestOverheadSettlesWithMixedBlockLengths(t *testing.T) {
	const blocks, sigma = 400, 1.5
	fiveRacks, sixRacks := []string{"/a", "/b", "/c", "/d", "/e"}, []string{"/a", "/b", "/c", "/d", "/e", "/f"}
	for seed, c := range []struct {
		nodes int
		racks []string
		pause time.Duration // between two blocks
	}{
		{12, sixRacks, 0}, {6, nil, 0}, {10, fiveRacks, 0},
		{12, sixRacks, 3 * time.Second}, {6, nil, 15 * time.Second},
	} {
		t.Run(fmt.Sprint(c.nodes, len(c.racks), c.pause), func(t *testing.T) {
			w := newParityCluster(t, c.nodes, c.racks...)
			w.skipsInvariants = true // they take quadratic time
			rng := rand.New(rand.NewPCG(uint64(seed), 4))
			written := 0
			for range blocks {
				size := 1 + int(100*math.Exp(sigma*rng.NormFloat64()))
				written += size
				require.NotZero(t, w.writeBlock(raid5Policy(4), 3, size, nil))
				w.runFor(c.pause)
			}
			requireSettled := func() {
				for range 80 {
					w.runFor(3 * time.Second)
					if w.checkInvariants(); c.racks != nil {
						w.requireRackTolerance()
					}
				}
				w.requireSteadyStateReplicaLayout()
				t.Logf("overhead %.3f, copied %.2f", w.measureOverhead(), float64(w.copiedBytes)/float64(written))
				require.LessOrEqual(t, w.measureOverhead(), min(1.35, w.computeLeastOverhead(4)+0.02))
				require.LessOrEqual(t, w.copiedBytes, int64(4*written))

				encodings := w.parityStats().Encodings
				w.runFor(5 * time.Minute)
				require.Equal(t, encodings, w.parityStats().Encodings, "regrouping has ended")
			}
			requireSettled()
			for i, id := range slices.Sorted(maps.Keys(w.acked)) {
				if i%2 == 0 {
					w.removeFile(id)
				}
			}
			requireSettled()
		})
	}
}

func TestBlocksOfEqualLengthAreNotRegrouped(t *testing.T) {
	w := newParityCluster(t, 6)
	var ids []dfs.BlockID
	for range 30 {
		ids = append(ids, w.writeBlock(raid5Policy(4), 3, 100, nil))
		w.runFor(15 * time.Second)
	}
	w.runFor(10 * time.Minute)
	require.Len(t, w.groups, (len(ids)+3)/4)
	require.Zero(t, w.copiedBytes)
}

// replaceOldestBlocks deletes the first count blocks, if there are that many, and appends as many new
// ones with log-normal lengths. It returns their bytes too.
func (pc *parityCluster) replaceOldestBlocks(ids []dfs.BlockID, count int, rng *rand.Rand) (_ []dfs.BlockID, written int) {
	for _, id := range ids[:min(count, len(ids))] {
		pc.removeFile(id)
		ids = ids[1:]
	}
	for range count {
		size := 1 + min(1000, int(64*math.Exp(1.5*rng.NormFloat64())))
		ids = append(ids, pc.writeBlock(raid5Policy(4), 3, size, nil))
		written += size
	}
	return ids, written
}

func TestRegroupingBacksOffUnderChurn(t *testing.T) {
	for _, c := range []struct {
		nodes, batch, rounds int
		pause                time.Duration
	}{
		{6, 1, 60, 30 * time.Second}, {5, 1, 200, 6 * time.Second}, {3, 1, 100, 30 * time.Second},
		{6, 1, 100, 90 * time.Second}, {6, 20, 20, 5 * time.Minute},
	} {
		t.Run(fmt.Sprint(c), func(t *testing.T) {
			w := newParityCluster(t, c.nodes)
			w.skipsInvariants = true // they take quadratic time
			rng := rand.New(rand.NewPCG(1, 2))
			ids, _ := w.replaceOldestBlocks(nil, 200, rng)
			w.runFor(4 * time.Minute)
			w.diskBytes = 0
			var total, written int
			for range c.rounds {
				ids, written = w.replaceOldestBlocks(ids, c.batch, rng)
				total += written
				w.runFor(c.pause)
			}
			cost := float64(w.diskBytes) / float64(total)
			t.Logf("I/O per new byte %.1f, overhead %.3f", cost, w.measureOverhead())

			w.runFor(15 * time.Minute)
			w.requireSteadyStateReplicaLayout()
			require.LessOrEqual(t, cost, 12.0)
			require.LessOrEqual(t, w.measureOverhead(), w.computeLeastOverhead(min(4, c.nodes-1))+0.03)
		})
	}
}
