package minicluster_test

import (
	"bytes"
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"net"
	"os"
	"slices"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"redoubt/blockstore"
	"redoubt/client"
	"redoubt/dfs"
	"redoubt/internal/datanode"
	"redoubt/internal/minicluster"
	"redoubt/internal/security/kms"
	"redoubt/internal/wire/datatransfer"
	"redoubt/internal/wire/shortcircuit"
)

// localCluster is a cluster with short-circuit reads and one file, /f.
type localCluster struct {
	*minicluster.Cluster
	t      *testing.T
	socket string
	data   []byte
}

func startLocalCluster(t *testing.T, cfg minicluster.Config, settings ...string) *localCluster {
	dir, err := os.Open(t.TempDir())
	require.NoError(t, err)
	t.Cleanup(func() { dir.Close() })
	require.NoError(t, dir.Chmod(0o700))
	// The socket's path must not lead through /tmp.
	socket := fmt.Sprintf("/proc/self/fd/%d/hadoop-hdfs/dn_socket", dir.Fd())
	cfg.Settings = append([]string{
		"dfs.client.read.shortcircuit=true", "dfs.domain.socket.path=" + socket,
		"dfs.block.access.token.enable=true", "dfs.namenode.redundancy.considerLoad=false",
		"dfs.datanode.socket.reuse.keepalive=600000",
	}, settings...)
	cfg.Datanodes = max(cfg.Datanodes, 1)
	c := &localCluster{minicluster.Start(t, cfg), t, socket, randomBytes(600_100)}
	writeFile(t, c.Client(), "/f", c.data)
	return c
}

// newClient returns a client with an adjusted configuration.
func (c *localCluster) newClient(adjust func(*client.Config)) *client.Client {
	cfg, err := c.ClientConfig(c.User())
	require.NoError(c.t, err)
	adjust(&cfg)
	cl, err := client.Open(cfg)
	require.NoError(c.t, err)
	c.t.Cleanup(func() { cl.Close() })
	return cl
}

// read checks that a file contains c.data, and returns the number of short-circuit bytes.
func (c *localCluster) read(cl *client.Client, path string) int {
	c.t.Helper()
	f, err := cl.Open(c.t.Context(), path)
	require.NoError(c.t, err)
	defer f.Close()
	got, err := io.ReadAll(f)
	require.NoError(c.t, err)
	require.True(c.t, bytes.Equal(c.data, got))
	return int(f.ShortCircuitBytes())
}

func (c *localCluster) counters() *datanode.Counters { return c.DataNode(0).DataNode().Counters() }

func (c *localCluster) block() datatransfer.BlockRef {
	located, err := c.Client().BlockLocations(c.t.Context(), "/f", 0, 1)
	require.NoError(c.t, err)
	b := &located.Blocks[0]
	return datatransfer.BlockRef{PoolID: b.PoolID, Block: b.Block, Token: b.Token}
}

// dial returns a connection to the socket, and the receiver of its descriptors.
func (c *localCluster) dial() (*datatransfer.Conn, *shortcircuit.FileReceiver) {
	nc, err := net.Dial("unix", c.socket)
	require.NoError(c.t, err)
	receiver := &shortcircuit.FileReceiver{Conn: nc.(*net.UnixConn)}
	c.t.Cleanup(func() {
		nc.Close()
		for _, f := range receiver.Files {
			f.Close()
		}
	})
	return &datatransfer.Conn{Net: nc, Reader: datatransfer.NewReader(receiver)}, receiver
}

// requestFDs returns the response, and the files unless the request is refused.
func (c *localCluster) requestFDs(
	b datatransfer.BlockRef, slot *datatransfer.SlotID,
) (*datatransfer.Response, []*os.File) {
	conn, receiver := c.dial()
	defer conn.Close()
	resp, err := conn.Call(&datatransfer.FDsRequest{Block: b, MaxFormat: 1, Slot: slot})
	require.NoError(c.t, err)
	if resp.Err() == nil {
		_, err = conn.ReadByte()
		require.NoError(c.t, err)
	}
	return resp, receiver.Files
}

// shmSegment is the client's side of a shared memory segment.
type shmSegment struct {
	t    *testing.T
	id   datatransfer.ShmID
	conn *datatransfer.Conn
	file *os.File
}

