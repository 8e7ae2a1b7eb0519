package main

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"runtime"
	"runtime/debug"
	"runtime/pprof"
	"strconv"
	"strings"
	"time"

	"github.com/spf13/pflag"

	"redoubt/dfs"
	"redoubt/fsimage"
	"redoubt/internal/commands/bench/cputime"
	"redoubt/internal/namenode"
	"redoubt/internal/namenode/journal"
	"redoubt/vfs"
)

// Names of the metrics measured at each namespace size, as they appear in the results file.
const (
	bytesPerFile                = "bytes a file"
	imageBytes                  = "bytes a file in the image"
	savedRate                   = "inodes saved a second"
	loadedRate                  = "inodes loaded a second"
	replayedRate                = "log records replayed a second"
	checkpointSec               = "seconds of a checkpoint beside 64 writers"
	maxLatencyDuringCheckpoint  = "slowest change during it, ms"
	maxLatencyWithoutCheckpoint = "slowest change without it, ms"
	heartbeatCPUShare           = "share of a processor for heartbeats"
	maxHeartbeatLatency         = "slowest heartbeat, ms"
	reportedRate                = "replicas reported a second"
	reportedCPU                 = "processor time for a replica, ns"
	maxLatencyDuringReports     = "slowest answer during reports, ms"
	repeatReportRate            = "known replicas reported a second"
	residentBytes               = "resident bytes a file, with replicas"
)

// scaleBenchmark measures a NameNode with a given number of files.
type scaleBenchmark struct {
	files int
	dir   string // directory for all of the benchmark's files
	nodes int    // number of DataNodes
	// profile is the CPU profile's file name, or "" for none.
	profile string
	record  func(figure string, value float64)
}

// runScaleBenchmark measures NameNodes with several numbers of files.
func runScaleBenchmark(ctx context.Context, args []string) error {
	flags := pflag.NewFlagSet("speed scale", pflag.ContinueOnError)
	sizes := flags.IntSlice("files", []int{1_000_000}, "files of one block with three replicas")
	nodes := flags.Int("datanodes", 0, "datanodes that report them; 0: one for 5,000 files")
	dir := flags.String("dir", "", "`DIRECTORY` on the disk to measure; default: a temporary one")
	only := flags.String("only", "", "`STEPS` to measure, of tree,log,checkpoint,fleet; default: all")
	version := flags.String("version", "", "append the figures to "+scaleFile+" under this name")
	profile := flags.String("profile", "", "write a CPU profile to `FILE`, and the NameNode's to FILE.server")
	if err := flags.Parse(args); err != nil {
		return err
	}
	stop, err := startCPUProfile(*profile)
	if err != nil {
		return err
	}
	defer stop()
	// Collect garbage often, so that the largest namespaces fit in memory. That is cheap, because
	// the namespace has almost no pointers to scan.
	debug.SetGCPercent(25)
	begun := time.Now().UTC().Format(time.RFC3339)
	for _, n := range *sizes {
		tmp, err := os.MkdirTemp(*dir, "speed")
		if err != nil {
			return err
		}
		var lines [][]string
		s := &scaleBenchmark{files: n, dir: tmp, nodes: cmp.Or(*nodes, max(3, n/5000)), profile: *profile, record: func(figure string, value float64) {
			fmt.Printf("%11d files: %-45s %14.6g\n", n, figure, value)
			lines = append(lines, []string{begun, *version, "Redoubt", strconv.Itoa(n), figure, strconv.FormatFloat(value, 'g', 4, 64)})
		}}
		err = s.run(ctx, *only)
		err = errors.Join(err, os.RemoveAll(tmp))
		if err == nil && *version != "" {
			err = appendCSVRows(scaleFile, lines)
		}
		if err != nil {
			return err
		}
	}
	return nil
}

func (s *scaleBenchmark) run(ctx context.Context, stepFilter string) error {
	for _, step := range []struct {
		name string
		run  func(context.Context) error
	}{{"tree", s.measureMemoryAndImageSave}, {"log", s.measureLoadAndReplay}, {"checkpoint", s.measureCheckpoint}, {"fleet", s.measureBlockReports}} {
		if stepFilter != "" && step.name != "tree" && !strings.Contains(stepFilter, step.name) {
			continue // the "tree" step always runs, as it builds the fsimage for the others
		}
		if err := step.run(ctx); err != nil {
			return fmt.Errorf("%s: %w", step.name, err)
		}
		debug.FreeOSMemory() // free memory for the NameNode process that a later step starts
	}
	return nil
}

// stopwatch measures elapsed time and CPU time.
type stopwatch struct {
	at  time.Time
	cpu time.Duration
}

func startStopwatch() stopwatch { return stopwatch{time.Now(), cputime.Self()} }

// recordRate records n divided by the seconds since w started, and prints the elapsed and CPU time.
func (s *scaleBenchmark) recordRate(metric string, n int, w stopwatch) {
	took, used := time.Since(w.at), cputime.Self()-w.cpu
	fmt.Printf("%12s %.2f s, of processors %.2f s\n", "", took.Seconds(), used.Seconds())
	s.record(metric, float64(n)/took.Seconds())
}

func heapInUse() uint64 {
	runtime.GC()
	var m runtime.MemStats
	runtime.ReadMemStats(&m)
	return m.HeapInuse
}

func (s *scaleBenchmark) nameDir() string { return filepath.Join(s.dir, "name") }

// measureMemoryAndImageSave builds the namespace in memory and saves its fsimage, recording the
// memory use and save rate.
func (s *scaleBenchmark) measureMemoryAndImageSave(context.Context) error {
	before := heapInUse()
	m := newStateMachine()
	var failed error
	tx := dfs.TxID(0)
	mk := newEditGenerator(func(record []byte) {
		tx++
		if _, err := m.Apply(tx, record); err != nil {
			failed = err
		}
	})
	mk.createFiles(s.files)
	if failed != nil {
		return failed
	}
	s.record(bytesPerFile, float64(heapInUse()-before)/float64(s.files))
	w := startStopwatch()
	if err := journal.FormatWithInitialState(vfs.OS(), []string{s.nameDir()}, namenode.NewClusterIdentity("", time.Now()), m.Snapshot(), false); err != nil {
		return err
	}
	s.recordRate(savedRate, mk.fileCount+len(mk.dirs), w)
	images, err := fsimage.ListImages(vfs.OS(), filepath.Join(s.nameDir(), "current"))
	if err != nil {
		return err
	}
	s.record(imageBytes, float64(images[0].Size)/float64(s.files))
	return nil
}

// selfExecCommand returns a command that runs this binary in a child process with args.
func selfExecCommand(args ...string) (*exec.Cmd, error) {
	self, err := os.Executable()
	cmd := exec.Command(self, args...)
	cmd.Stderr = os.Stderr
	return cmd, err
}

// startCPUProfile writes a CPU profile to file until stop is called. It does nothing if file is "".
func startCPUProfile(file string) (stop func(), err error) {
	if file == "" {
		return func() {}, nil
	}
	f, err := os.Create(file)
	if err != nil {
		return nil, err
	}
	return func() {
		pprof.StopCPUProfile()
		_ = f.Close()
	}, pprof.StartCPUProfile(f) // the profile is best effort
}
