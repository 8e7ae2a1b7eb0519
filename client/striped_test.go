package client

import (
	"bytes"
	"fmt"
	"io"
	"math/rand/v2"
	"slices"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"redoubt/dfs"
	"redoubt/internal/test/long"
	"redoubt/internal/wire/hdfspb"
	"redoubt/raid"
)

const testCell = 1024

// runStripedTest runs f on a fake cluster with a striped file that has small cells. A block group
// holds five stripes, the client transfers two at a time, and the block size is not a multiple of
// the cell size.
func runStripedTest(t *testing.T, codec string, dataUnits, parityUnits int, f func(t *testing.T, c *fakeCluster, cl *Client)) {
	small := func(cfg *Config) { cfg.StripeBufferSize, cfg.Write.SmallBlockSize = 2*testCell, testCell }
	runWithClientConfig(t, dataUnits+parityUnits, dataUnits+parityUnits, 5*testCell+fakeChunk, small, func(t *testing.T, c *fakeCluster, cl *Client) {
		c.ec = &dfs.ECPolicy{
			ID:       64,
			Name:     dfs.ECPolicyName(codec, dataUnits, parityUnits, testCell),
			Codec:    codec,
			Data:     dataUnits,
			Parity:   parityUnits,
			CellSize: testCell,
		}
		f(t, c, cl)
	})
}

// requireInternalBlocksMatchData checks that every internal block known to the NameNode holds the
// right bytes for a striped file with the given contents.
func (c *fakeCluster) requireInternalBlocksMatchData(data []byte) {
	c.mu.Lock()
	defer c.mu.Unlock()
	code, err := raid.NewCode(c.ec.Codec, c.ec.Data, c.ec.Parity)
	require.NoError(c.t, err)
	for _, g := range c.blocks {
		want := make([][]byte, c.ec.TotalUnits())
		for i, cell := range slices.Collect(slices.Chunk(data[:g.Length], c.ec.CellSize)) {
			want[i%c.ec.Data] = append(want[i%c.ec.Data], cell...)
		}
		for i := c.ec.Data; i < len(want); i++ {
			want[i] = make([]byte, len(want[0]))
		}
		require.NoError(c.t, code.Encode(want))
		for i, node := range c.locations[g.ID] {
			if node >= 0 {
				got, exists := c.replicas[node][g.ID+dfs.BlockID(i)]
				require.True(c.t, bytes.Equal(want[i], got) && exists == (want[i] != nil), "unit %d of %v", i, g)
			}
		}
		data = data[g.Length:]
	}
	require.Empty(c.t, data)
}

// loseInternalBlock makes one internal block of block group g unreadable. Mode 0 removes its
// location from the NameNode, mode 1 deletes it from its DataNode, and higher modes truncate it.
func (c *fakeCluster) loseInternalBlock(g dfs.Block, blockIndex, mode int) {
	c.mu.Lock()
	defer c.mu.Unlock()
	id, node := g.ID+dfs.BlockID(blockIndex), c.locations[g.ID][blockIndex]
	switch r := c.replicas[node][id]; mode {
	case 0:
		c.locations[g.ID][blockIndex] = -1
	case 1:
		delete(c.replicas[node], id)
	default:
		c.replicas[node][id] = r[:len(r)*(mode-1)/3]
	}
}

// A striped file behaves like a replicated file at any length, even if each block group loses as
// many internal blocks as it has parity blocks.
func TestStripedFileBehavesLikeReplicatedFile(t *testing.T) {
	shapes := []struct {
		codec string
		k, m  int
	}{{"rs", 3, 2}, {"xor", 2, 1}, {"rs", 6, 3}, {"rs-legacy", 6, 3}, {"rs", 10, 4}, {"rs", 1, 2}}
	for seed := range long.CaseCount(48, 3000) {
		s, r := shapes[seed%len(shapes)], rand.New(rand.NewPCG(uint64(seed), 25))
		near := func(most int) int { // picks an offset near a cell, stripe, batch or group boundary
			step := testCell * []int{1, s.k, 2 * s.k, 5 * s.k}[r.IntN(4)]
			return min(most, max(0, r.IntN(most/step+1)*step+[]int{0, 0, 1, -1, r.IntN(testCell)}[r.IntN(5)]))
		}
		t.Run(fmt.Sprint(seed), func(t *testing.T) {
			runStripedTest(t, s.codec, s.k, s.m, func(t *testing.T, c *fakeCluster, cl *Client) {
				data := randomBytes(near([]int{1, 11}[min(r.IntN(4), 1)] * s.k * testCell))
				writeFile(t, cl, data)
				c.requireInternalBlocksMatchData(data)
				for _, g := range c.blocks {
					for _, unit := range r.Perm(s.k + s.m)[:[]int{0, 1, s.m, s.m}[r.IntN(4)]] {
						c.loseInternalBlock(g, unit, r.IntN(4))
					}
				}
				f, err := cl.Open(t.Context(), "/f")
				require.NoError(t, err)
				defer f.Close()
				var all bytes.Buffer
				_, err = f.WriteTo(&all)
				require.NoError(t, err)
				require.True(t, bytes.Equal(data, all.Bytes()))
				for range 8 {
					at := near(len(data))
					got := make([]byte, near(len(data)-at))
					if r.IntN(2) == 0 {
						_, err = f.ReadAt(got, int64(at))
					} else if _, err = f.Seek(int64(at), io.SeekStart); err == nil {
						_, err = io.ReadFull(f, got)
					}
					require.NoError(t, err)
					require.True(t, bytes.Equal(data[at:at+len(got)], got), "%d bytes at %d of %d", len(got), at, len(data))
				}
			})
		})
	}
}

