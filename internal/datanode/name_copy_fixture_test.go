package datanode

import (
	"context"
	"errors"
	"fmt"
	"path"
	"slices"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"redoubt/blockstore"
	"redoubt/dfs"
	"redoubt/editlog"
	"redoubt/fsimage"
	"redoubt/internal/namecopy"
	"redoubt/internal/protocol"
	"redoubt/internal/test/faultfs"
	"redoubt/internal/wire/control"
	"redoubt/vfs"
)

// fakeNameDir holds the files of one history of the namespace. Each edit has a segment of its own.
type fakeNameDir struct {
	t  *testing.T
	fs *vfs.Mem

	mu      sync.Mutex
	listing protocol.NameManifest
	readErr error // the error of every read
}

func newFakeNameDir(t *testing.T, epoch uint64, edits int) *fakeNameDir {
	d := &fakeNameDir{t: t, fs: vfs.NewMem()}
	d.listing = protocol.NameManifest{Cluster: testCluster, Epochs: []protocol.EpochStart{{Epoch: epoch, First: 1}}}
	d.checkpoint()
	for range edits {
		d.logEdit(10)
	}
	return d
}

func (d *fakeNameDir) describeFile(name string) protocol.NameFile {
	entry, err := d.fs.Stat("/" + name)
	require.NoError(d.t, err)
	return protocol.NameFile{Name: name, Size: entry.Size}
}

func (d *fakeNameDir) checkpoint() {
	d.mu.Lock()
	defer d.mu.Unlock()
	_, err := fsimage.Write(d.fs, "/", fsimage.Info{TxID: d.listing.TxID, Cluster: testCluster}, nil, fsimage.WriteOptions{})
	require.NoError(d.t, err)
	d.listing.Image = d.describeFile(fsimage.ImageFileName(d.listing.TxID))
}

func (d *fakeNameDir) logEdit(size int) {
	d.mu.Lock()
	defer d.mu.Unlock()
	d.listing.TxID++
	w, err := editlog.Create(d.fs, "/", editlog.WriterOptions{
		First: d.listing.TxID, Epoch: d.listing.LastEpoch(), Cluster: testCluster, PreallocSize: -1,
	})
	require.NoError(d.t, err)

	var batch editlog.Batch
	batch.Reset(d.listing.TxID)
	require.NoError(d.t, batch.Add(make([]byte, size)))
	require.NoError(d.t, w.Append(&batch))
	require.NoError(d.t, w.Finalize())

	segments, err := editlog.ListSegments(d.fs, "/")
	require.NoError(d.t, err)
	d.listing.Segments = append(slices.Clip(d.listing.Segments), d.describeFile(segments[len(segments)-1].Name))
}

func (d *fakeNameDir) setReadError(err error) {
	d.mu.Lock()
	defer d.mu.Unlock()
	d.readErr = err
}

func (d *fakeNameDir) describe() *protocol.NameManifest {
	d.mu.Lock()
	defer d.mu.Unlock()
	return new(d.listing)
}

func (d *fakeNameDir) ReadNameFile(_ context.Context, req *protocol.NameFileRequest) ([]byte, error) {
	d.mu.Lock()
	defer d.mu.Unlock()
	if d.readErr != nil {
		return nil, d.readErr
	}
	return namecopy.ReadListedFile(d.fs, "/", &d.listing, req)
}

// copyTo stores a copy in dir.
func (d *fakeNameDir) copyTo(fs vfs.FS, dir string) {
	require.NoError(d.t, fs.MkdirAll(dir))
	c, err := namecopy.Open(namecopy.Dir{FS: fs, Path: dir}, nil)
	require.NoError(d.t, err)
	require.NoError(d.t, c.Pull(d.t.Context(), d, d.describe()))
}

func (nn *fakeNameNode) nameDir() *fakeNameDir {
	nn.mu.Lock()
	defer nn.mu.Unlock()
	return nn.names
}

func (nn *fakeNameNode) ListNameCopies(context.Context, *control.ListNameCopiesRequest) (*control.ListNameCopiesReply, error) {
	return &control.ListNameCopiesReply{Copies: []protocol.NameManifest{*nn.nameDir().describe()}}, nil
}

// errHang is a read error that makes the NameNode never respond.
var errHang = errors.New("hang")

func (nn *fakeNameNode) ReadNameFile(ctx context.Context, q *control.ReadNameFileRequest) (*control.ReadNameFileReply, error) {
	data, err := nn.nameDir().ReadNameFile(ctx, &q.File)
	if err == errHang {
		<-ctx.Done()
	}
	return &control.ReadNameFileReply{Data: data}, err
}

// copyTest is a DataNode with faulty disks, and a NameNode with three edits, on virtual time.
type copyTest struct {
	*testing.T
	nn    *fakeNameNode
	names *fakeNameDir
	mem   *vfs.Mem
	disks *faultfs.FS
	cfg   Config
	n     *testDataNode
}

