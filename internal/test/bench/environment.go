//go:build linux

package main

import (
	"context"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"runtime"
	"strings"
	"time"
)

// tools describes the installed programs.
type tools struct {
	versions     map[string]string // by system; a system that is not installed has no entry
	hadoopScript string
	nativeDir    string // directory of libhadoop.so; empty if it is unavailable
	hasStrace    bool
	skipped      []string // what can't be measured, and why
}

// runCommand runs a short-lived program and returns its trimmed standard output.
func runCommand(ctx context.Context, args ...string) (string, error) {
	var stderr strings.Builder
	cmd := exec.CommandContext(ctx, args[0], args[1:]...)
	cmd.Stderr = &stderr
	out, err := cmd.Output()
	if err != nil {
		return "", fmt.Errorf("%s: %w %s", args[0], err, strings.TrimSpace(stderr.String()))
	}
	return strings.TrimSpace(string(out)), nil
}

// findVersion returns the first date, version number or commit ID in a program's output.
var findVersion = regexp.MustCompile(`\d{4}-\d\d-\d\d|\d+\.\d[\w.+-]*|\b[0-9a-f]{7,}\S*`).FindString

// findTools looks for the systems to compare, and downloads Hadoop if it can. Only Redoubt is
// required.
func findTools(ctx context.Context, bin string) (*tools, error) {
	script, err := filepath.Abs("interop/hadoop")
	if err != nil {
		return nil, err
	}
	out, err := runCommand(ctx, filepath.Join(bin, "fs"), "version")
	if err != nil {
		return nil, fmt.Errorf("%w: run make build, or set --bin", err)
	}
	t := &tools{hadoopScript: script, versions: map[string]string{redoubt: findVersion(out)}}
	probe := func(what, remedy string, args ...string) (string, bool) {
		out, err := runCommand(ctx, args...)
		if err != nil {
			t.skipped = append(t.skipped, fmt.Sprintf("%s: %s.\n  %v", what, remedy, err))
			fmt.Fprintf(os.Stderr, "skipping %s: %s\n", what, remedy)
		}
		return out, err == nil
	}
	if out, ok := probe(seaweed, "put weed on the PATH", "weed", "version"); ok {
		t.versions[seaweed] = findVersion(out)
		t.versions[seaweedSync] = findVersion(out)
	}
	if out, ok := probe(minio, "put minio on the PATH", "minio", "--version"); ok {
		t.versions[minio] = findVersion(out)
	}
	if java, ok := probe(hadoop, "install a JDK", "javac", "--version"); ok {
		out, ok := probe(hadoop, "Maven must download it", script,
			"java", "org.apache.hadoop.util.VersionInfo")
		if ok {
			t.versions[hadoop] = findVersion(out) + " on Java " + findVersion(java)
			t.nativeDir, _ = probe("short-circuit reads", // empty on failure
				"Maven must download libhadoop", script, "fetch-native")
		}
	}
	_, t.hasStrace = probe("sync counts", "install strace and allow ptrace",
		append(straceArgs(os.DevNull), "true")...)
	return t, nil
}

// inspectMachine returns a run without results that describes the machine and the disk of o.dir.
func inspectMachine(ctx context.Context, o options) (*runResult, error) {
	out, err := runCommand(ctx, "df", "--output=source,fstype", o.dir)
	if err != nil {
		return nil, fmt.Errorf("--dir: %w", err)
	}
	fields := strings.Fields(out)
	device, fileSystem := fields[len(fields)-2], fields[len(fields)-1]
	if fileSystem == "tmpfs" || fileSystem == "ramfs" {
		return nil, fmt.Errorf("%s is in memory, where syncs are free: set --dir to a disk", o.dir)
	}
	journal, err := os.ReadFile("/sys/fs/ext4/" + filepath.Base(device) + "/journal_task")
	if err == nil && strings.HasPrefix(string(journal), "<none>") {
		fileSystem += " without a journal"
	}
	syncTime, err := measureSyncTime(o.dir)
	return &runResult{
		Date:       time.Now().UTC().Format(time.DateOnly),
		Smoke:      o.smoke,
		Cores:      runtime.NumCPU(),
		FileSystem: fileSystem,
		SyncTime:   syncTime,
		Rounds:     o.rounds,
		Turn:       o.turn,
		WarmUp:     o.warmUp,
		Cases:      map[string]caseResult{},
	}, err
}

// measureSyncTime returns the median time to write and sync 4 KiB of a preallocated file in dir.
func measureSyncTime(dir string) (time.Duration, error) {
	log, err := createFloorLog(dir)
	if err != nil {
		return 0, err
	}
	defer log.file.Close()
	data := testData()[:smallSize]
	times := make([]float64, 501)
	for i := range times {
		start := time.Now()
		if err := log.commit(data); err != nil {
			return 0, err
		}
		times[i] = float64(time.Since(start))
	}
	return time.Duration(median(times)), nil
}
