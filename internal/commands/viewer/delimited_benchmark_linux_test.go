package viewer

import (
	"crypto/sha256"
	"flag"
	"io"
	"os"
	"os/exec"
	"path/filepath"
	"syscall"
	"testing"

	"github.com/stretchr/testify/require"

	"redoubt/internal/test/imagegen"
	"redoubt/internal/test/testbin"
	"redoubt/vfs"
)

var benchmarkFiles = flag.Int("files", 0, "run BenchmarkDelimited on an image of this many files")

// BenchmarkDelimited runs "oiv -p Delimited" of Redoubt and of Hadoop on the same image, and checks
// that their outputs are identical. It needs java and mvn. JAVA_OPTS sets Hadoop's heap.
func BenchmarkDelimited(b *testing.B) {
	if *benchmarkFiles == 0 {
		b.Skip("set -files to run it")
	}
	const hadoop = "../../../interop/hadoop"
	require.NoError(b, exec.Command(hadoop, "fetch").Run())
	dir := b.TempDir()
	testbin.InstallBinaries(b, dir, "fs")
	require.NoError(b, imagegen.WriteNameDir(vfs.OS(), dir, *benchmarkFiles))
	image := filepath.Join(dir, "current", imagegen.ImageName)

	digests := map[string]bool{}
	for _, program := range []string{filepath.Join(dir, "fs"), hadoop} {
		b.Run(filepath.Base(program), func(b *testing.B) {
			output := filepath.Join(b.TempDir(), "output")
			var state *os.ProcessState
			for b.Loop() {
				cmd := exec.Command(program, "oiv", "-p", "Delimited", "-i", image, "-o", output)
				out, err := cmd.CombinedOutput()
				require.NoError(b, err, "%s", out)
				state = cmd.ProcessState
			}
			b.ReportMetric((state.UserTime() + state.SystemTime()).Seconds(), "cpu-s")
			b.ReportMetric(float64(state.SysUsage().(*syscall.Rusage).Maxrss)/1024, "peak-MiB")

			file, err := os.Open(output)
			require.NoError(b, err)
			defer file.Close()
			digest := sha256.New()
			_, err = io.Copy(digest, file)
			require.NoError(b, err)
			digests[string(digest.Sum(nil))] = true
		})
	}
	require.Len(b, digests, 1, "the outputs differ")
}
