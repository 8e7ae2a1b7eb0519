//go:build linux

package main

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"strconv"
	"time"

	"github.com/prometheus/procfs"

	"redoubt/client"
	"redoubt/dfs"
	"redoubt/internal/commands/bench/cputime"
	"redoubt/internal/test/imagegen"
	"redoubt/vfs"
)

const (
	restartFiles = 1_000_000
	// restartEdits is half of the default dfs.namenode.checkpoint.txns, and thus what a crash of a
	// busy NameNode leaves to replay on average.
	restartEdits  = 500_000
	restartRounds = 3 // at most, because a round takes Hadoop most of a minute
	lastEditPath  = "/last-edit"
)

// restartFigures lists the keys of sample.Figures, with their titles.
var restartFigures = []struct{ key, title string }{
	{"resident", "Resident memory (MB)"},
	{"heap", "Live heap (MB)"},
	{"checkpoint", "Checkpoint (s)"},
	{"image", "Size of the fsimage (MB)"},
	{"load", "Restart from the fsimage (s)"},
	{"replay", "Restart with edit log replay (s)"},
	{"replay-cpu", "CPU time of that restart (s)"},
}

// loneNameNode is Redoubt's or Hadoop's NameNode without DataNodes, which is restarted many times.
type loneNameNode struct {
	*system
	runner *runner
	files  int
}

// restartNameNode is the workload that measures restartFigures. Both systems start from the same
// generated fsimage, log the same operations, and are killed. Each turn begins with a copy of that
// name directory.
func restartNameNode(ctx context.Context, j *job) error {
	n := &loneNameNode{system: j.system, runner: j.runner, files: restartFiles}
	edits := restartEdits
	if j.runner.smoke {
		n.files, edits = 1000, 500
	}
	port, err := findFreePorts(2)
	if err != nil {
		return err
	}
	n.addr, n.webAddr = loopback(port), loopback(port+1)
	if err := n.writeImage(ctx); err != nil {
		return err
	}
	err = n.run(ctx, "/", func(s hdfsStore, _ int, _ time.Duration) error {
		return logEdits(ctx, s, edits)
	})
	if err != nil {
		return err
	}
	crashed := filepath.Join(n.dir, "crashed")
	j.measure = func() (sample, error) {
		if err := os.CopyFS(n.nameDir(), os.DirFS(crashed)); err != nil {
			return sample{}, err
		}
		figures, err := n.measureRestarts(ctx)
		return sample{Figures: figures}, errors.Join(err, os.RemoveAll(n.nameDir()))
	}
	return os.Rename(n.nameDir(), crashed)
}

func (n *loneNameNode) nameDir() string { return filepath.Join(n.dir, "name") }

// writeImage creates the name directory. Redoubt imports Hadoop's.
func (n *loneNameNode) writeImage(ctx context.Context) error {
	if n.name == hadoop {
		return imagegen.WriteNameDir(vfs.OS(), n.nameDir(), n.files)
	}
	source := filepath.Join(n.dir, "source")
	if err := imagegen.WriteNameDir(vfs.OS(), source, n.files); err != nil {
		return err
	}
	_, err := runCommand(ctx, filepath.Join(n.runner.bin, "namenode"), "import",
		"--name-dir", n.nameDir(), source)
	return err
}

// logEdits logs about count edits that leave the number of files as it is, and then creates
// lastEditPath.
func logEdits(ctx context.Context, s hdfsStore, count int) error {
	if _, err := s.Admin().SetSafeMode(ctx, dfs.SafeModeLeave); err != nil {
		return err
	}
	// An import begins an upgrade, during which deletions cost more.
	if _, err := s.Admin().RollingUpgrade(ctx, client.RollingFinalize); err != nil {
		return err
	}
	const editsPerFile = 5
	err := runConcurrently(count/editsPerFile, func(i int) error {
		path := fmt.Sprintf("/jobs/%d/part-%d", i%100, i)
		w, err := s.Create(ctx, path+".tmp", client.CreateOptions{})
		if err != nil {
			return err
		}
		return errors.Join(w.Close(),
			s.Rename(ctx, path+".tmp", path, client.RenameOptions{}),
			s.SetPermission(ctx, path, 0o600),
			checkResult(s.Delete(ctx, path, false)))
	})
	if err != nil {
		return err
	}
	return s.Mkdirs(ctx, lastEditPath, client.MkdirsOptions{})
}

