package client

import (
	"context"
	"encoding/binary"
	"fmt"
	"hash/crc32"
	"io"
	"io/fs"
	"math/rand/v2"
	"os/user"
	"path/filepath"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"
	"go.uber.org/goleak"

	"redoubt/dfs"
	_ "redoubt/internal/test/hermetic"
	"redoubt/internal/wire/datatransfer"
)

func TestMain(m *testing.M) { goleak.VerifyTestMain(m) }

func randomBytes(n int) []byte {
	r := rand.New(rand.NewPCG(uint64(n), 1))
	b := make([]byte, n)
	for i := range b {
		b[i] = byte(r.Uint32())
	}
	return b
}

// runWithFakeCluster runs f against a fake cluster in virtual time. A goroutine that outlives Close
// fails the test with a deadlock.
func runWithFakeCluster(t *testing.T, numNodes, replication int, blockSize int64, f func(t *testing.T, c *fakeCluster, cl *Client)) {
	runWithClientConfig(t, numNodes, replication, blockSize, nil, f)
}

func runWithClientConfig(t *testing.T, numNodes, replication int, blockSize int64, configure func(*Config), f func(t *testing.T, c *fakeCluster, cl *Client)) {
	synctest.Test(t, func(t *testing.T) {
		c := newFakeCluster(t, numNodes, replication, blockSize)
		cl := c.newClient(configure)
		f(t, c, cl)
		require.NoError(t, cl.Close())
		c.close()
	})
}

// writeFile writes the given data to the test file, using Write calls of varying sizes.
func writeFile(t *testing.T, cl *Client, data []byte) {
	w, err := cl.Create(t.Context(), "/f", CreateOptions{})
	require.NoError(t, err)
	for n := 1; len(data) > 0; n = n*3 + 1 {
		n = min(n, len(data))
		_, err := w.Write(data[:n])
		require.NoError(t, err)
		data = data[n:]
	}
	require.NoError(t, w.Close())
}

func readFile(t *testing.T, cl *Client) []byte {
	f, err := cl.Open(t.Context(), "/f")
	require.NoError(t, err)
	defer f.Close()
	got, err := io.ReadAll(f)
	require.NoError(t, err)
	return got
}

func TestWriteThenReadRoundTrip(t *testing.T) {
	for _, n := range []int{0, 1, 511, 512, 513, 4096, 8191, 8192, 8193, 20000, 40960} {
		t.Run(fmt.Sprint(n), func(t *testing.T) {
			runWithFakeCluster(t, 3, 3, 8192, func(t *testing.T, c *fakeCluster, cl *Client) {
				data := randomBytes(n)
				writeFile(t, cl, data)
				require.Equal(t, data, append([]byte{}, c.fileContents()...))
				require.Equal(t, data, append([]byte{}, readFile(t, cl)...))
			})
		})
	}
}

// The test makes one DataNode fail during a write, for every pipeline position and packet, with an
// error status or a dropped connection. The file must be intact on all DataNodes that the NameNode
// lists.
func TestWriteSurvivesDatanodeFailureAtAnyPacket(t *testing.T) {
	const blockSize, n = 8192, 12000
	cases := 0
	for bad := -1; bad < 3; bad++ { // index of the failing DataNode; -1 cuts the connection instead
		for at := 0; at < 14; at++ {
			cases++
			t.Run(fmt.Sprintf("node %d packet %d", bad, at), func(t *testing.T) {
				runWithFakeCluster(t, 5, 3, blockSize, func(t *testing.T, c *fakeCluster, cl *Client) {
					packets, fired := 0, false
					c.failAck = func(_ dfs.BlockID, _ int64, nodes []int) (int, bool) {
						packets++
						if packets-1 != at || bad >= len(nodes) || fired {
							return -1, false
						}
						fired = true
						return bad, bad < 0
					}
					data := randomBytes(n)
					writeFile(t, cl, data)
					require.Equal(t, data, c.fileContents())
					require.Equal(t, data, readFile(t, cl))
					if fired {
						require.Positive(t, c.calls["updatePipeline"])
					}
				})
			})
		}
	}
	t.Logf("%d failures", cases)
}