func callShm(t *testing.T, c *datatransfer.Conn, q datatransfer.Request) *datatransfer.ShmResponse {
	require.NoError(t, c.SendRequest(q))
	resp, err := c.ReadShmResponse()
	require.NoError(t, err)
	return resp
}

func (c *localCluster) requestSegment() *shmSegment {
	conn, receiver := c.dial()
	resp := callShm(c.t, conn, &datatransfer.ShmRequest{})
	_, err := conn.ReadByte()
	require.NoError(c.t, err)
	return &shmSegment{c.t, *resp.ID, conn, receiver.Files[0]}
}

func (s *shmSegment) allocate(index int32) *datatransfer.SlotID {
	_, err := s.file.WriteAt(binary.NativeEndian.AppendUint64(nil, 1<<63), 64*int64(index))
	require.NoError(s.t, err)
	return &datatransfer.SlotID{Shm: s.id, Index: index}
}

func (s *shmSegment) isValid(index int64) bool {
	var word [8]byte
	_, err := s.file.ReadAt(word[:], 64*index)
	require.NoError(s.t, err)
	return word != [8]byte{}
}

func TestShortCircuitReads(t *testing.T) {
	t.Parallel()
	c := startLocalCluster(t, minicluster.Config{Datanodes: 3}, "dfs.encrypt.data.transfer=true")
	cl := c.Client()
	require.Equal(t, len(c.data), c.read(cl, "/f"))

	f, err := cl.Open(t.Context(), "/f")
	require.NoError(t, err)
	defer f.Close()
	for _, off := range []int{0, 511, len(c.data) - 200_001} {
		got := make([]byte, 200_001)
		_, err = f.ReadAt(got, int64(off))
		require.NoError(t, err)
		require.True(t, bytes.HasPrefix(c.data[off:], got))
	}
	require.EqualValues(t, 3*200_001, f.ShortCircuitBytes())

	const policy = "XOR-2-1-1024k"
	require.NoError(t, cl.Admin().EnableECPolicy(t.Context(), policy))
	require.NoError(t, cl.SetECPolicy(t.Context(), "/", policy))
	c.data = randomBytes(1<<20 + 777)
	writeFile(t, cl, "/striped", c.data)
	// The client also reads parity if an internal block has not been reported yet.
	require.GreaterOrEqual(t, c.read(cl, "/striped"), len(c.data))
}

func TestShortCircuitCacheLimits(t *testing.T) {
	t.Parallel()
	c := startLocalCluster(t, minicluster.Config{})
	writeFile(t, c.Client(), "/g", c.data)
	opens := &c.counters().ShortCircuitOpens
	for size, want := range map[int]int64{-1: 4, 1: 3, 2: 2} {
		cl := c.newClient(func(cfg *client.Config) { cfg.ShortCircuit.CacheSize = size })
		before := opens.Load()
		for _, path := range []string{"/f", "/f", "/g", "/f"} {
			require.Equal(t, len(c.data), c.read(cl, path))
		}
		require.Equal(t, want, opens.Load()-before, "cache size %d", size)
	}
	cl := c.newClient(func(cfg *client.Config) { cfg.ShortCircuit.CacheExpiry = time.Second })
	before := opens.Load()
	eventually(t, "the files expire despite being used", func() bool {
		c.read(cl, "/f")
		return opens.Load() > before+1
	})
}

