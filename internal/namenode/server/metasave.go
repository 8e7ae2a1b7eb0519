package server

import (
	"errors"
	"fmt"
	"io"
	"io/fs"
	"path"
	"regexp"
	"strings"
	"time"

	"redoubt/dfs"
	"redoubt/internal/namenode"
	"redoubt/internal/namenode/planner"
	"redoubt/internal/protocol"
	"redoubt/vfs"
)

// adminService is the service behind the ClientProtocol handlers. It adds the MetaSave method to
// the NameNode.
type adminService struct {
	*namenode.NameNode
	fs  vfs.FS
	dir string // directory for metaSave reports
}

func newAdminService(nn *namenode.NameNode, cfg *namenode.Config) *adminService {
	a := &adminService{NameNode: nn, fs: cfg.FS, dir: cfg.LogDir}
	if a.fs == nil {
		a.fs = vfs.OS()
	}
	if a.dir == "" {
		a.dir = path.Join(cfg.NameDirs[0], "metasave")
	}
	return a
}

// maxMetaSaveMissing limits how many missing blocks a dfsadmin -metasave report lists.
const maxMetaSaveMissing = 10_000

// MetaSave writes a report on pending block work and on the DataNodes to the named file in the log
// directory. Unlike HDFS, it rejects a name that contains a directory, and it overwrites an
// existing file only if that file is an earlier report.
func (a *adminService) MetaSave(caller *protocol.Caller, name string) error {
	report, err := a.MetaSaveReport(caller, maxMetaSaveMissing)
	if err != nil {
		return err
	}
	if name == "" || name == "." || name == ".." || strings.ContainsAny(name, `/\`+"\x00") {
		return dfs.Errorf(dfs.IllegalArgument, "metaSave: %q is not a plain file name", name)
	}

	var text strings.Builder
	writeMetaSaveReport(&text, report)
	return a.writeMetaSaveFile(path.Join(a.dir, name), text.String())
}

func (a *adminService) writeMetaSaveFile(name, text string) error {
	if err := a.fs.MkdirAll(a.dir); err != nil {
		return fmt.Errorf("namenode: metaSave: %w", err)
	}

	old, err := a.fs.Open(name)
	switch {
	case err == nil:
		var head [128]byte
		n, readErr := old.ReadAt(head[:], 0)
		_ = old.Close() // the file was opened read-only, so Close loses nothing
		if readErr != nil && readErr != io.EOF {
			return fmt.Errorf("namenode: metaSave: %w", readErr)
		}
		// Overwrite the file only if its first line is that of a metaSave report.
		if !regexp.MustCompile(`^\d+ files and directories, \d+ blocks = \d+ total\n`).Match(head[:n]) {
			return dfs.Errorf(dfs.IllegalArgument,
				"metaSave: %s exists and is not a metaSave report: choose another name", name)
		}
	case !errors.Is(err, fs.ErrNotExist):
		return fmt.Errorf("namenode: metaSave: %w", err)
	}

	err = a.fs.Publish(name, func(w io.Writer) error {
		_, err := io.WriteString(w, text)
		return err
	})
	if err != nil {
		return fmt.Errorf("namenode: metaSave: %w", err)
	}
	return nil
}

// writeMetaSaveReport writes the report of dfsadmin -metasave to w, in HDFS's format.
func writeMetaSaveReport(w io.Writer, report *namenode.MetaSaveReport) {
	printLine := func(format string, args ...any) { fmt.Fprintf(w, format+"\n", args...) }
	counts, stats := &report.Counts, &report.Blocks
	inodes := counts.Files + counts.Directories

	printLine("%d files and directories, %d blocks = %d total", inodes, counts.Blocks, inodes+counts.Blocks)
	printLine("Live Datanodes: %d", report.Live)
	printLine("Dead Datanodes: %d", report.Dead)

	printLine("Metasave: Blocks waiting for reconstruction: %d", stats.Blocks.LowRedundancy)
	for priority := range planner.NumPriorities {
		if count := stats.Blocks.ByPriority[priority]; count > 0 {
			printLine("  in queue %d: %d", priority, count)
		}
	}
	printLine("Metasave: Blocks currently missing: %d", stats.Blocks.Missing)
	for _, m := range report.Missing {
		printLine("%s: %s MISSING", m.Path, m.Block)
	}

	printLine("Metasave: Blocks being reconstructed: %d", stats.Blocks.PendingRepair)
	printLine("Metasave: Blocks being recovered: %d", stats.Blocks.PendingRecovery)
	printLine("Metasave: Blocks %d waiting deletion.", stats.Blocks.PendingDeletion)
	printLine("Corrupt Blocks: %d", stats.Blocks.Corrupt)

	parity := &stats.Parity
	printLine("Parity groups: %d of %d blocks, %d of them without a file",
		counts.Groups, counts.Members, counts.DeletedDataBlocks)
	printLine("  waiting for a group: %d, being encoded: %d, leaving: %d, degraded: %d, lost: %d",
		parity.Candidates, parity.Forming, parity.Leaving, parity.Degraded, parity.Lost)
	if parity.Waiting > 0 {
		printLine("  waiting for DataNodes: %d (%s)", parity.Waiting, parity.WaitReason)
	}

	printLine("Metasave: Number of datanodes: %d", len(report.Nodes))
	for _, node := range report.Nodes {
		state := [...]string{"IN", "DP", "D", "EM", "IM"}[min(int(node.Admin), 4)]
		percent := 0.0
		if node.Capacity > 0 {
			percent = 100 * float64(node.Used) / float64(node.Capacity)
		}
		printLine("%s:%d %s %d %d %.2f%% %d %s",
			node.IP, node.XferPort, state, node.Capacity, node.Used, percent, node.Remaining,
			time.UnixMilli(node.LastUpdate).UTC().Format(time.ANSIC))
	}
}