// runCopyTest runs a test, which must call start. The volume /d1 is the emptier one.
func runCopyTest(t *testing.T, test func(*copyTest)) {
	runOnVirtualTime(t, func(t *testing.T) {
		c := &copyTest{T: t, nn: startFakeNameNode(t, "127.0.0.1:0"), mem: vfs.NewMem()}
		c.setHistory(newFakeNameDir(t, 1, 3))
		c.disks = faultfs.New(c.mem)
		c.cfg = newTestDataNodeConfig(c.disks, c.nn.addr)
		c.cfg.Volumes = []blockstore.VolumeConfig{{Dir: "/d2", Capacity: 1 << 29}, {Dir: "/d1", Capacity: 1 << 30}}
		c.cfg.Timeouts.Heartbeat = time.Second
		test(c)
	})
}

func (c *copyTest) setHistory(names *fakeNameDir) {
	c.names = names
	c.nn.updateStateAndWakeWaiters(func() { c.nn.names = names })
}

// advance lets virtual time pass.
func (c *copyTest) advance(d time.Duration) {
	time.Sleep(d)
	synctest.Wait()
}

// settle lets a command take effect and be reported.
func (c *copyTest) settle() { c.advance(3 * time.Second) }

func (c *copyTest) start(action protocol.NameCopyAction) {
	c.nn.updateStateAndWakeWaiters(func() { c.nn.nameCopyCommand = protocol.NameCopyCommand{Action: action} })
	c.n = startTestDataNode(c.T, c.cfg)
	c.settle()
}

func (c *copyTest) sendCommand(command protocol.NameCopyCommand) {
	c.nn.updateStateAndWakeWaiters(func() { c.nn.nameCopyCommand = command })
	c.settle()
}

// report returns what the last heartbeat has said.
func (c *copyTest) report() protocol.NameCopyReport {
	c.nn.mu.Lock()
	defer c.nn.mu.Unlock()
	return c.nn.lastHeartbeat.NameCopy
}

func copyPath(volume string) string {
	return path.Join(volume, "current", testCluster.PoolID, namecopy.DirName)
}

// requireCopies checks the copies on the disks, each as "VOLUME TXID" or "VOLUME TXID aside".
func (c *copyTest) requireCopies(want ...string) {
	c.Helper()
	var got []string
	for _, volume := range c.cfg.Volumes {
		dirs, err := namecopy.ListDirsOfVolume(c.mem, volume.Dir)
		require.NoError(c, err)
		for _, dir := range dirs {
			summary := volume.Dir + " unreadable"
			if described, err := dir.Describe(); err == nil {
				summary = fmt.Sprint(volume.Dir, " ", described.TxID)
			}
			if dir.SetAsideAt() != 0 {
				summary += " aside"
			}
			got = append(got, summary)
		}
	}
	require.ElementsMatch(c, want, got)
}

// injectIntoCopy applies a fault to the operations of one kind on the copy of /d1.
func (c *copyTest) injectIntoCopy(kind faultfs.Kind, fault faultfs.Fault) {
	c.disks.SetHook(func(op faultfs.Op) faultfs.Fault {
		if op.Kind == kind && strings.HasPrefix(op.Name, copyPath("/d1")) {
			return fault
		}
		return faultfs.Fault{}
	})
}

// stallCopy blocks the syncs of the copy of /d1, at most until the test ends.
func (c *copyTest) stallCopy() (resume func()) {
	stalled, resume := context.WithCancel(c.Context())
	c.injectIntoCopy(faultfs.Sync, faultfs.Fault{Stall: stalled.Done()})
	return resume
}

func (c *copyTest) flipByte(name string, offset int64) {
	file, err := c.mem.OpenWrite(name)
	require.NoError(c, err)
	var b [1]byte
	_, err = file.ReadAt(b[:], offset)
	require.NoError(c, err)
	_, err = file.WriteAt([]byte{^b[0]}, offset)
	require.NoError(c, err)
	require.NoError(c, file.Close())
}

// storeReplica stores a replica whose deletion the DataNode will not consider outdated.
func (c *copyTest) storeReplica() dfs.Block {
	return storeFinalizedReplica(c.T, c.n, newBlockWithUniqueID(), []byte{1})
}

// deleteReplica logs an edit, and executes a deletion to its end. It reports whether b is gone.
func (c *copyTest) deleteReplica(b dfs.Block) bool {
	c.names.logEdit(10)
	c.n.executeCommand(c.n.sessions[0], 1, newInvalidateCommand(b))
	require.NoError(c, c.n.state.deletions.waitIdle(c.Context()))
	_, exists := findReplica(c.n.state.store, b.ID)
	return !exists
}