func TestShortCircuitReaderSurvivesChanges(t *testing.T) {
	t.Parallel()
	const truncatedSize = 300_001
	for name, change := range map[string]func(*testing.T, *client.Client) error{
		"append": func(t *testing.T, cl *client.Client) error {
			w, err := cl.Append(t.Context(), "/f", client.AppendOptions{})
			require.NoError(t, err)
			_, err = w.Write([]byte("more"))
			return errors.Join(err, w.Close())
		},
		"truncate": func(t *testing.T, cl *client.Client) error {
			_, err := cl.Truncate(t.Context(), "/f", truncatedSize)
			eventually(t, "the truncation ends", func() bool {
				closed, err := cl.IsFileClosed(t.Context(), "/f")
				return closed && err == nil
			})
			return err
		},
		"delete": func(t *testing.T, cl *client.Client) error {
			_, err := cl.Delete(t.Context(), "/f", false)
			return err
		},
		"move": func(t *testing.T, cl *client.Client) error {
			require.NoError(t, cl.SetStoragePolicy(t.Context(), "/f", "COLD"))
			return cl.SatisfyStoragePolicy(t.Context(), "/f")
		},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			types := []dfs.StorageType{dfs.StorageDisk, dfs.StorageArchive}
			c := startLocalCluster(t, minicluster.Config{StorageTypes: types})
			cl := c.newClient(func(cfg *client.Config) { cfg.Read.Attempts = 1 })
			f, err := cl.Open(t.Context(), "/f")
			require.NoError(t, err)
			defer f.Close()
			_, err = f.Read(make([]byte, 1))
			require.NoError(t, err)
			require.Positive(t, f.ShortCircuitBytes())
			segment := c.requestSegment()
			c.requestFDs(c.block(), segment.allocate(5))
			require.True(t, segment.isValid(5))
			conn, _ := c.dial()
			replica, err := shortcircuit.RequestReplica(conn, c.block())
			require.NoError(t, err)
			defer replica.Close()
			require.False(t, replica.IsStale())

			require.NoError(t, change(t, cl))
			eventually(t, "the files change", replica.IsStale)
			require.False(t, segment.isValid(5))

			rest, err := io.ReadAll(f)
			want := c.data[1:]
			if name == "truncate" {
				want = c.data[1:truncatedSize]
				require.ErrorContains(t, err, "changed while it was being read")
			} else {
				require.NoError(t, err)
			}
			require.True(t, bytes.Equal(want, rest))
			require.Zero(t, c.counters().BlocksCorrupt.Load())
		})
	}
}

func TestShortCircuitReadDetectsCorruption(t *testing.T) {
	t.Parallel()
	c := startLocalCluster(t, minicluster.Config{})
	cl := c.newClient(func(cfg *client.Config) { cfg.Read.Attempts = 1 })
	f, err := cl.Open(t.Context(), "/f")
	require.NoError(t, err)
	defer f.Close()
	_, err = f.Read(make([]byte, 1))
	require.NoError(t, err)
	require.NoError(t, c.CorruptBlock(t.Context(), "/f", 0))
	got, err := io.ReadAll(f)
	require.Error(t, err)
	require.Positive(t, f.ShortCircuitBytes())
	require.True(t, bytes.HasPrefix(c.data[1:], got))
	eventually(t, "it is confirmed", func() bool { return c.counters().BlocksCorrupt.Load() > 0 })
}

func TestShortCircuitFallsBackForEachBlockOfAnArray(t *testing.T) {
	t.Parallel()
	disks := slices.Repeat([]dfs.StorageType{dfs.StorageDisk}, 3)
	c := startLocalCluster(t, minicluster.Config{Array: true, StorageTypes: disks})
	require.Zero(t, c.read(c.Client(), "/f"))
	require.Zero(t, c.read(c.Client(), "/f"))
	require.EqualValues(t, 2, c.counters().ShortCircuitRefusals.Load())

	segment, block := c.requestSegment(), c.block()
	for i := range int32(128) {
		resp, _ := c.requestFDs(block, segment.allocate(i))
		require.Equal(t, datatransfer.StatusUnsupported, resp.Status)
		require.EqualValues(t, 1, resp.ReplicaFormat)
	}
	_, err := segment.conn.ReadByte()
	require.ErrorIs(t, err, io.EOF, "a segment of abandoned slots is closed")
}

func TestShortCircuitAvoidsFailedSocket(t *testing.T) {
	t.Parallel()
	c := startLocalCluster(t, minicluster.Config{})
	for interval, want := range map[time.Duration]int{time.Hour: 0, -1: len(c.data)} {
		cl := c.newClient(func(cfg *client.Config) { cfg.ShortCircuit.DisableInterval = interval })
		require.NoError(t, os.Rename(c.socket, c.socket+"~"))
		require.Zero(t, c.read(cl, "/f"))
		require.NoError(t, os.Rename(c.socket+"~", c.socket))
		require.Equal(t, want, c.read(cl, "/f"))
	}
}

