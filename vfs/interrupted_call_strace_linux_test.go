package vfs

import (
	"debug/elf"
	"os"
	"testing"

	"github.com/stretchr/testify/require"
)

// On FUSE and SMB, a signal can interrupt any call. Here, every other call of a thread fails.
func TestInterruptedSystemCallsAreRepeated(t *testing.T) {
	// The question marks allow for the calls that an architecture lacks.
	for name, calls := range map[string]string{
		"usage":    "statfs,fstatfs",
		"metadata": "?fstat,?newfstatat,readlinkat",
		"changes":  "mkdirat,openat2,unlinkat,?renameat,renameat2,flock,fdatasync",
	} {
		t.Run(name, func(t *testing.T) {
			if name == "metadata" && isDynamicallyLinked(t) {
				t.Skip("the dynamic loader does not repeat an interrupted fstat; set CGO_ENABLED=0")
			}

			options := "-e trace=" + calls + " -e inject=" + calls + ":error=EINTR:when=1+2"
			trace := traceSyscalls(t, options, func(dir string) { useEveryOperation(t, dir) })
			require.Contains(t, trace, "(INJECTED)")
		})
	}
}

func isDynamicallyLinked(t *testing.T) bool {
	program, err := elf.Open("/proc/self/exe")
	require.NoError(t, err)
	defer program.Close()
	return program.Section(".interp") != nil
}

func useEveryOperation(t *testing.T, dir string) {
	require.NoError(t, os.Symlink(".", dir+"/link"))
	volume := dir + "/link/a/volume"
	require.NoError(t, OS().MkdirAll(volume))
	root, err := OS().OpenRoot(volume)
	require.NoError(t, err)

	for _, disk := range []FS{OS(), root} {
		require.NoError(t, disk.MkdirAll(volume+"/b"))
		lock, err := disk.Lock(volume + "/lock")
		require.NoError(t, err)
		require.NoError(t, createFileWithText(t, disk, volume+"/b/old", "text").Sync())
		require.NoError(t, disk.Rename(volume+"/b/old", volume+"/b/new"))
		require.Equal(t, "new", listDirNames(t, disk, volume+"/b"))
		require.NoError(t, disk.Remove(volume+"/b/new"))

		usage, err := disk.Usage(volume + "/b")
		require.NoError(t, err)
		require.Positive(t, usage.Capacity)
		require.NoError(t, lock.Close())
	}
}