// The pipeline's DataNodes fail one after another until none is left.
func TestWriteWhenAllPipelineNodesFail(t *testing.T) {
	runWithFakeCluster(t, 3, 3, 1<<20, func(t *testing.T, c *fakeCluster, cl *Client) {
		cl.cfg.Write.Replace = ReplaceNever
		w, err := cl.Create(t.Context(), "/f", CreateOptions{})
		require.NoError(t, err)
		data := randomBytes(60000)
		packets := 0
		c.failAck = func(_ dfs.BlockID, _ int64, nodes []int) (int, bool) {
			packets++
			if packets%10 == 0 {
				return len(nodes) - 1, false
			}
			return -1, false
		}
		_, err = w.Write(data)
		if err == nil {
			err = w.Flush()
		}
		require.ErrorContains(t, err, "are bad")
		require.True(t, dfs.Is(err, dfs.Unavailable))
		require.Equal(t, err, w.Close(), "Close must return the error of the failed write")
	})
}

func TestFailedDatanodeIsReplaced(t *testing.T) {
	runWithFakeCluster(t, 4, 3, 1<<20, func(t *testing.T, c *fakeCluster, cl *Client) {
		w, err := cl.Create(t.Context(), "/f", CreateOptions{})
		require.NoError(t, err)
		data := randomBytes(30000)
		_, err = w.Write(data[:10001])
		require.NoError(t, err)
		require.NoError(t, w.Flush()) // flush, so that the default policy replaces a failed DataNode
		fired := false
		c.mu.Lock()
		c.failAck = func(dfs.BlockID, int64, []int) (int, bool) {
			if fired {
				return -1, false
			}
			fired = true
			return 1, false
		}
		c.mu.Unlock()
		_, err = w.Write(data[10001:])
		require.NoError(t, err)
		require.NoError(t, w.Close())
		require.Equal(t, 1, c.calls["getAdditionalDatanode"])
		require.Len(t, c.locations[c.blocks[0].ID], 3)
		require.Equal(t, data, c.fileContents())
	})
}

// A DataNode that is unreachable during pipeline setup is excluded from the write, whatever its
// position in the pipeline.
func TestUnreachableNodeIsExcludedAtSetup(t *testing.T) {
	for down := range 3 {
		runWithFakeCluster(t, 4, 3, 8192, func(t *testing.T, c *fakeCluster, cl *Client) {
			c.down[down] = true
			data := randomBytes(9000)
			writeFile(t, cl, data)
			require.Equal(t, data, c.fileContents())
			require.Positive(t, c.calls["abandonBlock"])
			for _, b := range c.blocks {
				require.NotContains(t, c.locations[b.ID], down)
			}
		})
	}
}

// A read succeeds if a replica drops the connection or sends corrupt data. The test tries this for
// every replica and packet.
func TestReadSurvivesReplicaFailureAtAnyPacket(t *testing.T) {
	data := randomBytes(12000)
	for _, corrupt := range []bool{false, true} {
		for node := range 3 {
			for at := range 10 {
				t.Run(fmt.Sprintf("node %d packet %d damage %t", node, at, corrupt), func(t *testing.T) {
					runWithFakeCluster(t, 3, 3, 8192, func(t *testing.T, c *fakeCluster, cl *Client) {
						writeFile(t, cl, data)
						failed := 0
						c.failRead = func(n, k int) (bool, bool) {
							hit := n == node && k == at && !(corrupt && at == 8)
							if hit {
								failed++
							}
							return hit && !corrupt, hit && corrupt
						}
						require.Equal(t, data, readFile(t, cl))
						if corrupt && failed > 0 {
							require.NotEmpty(t, c.bad, "the corrupt replica was not reported")
						}
						f, err := cl.Open(t.Context(), "/f")
						require.NoError(t, err)
						got := make([]byte, 5000)
						_, err = f.ReadAt(got, 6001)
						require.NoError(t, err)
						require.Equal(t, data[6001:11001], got)
						require.NoError(t, f.Close())
					})
				})
			}
		}
	}
}

func TestReadWhenAllReplicasFail(t *testing.T) {
	runWithFakeCluster(t, 3, 3, 8192, func(t *testing.T, c *fakeCluster, cl *Client) {
		writeFile(t, cl, randomBytes(3000))
		c.failRead = func(int, int) (bool, bool) { return false, true }
		f, err := cl.Open(t.Context(), "/f")
		require.NoError(t, err)
		_, err = io.ReadAll(f)
		require.True(t, dfs.Is(err, dfs.Corrupt), "%v", err)
		require.ErrorContains(t, err, "Could not obtain block")
		require.NoError(t, f.Close())
	})
}