func TestShortCircuitDisabledWithDataTraffic(t *testing.T) {
	t.Parallel()
	c := startLocalCluster(t, minicluster.Config{},
		"dfs.client.read.shortcircuit=false", "dfs.client.domain.socket.data.traffic=true")
	cl := c.newClient(func(cfg *client.Config) {
		cfg.ShortCircuit.Read = true
		cfg.Dial = func(ctx context.Context, addr string) (net.Conn, error) {
			if addr != c.RPCAddr() {
				return nil, errors.New("the read used TCP")
			}
			return new(net.Dialer).DialContext(ctx, "tcp", addr)
		}
	})
	require.Zero(t, c.read(cl, "/f"))
	require.Zero(t, c.read(cl, "/f"))
}

func TestShortCircuitRejectsBadRequests(t *testing.T) {
	t.Parallel()
	c := startLocalCluster(t, minicluster.Config{})
	segment, block := c.requestSegment(), c.block()
	_, files := c.requestFDs(block, segment.allocate(0))
	require.Len(t, files, 2)
	for _, f := range files {
		_, err := f.WriteAt([]byte{0}, 0)
		require.Error(t, err)
	}
	for want, slot := range map[string]datatransfer.SlotID{
		"no shared memory segment": {},
		"already in use":           {Shm: segment.id},
		"not marked as valid":      {Shm: segment.id, Index: 1},
		"invalid slot index 128":   {Shm: segment.id, Index: 128},
		"invalid slot index -1":    {Shm: segment.id, Index: -1},
	} {
		resp, _ := c.requestFDs(block, &slot)
		require.ErrorContains(t, resp.Err(), want)
	}
	otherBlock, noToken := block, block
	noToken.Token = nil
	otherBlock.ID++
	for _, b := range []datatransfer.BlockRef{otherBlock, noToken} {
		resp, _ := c.requestFDs(b, nil)
		require.Equal(t, datatransfer.StatusErrorToken, resp.Status)
	}

	conn, _ := c.dial()
	release := &datatransfer.ReleaseRequest{Slot: datatransfer.SlotID{Shm: segment.id}}
	require.True(t, segment.isValid(0))
	require.Equal(t, datatransfer.StatusSuccess, callShm(t, conn, release).Status)
	require.False(t, segment.isValid(0))
	require.Equal(t, datatransfer.StatusErrorInvalid, callShm(t, conn, release).Status)

	requireError := func(conn *datatransfer.Conn, q datatransfer.Request, want string) {
		resp, err := conn.Call(q)
		require.NoError(t, err)
		require.ErrorContains(t, resp.Err(), want)
	}
	requireError(conn, &datatransfer.FDsRequest{Block: block}, "too old")
	requireError(conn, &datatransfer.ChecksumRequest{Block: block}, "requires TCP")
	tcp, err := net.Dial("tcp", c.DataTransferAddrs()[0])
	require.NoError(t, err)
	defer tcp.Close()
	conn = datatransfer.NewConn(tcp)
	requireError(conn, &datatransfer.FDsRequest{Block: block, MaxFormat: 1}, "UNIX domain socket")
	require.Contains(t, callShm(t, conn, &datatransfer.ShmRequest{}).Message, "UNIX domain socket")
}

func TestShortCircuitSurvivesHostileClient(t *testing.T) {
	t.Parallel()
	const limit = 32
	c := startLocalCluster(t, minicluster.Config{},
		fmt.Sprint("dfs.datanode.max.transfer.threads=", 4*limit))
	segment, block := c.requestSegment(), c.block()

	conn, _ := c.dial()
	q := &datatransfer.FDsRequest{Block: block, MaxFormat: 1, Receipt: true}
	q.Slot = segment.allocate(0)
	require.NoError(t, conn.SendRequest(q))
	conn.Close()
	eventually(t, "a slot without a receipt is freed", func() bool { return !segment.isValid(0) })

	require.Error(t, segment.file.Truncate(0))

	tcp, err := net.Dial("tcp", c.DataTransferAddrs()[0])
	require.NoError(t, err)
	defer tcp.Close()

	busy := c.requestSegment()
	c.requestFDs(block, busy.allocate(0))

	// Hoard segments and slots, and withhold receipts.
	q.Slot = nil
	for range 3 * limit {
		c.requestFDs(block, c.requestSegment().allocate(0))
		conn, _ := c.dial()
		resp, err := conn.Call(q)
		require.NoError(t, err)
		require.NoError(t, resp.Err())
	}
	_, err = segment.conn.ReadByte()
	require.ErrorIs(t, err, io.EOF, "the oldest connection is evicted")
	resp, _ := c.requestFDs(block, busy.allocate(1))
	require.NoError(t, resp.Err(), "a segment in use is not evicted")
	_, err = datatransfer.NewConn(tcp).Call(&datatransfer.ChecksumRequest{Block: block})
	require.NoError(t, err, "the TCP port has its own limit")
	writeFile(t, c.Client(), "/g", c.data)
	require.Equal(t, len(c.data), c.read(c.Client(), "/g"))
}

