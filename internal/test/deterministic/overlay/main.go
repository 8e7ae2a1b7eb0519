// Overlay generates the build overlay that package deterministic needs for repeatable runs.
//
// Usage:
//
//	go run ./internal/test/deterministic/overlay DIR
//
// It writes edited copies of some files of the installed Go toolchain to DIR, and lists them in
// DIR/overlay.json, which is the argument for the -overlay flag of go test. The toolchain itself is
// not changed. The overlay removes the randomness from hash tables, so use it only for tests.
package main

import (
	"encoding/json"
	"fmt"
	"maps"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
)

// toolchain describes a Go installation. Its fields are named after the variables of go env.
type toolchain struct {
	GOROOT     string
	GOMODCACHE string
	GOVERSION  string
}

func main() {
	if len(os.Args) != 2 {
		fmt.Fprintln(os.Stderr, "usage: overlay DIR")
		os.Exit(2)
	}
	tools, err := findToolchain()
	if err == nil {
		err = writeOverlay(tools, os.Args[1])
	}
	if err != nil {
		fmt.Fprintln(os.Stderr, "overlay:", err)
		os.Exit(1)
	}
}

// findToolchain returns the toolchain that the go command uses in the current directory.
func findToolchain() (toolchain, error) {
	var tools toolchain
	out, err := exec.Command("go", "env", "-json", "GOROOT", "GOMODCACHE", "GOVERSION").Output()
	if err != nil {
		return tools, fmt.Errorf("go env: %w", err)
	}
	err = json.Unmarshal(out, &tools)
	return tools, err
}

// writeOverlay writes overlay.json and the files that it lists to dir.
func writeOverlay(tools toolchain, dir string) error {
	rel, err := filepath.Rel(tools.GOMODCACHE, tools.GOROOT)
	if err == nil && filepath.IsLocal(rel) {
		return fmt.Errorf("the toolchain %s is in the module cache, where the go command allows "+
			"no overlay; use make simulate, which reaches it through a symbolic link, "+
			"or install %s", tools.GOROOT, tools.GOVERSION)
	}
	src := filepath.Join(tools.GOROOT, "src")
	files, err := applyEdits(src, edits)
	if err != nil {
		return fmt.Errorf("cannot edit %s: %w\nUse the Go release that go.mod names, or adapt "+
			"internal/test/deterministic/overlay/edits.go", tools.GOVERSION, err)
	}
	maps.Copy(files, addedFiles)

	dir, err = filepath.Abs(dir)
	if err != nil {
		return err
	}
	if err := os.MkdirAll(dir, 0o755); err != nil {
		return err
	}
	replacements := map[string]string{}
	for name, text := range files {
		// The added file extension keeps Go tools from treating dir as a package.
		path := filepath.Join(dir, strings.ReplaceAll(name, "/", "-")+".txt")
		if err := os.WriteFile(path, []byte(text), 0o644); err != nil {
			return err
		}
		replacements[filepath.Join(src, name)] = path
	}
	index, err := json.MarshalIndent(map[string]any{"Replace": replacements}, "", "\t")
	if err != nil {
		return err
	}
	return os.WriteFile(filepath.Join(dir, "overlay.json"), index, 0o644)
}

// applyEdits applies the edits in memory and returns each changed file's text, keyed by its path
// relative to src.
func applyEdits(src string, edits []edit) (map[string]string, error) {
	files := map[string]string{}
	for _, e := range edits {
		text, ok := files[e.file]
		if !ok {
			data, err := os.ReadFile(filepath.Join(src, e.file))
			if err != nil {
				return nil, err
			}
			text = string(data)
		}
		if n := strings.Count(text, e.old); n != e.count {
			return nil, fmt.Errorf("%s contains %q %d times instead of %d",
				e.file, e.old, n, e.count)
		}
		files[e.file] = strings.ReplaceAll(text, e.old, e.new)
	}
	return files, nil
}
