package importer

import (
	"runtime"
	"runtime/debug"
	"testing"

	"github.com/stretchr/testify/require"

	"redoubt/internal/test/imagegen"
	"redoubt/vfs"
)

// BenchmarkImport imports 5 million files with sparse IDs. Run it alone, with -benchtime 1x, because
// peak-MB covers the whole process.
func BenchmarkImport(b *testing.B) {
	files := 5_000_000
	if testing.Short() {
		files = 50_000
	}
	source := b.TempDir()
	require.NoError(b, imagegen.WriteNameDir(vfs.OS(), source, files))
	defer debug.SetGCPercent(debug.SetGCPercent(GCPercent))
	var r *Result
	for b.Loop() {
		var err error
		r, err = Convert(b.Context(), Options{FS: vfs.OS(), NameDirs: []string{source}})
		require.NoError(b, err)
		require.NoError(b, r.Save(ResolveTarget(vfs.OS(), []string{b.TempDir()}, nil)))
	}
	runtime.GC()
	var m runtime.MemStats
	runtime.ReadMemStats(&m)
	b.ReportMetric(float64(m.HeapAlloc)/1e6, "namespace-MB")
	b.ReportMetric(float64(m.Sys)/1e6, "peak-MB")
	require.EqualValues(b, files, r.State.Counts().Files)
}
