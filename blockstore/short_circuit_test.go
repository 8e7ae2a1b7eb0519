package blockstore

import (
	"strings"
	"sync/atomic"
	"syscall"
	"testing"

	"github.com/stretchr/testify/require"

	"redoubt/dfs"
	"redoubt/internal/test/faultfs"
	"redoubt/vfs"
)

// readersOfAllBlocks claims that every replica has a reader, and counts revocations.
type readersOfAllBlocks struct{ revoked atomic.Int64 }

func (r *readersOfAllBlocks) Revoke(dfs.BlockID)        { r.revoked.Add(1) }
func (*readersOfAllBlocks) HasReaders(dfs.BlockID) bool { return true }

func TestCrashWhileUnsharingMetaFile(t *testing.T) {
	for name, workload := range map[string]func(*crashOracle, *Store) error{
		"append": runAppendWorkload, "truncate": runBlockRecoveryWorkload,
	} {
		t.Run(name, func(t *testing.T) {
			runCrashTest(t, []string{"/v"}, func(o *crashOracle, s *Store) error {
				s.cfg.LocalReaders = new(readersOfAllBlocks)
				return workload(o, s)
			})
		})
	}
}

func TestChangesRevokeSharedFiles(t *testing.T) {
	for name, change := range map[string]func(*Store, Replica) error{
		"delete": func(s *Store, x Replica) error { return s.Invalidate(x.Block).Err },
		"append": func(s *Store, x Replica) error {
			_, err := s.Append(x.Block, 2, x.Block.Length)
			return err
		},
		"recovery": func(s *Store, x Replica) error {
			_, err := s.InitRecovery(x.Block, 2)
			return err
		},
		"corruption": func(s *Store, x Replica) error {
			s.markReplicaCorruptIfUnchanged(x, syscall.EIO)
			return nil
		},
		"volume failure": func(s *Store, _ Replica) error {
			s.failVolume(s.volumes()[0], syscall.EIO)
			return nil
		},
	} {
		t.Run(name, func(t *testing.T) {
			var readers readersOfAllBlocks
			cfg := testConfig(vfs.NoSync(), t.TempDir())
			cfg.LocalReaders = &readers
			s := openTestStore(t, cfg)
			x := writeReplica(t, s, 1, 1, patternBytes(1300))
			files, err := s.OpenSharedFiles(x.Block)
			require.NoError(t, err)
			require.NoError(t, files.Close())
			require.Error(t, files.Data.Control(func(uintptr) {}), "a shared descriptor must not be cached")
			require.NoError(t, s.Verify(t.Context(), 1))
			require.Zero(t, readers.revoked.Load())

			require.NoError(t, change(s, x))
			require.Positive(t, readers.revoked.Load())
			_, err = s.OpenSharedFiles(x.Block)
			require.Error(t, err)
		})
	}
}

// An empty append that keeps the generation stamp changes nothing but the meta file's identity.
func TestReaderOfUnsharedMetaFileReportsNoCorruption(t *testing.T) {
	cfg := testConfig(vfs.NewMem(), "/v")
	cfg.LocalReaders = new(readersOfAllBlocks)
	s := openTestStore(t, cfg)
	data := patternBytes(1300)
	b := writeReplica(t, s, 1, 1, data).Block
	whole := ReadOptions{Block: b, Length: b.Length, Verify: true}
	opened, err := s.OpenReader(t.Context(), whole)
	require.NoError(t, err)
	halfOpened, err := s.OpenReader(t.Context(), ReadOptions{Block: b})
	require.NoError(t, err)
	defer halfOpened.Close()

	w, err := s.Append(b, b.GenStamp, b.Length)
	require.NoError(t, err)
	_, err = w.Finalize()
	require.NoError(t, err)

	require.Error(t, halfOpened.setRange(whole, b.Length, false), "the last checksum is gone")
	n, err := opened.Read(make([]byte, 2048), nil)
	require.NoError(t, err)
	require.Equal(t, len(data), n)
	require.NoError(t, opened.Close()) // must not cache the old file
	got, err := readRange(s, b, 0, b.Length)
	require.NoError(t, err)
	require.Equal(t, data, got)
	require.Empty(t, s.CorruptReplicas())
}

func TestRAMDiskSharesNoFiles(t *testing.T) {
	cfg := testConfig(vfs.NoSync(), t.TempDir())
	s := openTestStore(t, cfg)
	b := writeReplica(t, s, 1, 1, patternBytes(1300)).Block
	require.NoError(t, s.Close())
	cfg.Volumes[0].Type = dfs.StorageRAMDisk
	_, err := openTestStore(t, cfg).OpenSharedFiles(b)
	require.ErrorContains(t, err, "RAM_DISK")
}

func TestTruncateWithoutSpaceToUnshareMetaFile(t *testing.T) {
	kinds := []faultfs.Kind{faultfs.Create, faultfs.Write, faultfs.Sync, faultfs.Rename}
	for _, kind := range kinds {
		disk := faultfs.New(vfs.NewMem())
		cfg := testConfig(disk, "/v")
		cfg.LocalReaders = new(readersOfAllBlocks)
		s := openTestStore(t, cfg)
		data := patternBytes(1300)
		b := writeReplica(t, s, 1, 1, data).Block
		var injected atomic.Bool
		disk.SetHook(func(op faultfs.Op) faultfs.Fault {
			if op.Kind != kind || !strings.HasSuffix(op.Name, ".copy") {
				return faultfs.Fault{}
			}
			injected.Store(true)
			return faultfs.Fault{Err: syscall.ENOSPC}
		})
		_, err := s.InitRecovery(b, 2)
		require.NoError(t, err)
		x, err := s.UpdateReplica(b, 2, 700)
		require.NoError(t, err, kind)
		require.True(t, injected.Load(), kind)
		got, err := readRange(s, x.Block, 0, 700)
		require.NoError(t, err)
		require.Equal(t, data[:700], got)
	}
}

func TestOnlyACompleteReplicaInPlainFilesIsShared(t *testing.T) {
	s := openTestStore(t, testConfig(vfs.NoSync(), t.TempDir()))
	b := writeReplica(t, s, 1, 1, sourceData[:1300]).Block
	b.Length++
	_, err := s.OpenSharedFiles(b)
	require.ErrorContains(t, err, "has been truncated")

	s = openTestStore(t, testConfig(vfs.NewMem(), "/v"))
	_, err = s.OpenSharedFiles(writeReplica(t, s, 1, 1, sourceData[:1300]).Block)
	require.ErrorContains(t, err, "plain files")
}