// A striped write survives as many DataNode failures as there are parity blocks, but no more. The
// test injects the failures at each packet in turn.
func TestStripedWriteToleratesDatanodeFailures(t *testing.T) {
	data := randomBytes(4*3*testCell + 1500)
	for _, units := range [][]int{{0}, {4}, {1, 3}, {0, 2, 4}} {
		for at := range int64(6) { // packet at which the DataNodes fail; 0 means they are down from the start
			t.Run(fmt.Sprint(units, at), func(t *testing.T) {
				runStripedTest(t, "rs", 3, 2, func(t *testing.T, c *fakeCluster, cl *Client) {
					var broken [5]bool
					for _, unit := range units {
						c.down[unit], broken[unit] = at == 0, at == 0
					}
					c.failAck = func(id dfs.BlockID, seqno int64, _ []int) (int, bool) {
						if n := slices.Index(units, id.Index()); n >= 0 && seqno == min(at-1+int64(n), 4) {
							broken[id.Index()] = true
							return n%2 - 1, n%2 == 0
						}
						return -1, false
					}
					w, err := cl.Create(t.Context(), "/f", CreateOptions{})
					require.NoError(t, err)
					_, _ = w.Write(data) // a write error is checked below, since Close returns it too
					closeErr := w.Close()
					if len(units) > 2 {
						require.ErrorContains(
							t,
							closeErr,
							"the number of failed blocks = 3 > the number of parity blocks = 2. The internal blocks [0 2 4] of blk_-",
						)
						require.True(t, c.open)
						return
					}
					require.NoError(t, closeErr)
					c.requireInternalBlocksMatchData(data)
					for unit, node := range c.locations[c.blocks[0].ID] {
						require.Equal(t, slices.Contains(units, unit), broken[unit])
						require.True(
							t,
							node == unit && (!broken[unit] || at > 3) || node < 0 && broken[unit],
							"the NameNode has internal block %d on %d",
							unit,
							node,
						)
					}
					require.Equal(t, data, readFile(t, cl))
				})
			})
		}
	}
}

// After a DataNode has failed twice, later block groups exclude it, even if that leaves too few
// DataNodes to store every parity block.
func TestStripedWriteWithTooFewDatanodes(t *testing.T) {
	runStripedTest(t, "rs", 3, 2, func(t *testing.T, c *fakeCluster, cl *Client) {
		c.down[1] = true
		data := randomBytes(2*5*3*testCell + 10)
		writeFile(t, cl, data)
		require.Equal(t, []int{0, -1, 2, 3, 4}, c.locations[c.blocks[0].ID])
		require.Equal(t, []int{0, -1, 2, 3, 4}, c.locations[c.blocks[1].ID])
		require.Equal(t, []int{0, 2, 3, 4}, c.locations[c.blocks[2].ID])
		require.Equal(t, 2, c.calls["updatePipeline"])
		c.requireInternalBlocksMatchData(data)
	})
}

func TestFlushOfStripedFileReturnsError(t *testing.T) {
	runStripedTest(t, "rs", 3, 2, func(t *testing.T, c *fakeCluster, cl *Client) {
		w, err := cl.Create(t.Context(), "/f", CreateOptions{})
		require.NoError(t, err)
		data := randomBytes(7000)
		_, err = w.Write(data)
		require.NoError(t, err)
		require.ErrorIs(t, w.Flush(), ErrStripedFlush)
		require.ErrorIs(t, w.Sync(true), ErrStripedFlush)
		require.EqualValues(t, len(data), w.Size())
		require.NoError(t, w.Close())
		c.requireInternalBlocksMatchData(data)

		w, err = cl.Create(t.Context(), "/f", CreateOptions{Overwrite: true})
		require.NoError(t, err)
		_, err = w.Write(data)
		require.NoError(t, err)
		require.NoError(t, w.Abort()) // synctest fails the test if Abort leaks a goroutine

		cl.cfg.Write.BytesPerChecksum = 5*testCell + fakeChunk
		w, err = cl.Create(t.Context(), "/f", CreateOptions{Overwrite: true})
		require.NoError(t, err)
		_, err = w.Write(data)
		require.ErrorContains(t, err, "must divide cell size (=1024)")
		require.Error(t, w.Close())
		require.False(t, c.open)
	})
}

