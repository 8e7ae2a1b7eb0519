// Package golden compares test results with golden files, which the -update flag writes. A frozen
// file was written by some version of a durable format and must stay readable, so -update creates
// it only if it is missing. A reviewed file holds a program's current output: -update rewrites it,
// and git diff shows the changes for review.
package golden

import (
	"errors"
	"flag"
	"io/fs"
	"os"
	"path/filepath"
	"testing"
)

var update = flag.Bool("update", false, "write golden files: create missing frozen ones, and rewrite reviewed ones")

// ReadOrCreateFrozenFile returns the contents of a golden file that never changes. If the file is
// missing and -update is set, it is created from got. Comparing is left to the caller, since a
// later version may read an old file but write a different one.
func ReadOrCreateFrozenFile(t testing.TB, file string, got []byte) []byte {
	t.Helper()
	_, err := os.Stat(file)
	return readGoldenFile(t, file, got, *update && errors.Is(err, fs.ErrNotExist))
}

// ReadOrUpdateFile returns the contents of a golden file, after overwriting it with got if -update
// is set.
func ReadOrUpdateFile(t testing.TB, file string, got []byte) []byte {
	t.Helper()
	return readGoldenFile(t, file, got, *update)
}

func readGoldenFile(t testing.TB, file string, got []byte, overwrite bool) []byte {
	t.Helper()
	if overwrite {
		if err := os.MkdirAll(filepath.Dir(file), 0o755); err != nil {
			t.Fatal(err)
		}
		if err := os.WriteFile(file, got, 0o644); err != nil {
			t.Fatal(err)
		}
	}
	want, err := os.ReadFile(file)
	if errors.Is(err, fs.ErrNotExist) {
		t.Fatalf("%v: -update makes it", err)
	}
	if err != nil {
		t.Fatal(err)
	}
	return want
}