// A hedged read does not wait for a replica that hangs.
func TestHedgedRead(t *testing.T) {
	hedge := func(cfg *Config) { cfg.Read.Hedge = 100 * time.Millisecond }
	runWithClientConfig(t, 3, 3, 8192, hedge, func(t *testing.T, c *fakeCluster, cl *Client) {
		data := randomBytes(8000)
		writeFile(t, cl, data)
		release := make(chan struct{})
		c.failRead = func(n, k int) (bool, bool) {
			if n == 0 {
				<-release
			}
			return false, false
		}
		f, err := cl.Open(t.Context(), "/f")
		require.NoError(t, err)
		start := time.Now()
		got := make([]byte, 1000)
		_, err = f.ReadAt(got, 100)
		require.NoError(t, err)
		require.Equal(t, data[100:1100], got)
		require.Equal(t, 100*time.Millisecond, time.Since(start))
		close(release)
		require.NoError(t, f.Close())
	})
}

// An idle writer keeps its pipeline open with heartbeats and its lease with renewals.
func TestIdleWriterKeepsPipelineAndLease(t *testing.T) {
	runWithFakeCluster(t, 3, 3, 8192, func(t *testing.T, c *fakeCluster, cl *Client) {
		w, err := cl.Create(t.Context(), "/f", CreateOptions{})
		require.NoError(t, err)
		_, err = w.Write([]byte("begin"))
		require.NoError(t, err)
		require.NoError(t, w.Flush())
		time.Sleep(10 * time.Minute)
		synctest.Wait() // the last renewal is due now
		_, err = w.Write([]byte("end"))
		require.NoError(t, err)
		require.NoError(t, w.Close())
		require.Equal(t, "beginend", string(c.fileContents()))
		require.Equal(t, 20, c.calls["renewLease"]/1)
		require.Zero(t, c.calls["updatePipeline"])
	})
}

// Flushing in the middle of a checksum chunk sends a partial chunk, which later packets complete.
func TestFlushInMiddleOfChecksumChunk(t *testing.T) {
	runWithFakeCluster(t, 3, 3, 8192, func(t *testing.T, c *fakeCluster, cl *Client) {
		w, err := cl.Create(t.Context(), "/f", CreateOptions{})
		require.NoError(t, err)
		data := randomBytes(20000)
		for at, n := 0, 1; at < len(data); n = n*2 + 3 {
			n = min(n, len(data)-at, 3000)
			_, err := w.Write(data[at : at+n])
			require.NoError(t, err)
			require.NoError(t, w.Sync(n%2 == 0))
			at += n
			require.EqualValues(t, at, w.Size())
		}
		require.NoError(t, w.Close())
		require.Equal(t, data, c.fileContents())
	})
}

func TestWriterFailsAfterContextIsCanceled(t *testing.T) {
	runWithFakeCluster(t, 3, 3, 1<<20, func(t *testing.T, c *fakeCluster, cl *Client) {
		ctx, cancel := context.WithCancel(t.Context())
		w, err := cl.Create(ctx, "/f", CreateOptions{})
		require.NoError(t, err)
		_, err = w.Write(randomBytes(5000))
		require.NoError(t, err)
		cancel()
		require.True(t, dfs.Is(w.Flush(), dfs.Canceled))
		require.Error(t, w.Close())
	})
}

func TestConfigValidate(t *testing.T) {
	_, err := Open(Config{NameNodes: []string{"noport"}, Write: WriteConfig{PacketSize: -1}, Read: ReadConfig{Hedge: -1}})
	for _, want := range []string{`NameNodes holds "noport"`, "Write.PacketSize is -1", "Read.Hedge is negative: -1ns"} {
		require.ErrorContains(t, err, want)
	}
}

func TestUserDefaultsToCurrentUser(t *testing.T) {
	owner, err := user.Current()
	if err != nil {
		t.Skipf("the process has no user name: %v", err)
	}
	for _, tc := range []struct{ configured, env, want string }{
		{"alice", "bob", "alice"},
		{"", "bob", "bob"},
		// filepath.Base strips the domain from a Windows user name.
		{"", "", filepath.Base(owner.Username)},
	} {
		t.Setenv("HADOOP_USER_NAME", tc.env)
		c, err := Open(Config{NameNodes: []string{"localhost:8020"}, User: tc.configured})
		require.NoError(t, err)
		require.Equal(t, tc.want, c.cfg.User)
		require.NoError(t, c.Close())
	}
}