// If more internal blocks are lost than parity can reconstruct, the read error names the lost byte
// range, and all other bytes remain readable.
func TestStripedReadWithTooManyLostBlocks(t *testing.T) {
	runStripedTest(t, "rs", 3, 2, func(t *testing.T, c *fakeCluster, cl *Client) {
		const group = 5 * 3 * testCell
		data := randomBytes(2*group + 100)
		writeFile(t, cl, data)
		for way, unit := range []int{1, 3, 4} {
			c.loseInternalBlock(c.blocks[1], unit, way%2)
		}
		f, err := cl.Open(t.Context(), "/f")
		require.NoError(t, err)
		defer f.Close()
		got, err := io.ReadAll(f)
		require.True(t, dfs.Is(err, dfs.Unavailable))
		require.ErrorContains(
			t,
			err,
			"file=/f: bytes 16384 to 17407 are unrecoverable. The block group with bytes 15360 to 30719 is missing the internal blocks [1 3 4]",
		)
		require.Equal(t, data[:group+testCell], got)
		n, err := f.ReadAt(got, 2000)
		require.ErrorContains(t, err, "unrecoverable")
		require.Equal(t, data[2000:group+testCell], got[:n])

		_, err = f.Seek(2*group-testCell, io.SeekStart)
		require.NoError(t, err)
		got, err = io.ReadAll(f)
		require.NoError(t, err)
		require.Equal(t, data[2*group-testCell:], got)
	})
}

// Closing a striped file does not block while its read-ahead is waiting for block locations from
// the NameNode.
func TestStripedCloseCancelsReadAhead(t *testing.T) {
	runStripedTest(t, "xor", 2, 1, func(t *testing.T, c *fakeCluster, cl *Client) {
		const group = 5 * 2 * testCell
		writeFile(t, cl, randomBytes(group+1))
		c.loseInternalBlock(c.blocks[1], 0, 0)
		c.loseInternalBlock(c.blocks[1], 2, 0)
		f, err := cl.Open(t.Context(), "/f")
		require.NoError(t, err)
		requested, respond := make(chan struct{}), make(chan struct{})
		c.editFileInfo = func(*hdfspb.HdfsFileStatus, *hdfspb.LocatedBlocks) {
			close(requested)
			<-respond
		}
		_, err = f.Seek(group-1, io.SeekStart)
		require.NoError(t, err)
		_, err = f.Read(make([]byte, 1))
		require.NoError(t, err)
		<-requested
		begun := time.Now()
		require.NoError(t, f.Close())
		require.Zero(t, time.Since(begun))
		close(respond)
	})
}

// Corruption is reported with the internal block's ID, not the block group's. Also,
// VerifyBlockGroup detects a wrong parity block whose checksums are valid.
func TestStripedCorruptionIsDetected(t *testing.T) {
	runStripedTest(t, "rs", 3, 2, func(t *testing.T, c *fakeCluster, cl *Client) {
		data := randomBytes(4*3*testCell + 7)
		writeFile(t, cl, data)
		id := c.blocks[0].ID
		verify := func() error {
			l, err := cl.BlockLocations(t.Context(), "/f", 0, 1)
			require.NoError(t, err)
			return cl.Admin().VerifyBlockGroup(t.Context(), "/f", l.ECPolicy, &l.Blocks[0])
		}
		require.NoError(t, verify())
		c.replicas[4][id+4][4*testCell+6] ^= 1
		require.ErrorContains(t, verify(), "EC compute result not match.")

		c.mu.Lock()
		c.failRead = func(node, packet int) (bool, bool) { return false, node == 2 && packet == 2 }
		c.mu.Unlock()
		require.Equal(t, data, readFile(t, cl))
		require.Equal(t, []dfs.BlockID{id + 2}, c.bad)
		c.loseInternalBlock(c.blocks[0], 3, 0)
		require.ErrorContains(t, verify(), "Block group is under-erasure-coded.")
	})
}

// A small Read fetches little data, and continued sequential reads fetch full stripes.
func TestStripedReadAheadGrows(t *testing.T) {
	runWithClientConfig(
		t,
		3,
		3,
		1<<20,
		func(cfg *Config) { cfg.StripeBufferSize, cfg.Write.PacketSize = 256<<10, 128<<10 },
		func(t *testing.T, c *fakeCluster, cl *Client) {
			c.ec = &dfs.ECPolicy{ID: 64, Name: "XOR-2-1-256k", Codec: "xor", Data: 2, Parity: 1, CellSize: 256 << 10}
			data := randomBytes(1100 << 10)
			writeFile(t, cl, data)
			c.loseInternalBlock(c.blocks[0], 1, 0)
			f, err := cl.Open(t.Context(), "/f")
			require.NoError(t, err)
			defer f.Close()
			first := make([]byte, 100)
			_, err = f.Read(first)
			require.NoError(t, err)
			require.Equal(t, byteRange{0, initialStripedReadAhead}, f.stripeReader.cur.byteRange)
			require.Nil(t, f.stripeReader.next)
			rest, err := io.ReadAll(f)
			require.NoError(t, err)
			require.True(t, bytes.Equal(data, append(first, rest...)))
		},
	)
}