// run starts the NameNode, waits until it serves path, calls use, and kills the NameNode.
func (n *loneNameNode) run(ctx context.Context, path string, use func(s hdfsStore, pid int, startup time.Duration) error) error {
	args := []string{filepath.Join(n.runner.bin, "namenode"), "run", "--pprof"}
	if n.name == hadoop {
		args = []string{n.runner.hadoopScript, "java", "org.apache.hadoop.hdfs.server.namenode.NameNode"}
	}
	args = append(args, "-Dfs.defaultFS=hdfs://"+n.addr, "-Ddfs.namenode.http-address="+n.webAddr,
		"-Ddfs.namenode.name.dir="+n.nameDir())
	c, err := client.Open(client.Config{NameNodes: []string{n.addr}, RetryTimeout: -1})
	if err != nil {
		return err
	}
	defer c.Close()
	s := hdfsStore{c}

	start := time.Now()
	// A JVM fills a larger heap with garbage, so Hadoop gets the usual 1 GB per million files.
	if err := n.runner.startServer(n.system, []string{"JAVA_OPTS=-Xmx1g"}, args...); err != nil {
		return err
	}
	pid := n.pids[len(n.pids)-1]
	defer n.runner.processes.stop(pid)
	if err := n.waitUntilReady(ctx, func() error { return s.stat(ctx, path) }); err != nil {
		return err
	}
	startup := time.Since(start)
	reportProgress(n.name, "has started in", startup.Round(time.Millisecond))
	return use(s, pid, startup)
}

// measureRestarts replays the edit log, saves a checkpoint, and restarts from that.
func (n *loneNameNode) measureRestarts(ctx context.Context) (map[string]float32, error) {
	figures := map[string]float32{}
	err := n.run(ctx, lastEditPath, func(s hdfsStore, pid int, startup time.Duration) error {
		cpu, err := cputime.Process(pid)
		if err != nil {
			return err
		}
		figures["replay"] = float32(startup.Seconds())
		figures["replay-cpu"] = float32(cpu.Seconds())
		start := time.Now()
		err = checkResult(s.Admin().SaveNamespace(ctx, 0, 0))
		figures["checkpoint"] = float32(time.Since(start).Seconds())
		return err
	})
	if err != nil {
		return nil, err
	}
	return figures, n.run(ctx, lastEditPath, func(s hdfsStore, pid int, startup time.Duration) error {
		resident, residentErr := readResidentBytes(pid)
		heap, heapErr := n.readLiveHeap(ctx, pid)
		image, imageErr := n.readImageSize()
		figures["load"] = float32(startup.Seconds())
		figures["resident"] = float32(resident) / 1e6
		figures["heap"] = float32(heap) / 1e6
		figures["image"] = float32(image) / 1e6
		summary, err := s.ContentSummary(ctx, "/")
		if err == nil && summary.Files != int64(n.files) {
			err = fmt.Errorf("the NameNode has %d files instead of %d", summary.Files, n.files)
		}
		return errors.Join(residentErr, heapErr, imageErr, err)
	})
}

func readResidentBytes(pid int) (int, error) {
	process, err := procfs.NewProc(pid)
	if err != nil {
		return 0, err
	}
	stat, err := process.Stat()
	return stat.ResidentMemory(), err
}

// heapTotal matches the live bytes in a JVM's class histogram or in a Go heap profile.
var heapTotal = regexp.MustCompile(`(?m)^(?:Total +\d+ +|# HeapAlloc = )(\d+)$`)

// readLiveHeap returns the size of the heap in bytes after a full garbage collection.
func (n *loneNameNode) readLiveHeap(ctx context.Context, pid int) (int, error) {
	args := []string{"curl", "-fsS", "--noproxy", "*", n.webAddr + "/debug/pprof/heap?gc=1&debug=1"}
	if n.name == hadoop {
		args = []string{"jcmd", strconv.Itoa(pid), "GC.class_histogram"}
	}
	out, err := runCommand(ctx, args...)
	if err != nil {
		return 0, err
	}
	match := heapTotal.FindStringSubmatch(out)
	if match == nil {
		return 0, fmt.Errorf("the output of %s lacks the size of the heap", args[0])
	}
	return strconv.Atoi(match[1])
}

// readImageSize returns the size of the newest fsimage in bytes.
func (n *loneNameNode) readImageSize() (int64, error) {
	// Hadoop's names have a fixed width too. The pattern excludes its .md5 files.
	images, err := filepath.Glob(filepath.Join(n.nameDir(), "current", "fsimage_*[0-9][0-9]"))
	if err != nil || images == nil {
		return 0, errors.Join(fmt.Errorf("%s has no fsimage", n.nameDir()), err)
	}
	info, err := os.Stat(images[len(images)-1])
	if err != nil {
		return 0, err
	}
	return info.Size(), nil
}
