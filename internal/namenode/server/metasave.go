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
func (a *adminService) MetaSave(c *protocol.Caller, name string) error {
	report, err := a.MetaSaveReport(c, maxMetaSaveMissing)
	if err != nil {
		return err
	}
	if name == "" || name == "." || name == ".." || strings.ContainsAny(name, `/\`+"\x00") {
		return dfs.Errorf(dfs.IllegalArgument, "metaSave: %q is not a plain file name", name)
	}
	var b strings.Builder
	writeMetaSaveReport(&b, report)
	return a.writeMetaSaveFile(path.Join(a.dir, name), b.String())
}

func (a *adminService) writeMetaSaveFile(name, text string) error {
	if err := a.fs.MkdirAll(a.dir); err != nil {
		return fmt.Errorf("namenode: metaSave: %w", err)
	}
	old, err := a.fs.Open(name)
	switch {
	case err == nil:
		var head [128]byte
		k, rerr := old.ReadAt(head[:], 0)
		_ = old.Close() // the file was opened read-only, so Close loses nothing
		if rerr != nil && rerr != io.EOF {
			return fmt.Errorf("namenode: metaSave: %w", rerr)
		}
		// Overwrite the file only if its first line is that of a metaSave report.
		if !regexp.MustCompile(`^\d+ files and directories, \d+ blocks = \d+ total\n`).Match(head[:k]) {
			return dfs.Errorf(dfs.IllegalArgument, "metaSave: %s exists and is not a metaSave report: choose another name", name)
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
func writeMetaSaveReport(w io.Writer, r *namenode.MetaSaveReport) {
	p := func(format string, args ...any) { fmt.Fprintf(w, format+"\n", args...) }
	counts, s := &r.Counts, &r.Blocks
	p("%d files and directories, %d blocks = %d total", counts.Files+counts.Directories, counts.Blocks, counts.Files+counts.Directories+counts.Blocks)
	p("Live Datanodes: %d", r.Live)
	p("Dead Datanodes: %d", r.Dead)
	p("Metasave: Blocks waiting for reconstruction: %d", s.Blocks.LowRedundancy)
	for priority := range planner.NumPriorities {
		if k := s.Blocks.ByPriority[priority]; k > 0 {
			p("  in queue %d: %d", priority, k)
		}
	}
	p("Metasave: Blocks currently missing: %d", s.Blocks.Missing)
	for _, m := range r.Missing {
		p("%s: %s MISSING", m.Path, m.Block)
	}
	p("Metasave: Blocks being reconstructed: %d", s.Blocks.PendingRepair)
	p("Metasave: Blocks being recovered: %d", s.Blocks.PendingRecovery)
	p("Metasave: Blocks %d waiting deletion.", s.Blocks.PendingDeletion)
	p("Corrupt Blocks: %d", s.Blocks.Corrupt)
	g := &s.Parity
	p("Parity groups: %d of %d blocks, %d of them without a file", counts.Groups, counts.Members, counts.DeletedDataBlocks)
	p("  waiting for a group: %d, being encoded: %d, leaving: %d, degraded: %d, lost: %d", g.Candidates, g.Forming, g.Leaving, g.Degraded, g.Lost)
	if g.Waiting > 0 {
		p("  waiting for DataNodes: %d (%s)", g.Waiting, g.WaitReason)
	}
	p("Metasave: Number of datanodes: %d", len(r.Nodes))
	for _, d := range r.Nodes {
		state := [...]string{"IN", "DP", "D", "EM", "IM"}[min(int(d.Admin), 4)]
		percent := 0.0
		if d.Capacity > 0 {
			percent = 100 * float64(d.Used) / float64(d.Capacity)
		}
		p("%s:%d %s %d %d %.2f%% %d %s", d.IP, d.XferPort, state, d.Capacity, d.Used, percent, d.Remaining,
			time.UnixMilli(d.LastUpdate).UTC().Format(time.ANSIC))
	}
}