func TestShortCircuitLimitsDescriptorsInFlight(t *testing.T) {
	t.Parallel()
	c := startLocalCluster(t, minicluster.Config{})
	q := &datatransfer.FDsRequest{Block: c.block(), MaxFormat: 1}
	conn, _ := c.dial()
	for range 64 {
		require.NoError(t, conn.SendRequest(q))
	}
	opens := &c.counters().ShortCircuitOpens
	eventually(t, "the requests arrive", func() bool { return opens.Load() > 0 })
	writeFile(t, c.Client(), "/g", c.data) // meanwhile, the DataNode responds until it blocks
	require.Less(t, opens.Load(), int64(16))
}

func TestShortCircuitDiscardsDescriptorsFromClient(t *testing.T) {
	t.Parallel()
	c := startLocalCluster(t, minicluster.Config{})
	r, w, err := os.Pipe()
	require.NoError(t, err)
	defer r.Close()
	raw, err := w.SyscallConn()
	require.NoError(t, err)
	conn, receiver := c.dial()
	_, err = conn.Call(&datatransfer.FDsRequest{Block: c.block(), MaxFormat: 1, Receipt: true})
	require.NoError(t, err)
	_, err = conn.ReadByte()
	require.NoError(t, err)
	require.NoError(t, shortcircuit.SendFiles(receiver.Conn, 0, raw)) // the receipt
	require.NoError(t, w.Close())
	_, err = r.Read(make([]byte, 1))
	require.ErrorIs(t, err, io.EOF, "nobody holds the pipe's other end")
	callShm(t, conn, &datatransfer.ReleaseRequest{}) // the connection is still open
}

func TestShortCircuitReadsEncryptionZone(t *testing.T) {
	t.Parallel()
	c := startLocalCluster(t, minicluster.Config{KMS: true})
	keys, err := kms.Open(c.KeyProvider(), kms.Options{User: "admin"})
	require.NoError(t, err)
	defer keys.Close()
	require.NoError(t, keys.CreateKey(t.Context(), kms.NewKey{Metadata: kms.Metadata{Name: "k"}}))
	createEncryptionZone(t, c.Client(), "/z")
	writeFile(t, c.Client(), "/z/f", c.data)
	require.Equal(t, len(c.data), c.read(c.Client(), "/z/f"))
}

func TestShortCircuitReaderOutlivesStorage(t *testing.T) {
	t.Parallel()
	for name, change := range map[string]func(*localCluster) error{
		"restart": func(c *localCluster) error {
			return c.DataNodeHandle(0).Restart(c.t.Context())
		},
		"volume removal": func(c *localCluster) error {
			other := blockstore.VolumeConfig{Dir: c.Dir() + "/other"}
			return c.DataNode(0).DataNode().SetVolumes([]blockstore.VolumeConfig{other})
		},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			c := startLocalCluster(t, minicluster.Config{})
			f, err := c.Client().Open(t.Context(), "/f")
			require.NoError(t, err)
			defer f.Close()
			_, err = f.Read(make([]byte, 1))
			require.NoError(t, err)
			segment := c.requestSegment()
			c.requestFDs(c.block(), segment.allocate(0))
			require.True(t, segment.isValid(0))

			require.NoError(t, change(c))
			require.False(t, segment.isValid(0))
			rest, err := io.ReadAll(f)
			require.NoError(t, err)
			require.True(t, bytes.Equal(c.data[1:], rest))
			require.EqualValues(t, len(c.data), f.ShortCircuitBytes())
		})
	}
}
