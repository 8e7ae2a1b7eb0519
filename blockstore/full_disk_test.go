package blockstore

import (
	"strings"
	"syscall"
	"testing"

	"github.com/stretchr/testify/require"

	"redoubt/dfs"
	"redoubt/internal/test/faultfs"
	"redoubt/vfs"
)

// fullFS reports that it has no free space.
type fullFS struct {
	vfs.FS
	isFull bool
}

func (f *fullFS) OpenRoot(dir string) (vfs.Root, error) {
	return vfs.WrapRoot(f.FS, dir, func(vfs.FS) vfs.FS { return f })
}

func (f *fullFS) Usage(name string) (vfs.Usage, error) {
	u, err := f.FS.Usage(name)
	if f.isFull {
		u.Free = 0
	}
	return u, err
}

func TestAppendOnFullDisk(t *testing.T) {
	faults := faultfs.New(vfs.NewMem())
	disk := &fullFS{FS: faults}
	s := openTestStore(t, testConfig(disk, "/d1"))
	data := patternBytes(6000)
	b := writeReplica(t, s, 1, 1, data[:1000]).Block
	disk.isFull = true
	failWritesTo := func(suffix string) {
		faults.SetHook(faultfs.FailOn(syscall.ENOSPC, func(op faultfs.Op) bool {
			return op.Kind == faultfs.Write && strings.HasSuffix(op.Name, suffix)
		}))
	}

	_, err := s.Append(dfs.Block{ID: b.ID, GenStamp: 1, Length: 1 << 20}, 2, 1000)
	require.True(t, dfs.Is(err, dfs.NoSpace), "Hadoop's client announces a whole block")

	failWritesTo(".tail")
	w, err := s.Append(b, 2, 1000)
	require.NoError(t, err)
	require.NoError(t, writePackets(w, data[:2048], 1000, 512))
	w.SetAcked(2048)

	failWritesTo(b.ID.String())
	require.True(t, dfs.Is(writePackets(w, data, 2048, 512), dfs.NoSpace))
	require.NoError(t, w.Close())
	r, _ := s.findReportedReplica(b.ID)
	require.Equal(t, dfs.ReplicaRBW, r.State)
	got, err := readRange(s, r.Block, 0, 2048)
	require.NoError(t, err)
	require.Equal(t, data[:2048], got)
}

func TestAppendRespectsTheVolumesSpaceLimit(t *testing.T) {
	for _, limit := range []func(*Config){
		func(c *Config) { c.Reserved = 1 },
		func(c *Config) { c.Volumes[0].Capacity = 1 << 20 },
	} {
		disk := &fullFS{FS: vfs.NewMem()}
		c := testConfig(disk, "/v")
		limit(&c)
		s := openTestStore(t, c)
		b := writeReplica(t, s, 1, 1, sourceData[:1000]).Block
		disk.isFull = true
		_, err := s.Append(b, 2, 1000)
		require.Equal(t, dfs.NoSpace, dfs.ErrorKind(err))
	}
}

func TestLastingShortageFailsNoVolume(t *testing.T) {
	for shortage, kind := range map[error]dfs.Kind{
		syscall.ENOSPC: dfs.NoSpace, syscall.EDQUOT: dfs.NoSpace, syscall.EMFILE: dfs.Other, syscall.ENFILE: dfs.Other,
	} {
		faults := faultfs.New(vfs.NewMem())
		s := openTestStore(t, testConfig(faults, "/v"))
		faults.SetHook(faultfs.FailOn(shortage, isOp(faultfs.Create, "")))
		_, err := s.Create(CreateOptions{Block: testBlock(1, 1)})
		require.Equal(t, kind, dfs.ErrorKind(err))
		require.NoError(t, s.CheckUsable())
		if kind == dfs.Other {
			faults.SetHook(faultfs.FailOn(shortage, isOp(faultfs.Open, "/b/current/VERSION")))
			_, err = Open(testConfig(faults, "/a", "/b"))
			require.ErrorContains(t, err, "ulimit -n")
		}
	}
}

func TestOnlyParityUsesItsReserve(t *testing.T) {
	const length = 2 << 20
	disk := vfs.NewMem()
	disk.SetCapacity(5 * length)
	s := openTestStore(t, testConfig(disk, "/v"))
	s.ReserveSpaceForParity(1 << 40)
	other, err := s.Create(CreateOptions{Block: testBlock(3, 1), Expected: 3 * length})
	require.NoError(t, err, "a huge parity block leaves most of the volume usable")
	defer other.Close()
	s.ReserveSpaceForParity(length)
	require.Less(t, s.Volumes()[0].Free, int64(length))
	_, err = s.Create(CreateOptions{Block: testBlock(1, 1), Expected: length})
	require.Equal(t, dfs.NoSpace, dfs.ErrorKind(err))

	data := patternBytes(length)
	w, err := s.Append(writeReplica(t, s, 1, 1, data[:1024]).Block, 2, 1024)
	require.NoError(t, err)
	require.Equal(t, dfs.NoSpace, dfs.ErrorKind(writePackets(w, data, 1024, 64<<10)))
	require.NoError(t, w.Close())

	w, err = s.Create(CreateOptions{Block: testBlock(2, 1), Expected: length, MayUseReserve: true})
	require.NoError(t, err)
	require.NoError(t, writePackets(w, data, 0, 64<<10))
	require.NoError(t, w.Close())
}

// Redoubt's client announces no length, and neither does an appender.
func TestShortWritesLeaveTheParityReserve(t *testing.T) {
	const length = 200 << 10
	disk := vfs.NewMem()
	disk.SetCapacity(10 * length)
	s := openTestStore(t, testConfig(disk, "/v"))
	s.ReserveSpaceForParity(length)
	data := patternBytes(length)
	var writers []*Writer
	for id := range uint64(12) {
		w, err := s.Create(CreateOptions{Block: testBlock(id+1, 1)})
		require.NoError(t, err)
		writers = append(writers, w)
	}
	for _, w := range writers {
		if err := writePackets(w, data, 0, 64<<10); err != nil {
			require.Equal(t, dfs.NoSpace, dfs.ErrorKind(err))
		}
		require.NoError(t, w.Close())
	}
	w, err := s.Create(CreateOptions{Block: testBlock(99, 1), Expected: length, MayUseReserve: true})
	require.NoError(t, err)
	require.NoError(t, writePackets(w, data, 0, 64<<10))
	require.NoError(t, w.Close())
}