func TestErrorKindsMatchFSErrors(t *testing.T) {
	require.ErrorIs(t, &dfs.Error{Kind: dfs.NotFound, Msg: "m", Err: errorKindToFSError(dfs.NotFound)}, fs.ErrNotExist)
	require.ErrorIs(t, pathNotFoundError("stat", "/x"), fs.ErrNotExist)
}

// The composite checksum of several blocks is the CRC of all their bytes.
func TestCompositeChecksumOfSeveralBlocks(t *testing.T) {
	for typ, poly := range map[dfs.ChecksumType]uint32{dfs.ChecksumCRC32: crc32.IEEE, dfs.ChecksumCRC32C: crc32.Castagnoli} {
		table := crc32.MakeTable(poly)
		var all []byte
		var results []*datatransfer.ChecksumResult
		var blocks []dfs.LocatedBlock
		for _, n := range []int{777, 512, 0, 5000} {
			b := randomBytes(n)
			all = append(all, b...)
			results = append(results, &datatransfer.ChecksumResult{Type: typ, Sum: binary.BigEndian.AppendUint32(nil, crc32.Checksum(b, table))})
			blocks = append(blocks, dfs.LocatedBlock{Block: dfs.Block{Length: int64(n)}})
		}
		sum, err := combineBlockCRCs(results, blocks)
		require.NoError(t, err)
		require.Equal(t, "COMPOSITE-"+checksumTypeName(typ), sum.Algorithm)
		require.Equal(t, binary.BigEndian.AppendUint32(nil, crc32.Checksum(all, table)), sum.Value)
	}
}

func TestSeek(t *testing.T) {
	runWithFakeCluster(t, 3, 3, 8192, func(t *testing.T, c *fakeCluster, cl *Client) {
		data := randomBytes(20000)
		writeFile(t, cl, data)
		f, err := cl.Open(t.Context(), "/f")
		require.NoError(t, err)
		for _, at := range []int64{0, 5, 1000, 8191, 8192, 16000, 3, 19999} {
			_, err := f.Seek(at, io.SeekStart)
			require.NoError(t, err)
			b := make([]byte, min(700, 20000-at))
			_, err = io.ReadFull(f, b)
			require.NoError(t, err)
			require.Equal(t, data[at:at+int64(len(b))], b)
		}
		_, err = f.Seek(-1, io.SeekStart)
		require.ErrorIs(t, err, fs.ErrInvalid)
		_, err = f.Seek(10, io.SeekEnd)
		require.NoError(t, err)
		_, err = f.Read(make([]byte, 1))
		require.Equal(t, io.EOF, err)
		require.NoError(t, f.Close())
	})
}

func TestReaderDetectsReplacedFile(t *testing.T) {
	block := func(id dfs.BlockID, stamp dfs.GenStamp, offset, length int64) dfs.LocatedBlock {
		return dfs.LocatedBlock{Block: dfs.Block{ID: id, GenStamp: stamp, Length: length}, Offset: offset}
	}
	f := &File{blocks: []dfs.LocatedBlock{block(1, 1, 0, 100), block(2, 2, 100, 50)}}
	require.False(t, f.wasFileReplacedLocked([]dfs.LocatedBlock{block(2, 3, 100, 80), block(3, 4, 180, 10)}), "an append does not replace the file")
	require.True(t, f.wasFileReplacedLocked([]dfs.LocatedBlock{block(7, 9, 0, 100)}))
	require.True(t, f.wasFileReplacedLocked([]dfs.LocatedBlock{block(1, 1, 0, 100), block(7, 9, 100, 10)}))
}

// A read ends at the size that the file had when it was opened, even if refreshed block locations
// show a later append.
func TestReadEndsAtSizeOfOpenedFile(t *testing.T) {
	runWithFakeCluster(t, 3, 3, 8192, func(t *testing.T, _ *fakeCluster, cl *Client) {
		data := randomBytes(3000)
		writeFile(t, cl, data)
		f, err := cl.Open(t.Context(), "/f")
		require.NoError(t, err)
		defer f.Close()
		f.size = 1000
		got, err := io.ReadAll(f)
		require.NoError(t, err)
		require.Equal(t, data[:1000], got)
	})
}
