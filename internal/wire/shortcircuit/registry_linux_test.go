package shortcircuit

import (
	"os"
	"path/filepath"
	"testing"

	"github.com/stretchr/testify/require"
	"golang.org/x/sys/unix"

	"redoubt/internal/wire/datatransfer"
)

func createTestSegment(t *testing.T, r *Registry) (*Segment, *os.File) {
	s, f, err := r.CreateSegment(nil, func(int) {})
	require.NoError(t, err)
	t.Cleanup(func() {
		r.RemoveSegment(s)
		f.Close()
	})
	return s, f
}

func TestSegmentsAreSealed(t *testing.T) {
	r, err := NewRegistry([]string{t.TempDir()})
	require.NoError(t, err)
	_, f := createTestSegment(t, r)
	require.ErrorIs(t, f.Truncate(0), unix.EPERM)
	require.ErrorIs(t, f.Truncate(2*segmentSize), unix.EPERM)
	require.Error(t, unix.Fallocate(int(f.Fd()), unix.FALLOC_FL_KEEP_SIZE, 0, 2*segmentSize))
}

func TestRegistryUsesFirstUsableDir(t *testing.T) {
	dir := t.TempDir()
	_, err := newRegistryInDirs([]string{dir + "/missing"})
	require.ErrorContains(t, err, dir+"/missing")
	r, err := newRegistryInDirs([]string{dir + "/missing", dir, t.TempDir()})
	require.NoError(t, err)
	_, f := createTestSegment(t, r)
	require.Equal(t, dir, filepath.Dir(f.Name()))
	require.NoError(t, os.Remove(dir), "segments have no names")
}

func TestRegistrySurvivesTruncatedSegment(t *testing.T) {
	r, err := newRegistryInDirs([]string{t.TempDir()})
	require.NoError(t, err)
	s, f := createTestSegment(t, r)
	require.NoError(t, f.Truncate(0)) // the next access raises SIGBUS
	require.ErrorContains(t, r.Register(datatransfer.SlotID{Shm: s.ID}, 1), "not marked as valid")
}
