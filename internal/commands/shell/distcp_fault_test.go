package shell

import (
	"bytes"
	"context"
	"fmt"
	"io"
	"strings"
	"sync/atomic"
	"testing"

	"github.com/stretchr/testify/require"

	"redoubt/client"
	"redoubt/dfs"
	"redoubt/internal/commands/cli"
	"redoubt/internal/minicluster"
	"redoubt/internal/test/long"
)

// faultPlan makes one file system operation fail. If permanent is set, all later operations fail
// too, as if the command had been killed.
type faultPlan struct {
	at        int64 // 1-based number of the failing operation; 0 means none
	permanent bool
	n         atomic.Int64
}

func (f *faultPlan) injectFaultIfDue() error {
	n := f.n.Add(1)
	if f.at > 0 && (n == f.at || f.permanent && n > f.at) {
		return dfs.Errorf(dfs.Permission, "planned failure") // use a permission error, because distcp does not retry those
	}
	return nil
}

// faultyFS is an HDFS file system whose operations fail according to a faultPlan.
type faultyFS struct {
	*hdfsFS
	f *faultPlan
}

func (f faultyFS) stat(ctx context.Context, path string) (*dfs.FileStatus, error) {
	if err := f.f.injectFaultIfDue(); err != nil {
		return nil, err
	}
	return f.hdfsFS.stat(ctx, path)
}

func (f faultyFS) list(ctx context.Context, path string) ([]dfs.FileStatus, error) {
	if err := f.f.injectFaultIfDue(); err != nil {
		return nil, err
	}
	return f.hdfsFS.list(ctx, path)
}

func (f faultyFS) open(ctx context.Context, path string, verify bool) (fileReader, error) {
	if err := f.f.injectFaultIfDue(); err != nil {
		return nil, err
	}
	return f.hdfsFS.open(ctx, path, verify)
}

func (f faultyFS) create(ctx context.Context, path string, opt createOptions) (io.WriteCloser, error) {
	if err := f.f.injectFaultIfDue(); err != nil {
		return nil, err
	}
	return f.hdfsFS.create(ctx, path, opt)
}

func (f faultyFS) mkdirs(ctx context.Context, path string) (bool, error) {
	if err := f.f.injectFaultIfDue(); err != nil {
		return false, err
	}
	return f.hdfsFS.mkdirs(ctx, path)
}

func (f faultyFS) rename(ctx context.Context, src, dst string) (bool, error) {
	if err := f.f.injectFaultIfDue(); err != nil {
		return false, err
	}
	return f.hdfsFS.rename(ctx, src, dst)
}

func (f faultyFS) renameOverwriting(ctx context.Context, src, dst string) error {
	if err := f.f.injectFaultIfDue(); err != nil {
		return err
	}
	return f.hdfsFS.renameOverwriting(ctx, src, dst)
}

func (f faultyFS) remove(ctx context.Context, path string, recursive bool) (bool, error) {
	if err := f.f.injectFaultIfDue(); err != nil {
		return false, err
	}
	return f.hdfsFS.remove(ctx, path, recursive)
}

func (f faultyFS) snapshotDiff(ctx context.Context, dir, from, to string) ([]dfs.SnapshotChange, error) {
	if err := f.f.injectFaultIfDue(); err != nil {
		return nil, err
	}
	return f.hdfsFS.snapshotDiff(ctx, dir, from, to)
}

// The test fails each file system operation of distcp -diff and -rdiff in turn. Rerunning the
// command must still make the target match the snapshot.
func TestDistCpDiffResumesAfterFailure(t *testing.T) {
	ctx := t.Context()
	cluster := minicluster.Start(t, minicluster.Config{Datanodes: 1, HTTPPort: -1})
	c, f := cluster.Client(), &faultPlan{}
	open := schemes["hdfs"]
	defer func() { schemes["hdfs"] = open }()
	schemes["hdfs"] = func(e *cli.Env, authority string) (fileSystem, error) {
		r, err := open(e, authority)
		if err != nil {
			return nil, err
		}
		return faultyFS{r.(*hdfsFS), f}, nil
	}
	distcp := func(args ...string) (int, string) {
		var out, errOut bytes.Buffer
		e := &cli.Env{Stdout: &out, Stderr: &errOut, User: cluster.User(), Dir: "/"}
		code := DistCp(ctx, e, append([]string{"-fs", cluster.URI(), "-m", "1", "-pugpt", "-update"}, args...))
		return code, errOut.String()
	}
	do := func(lines string) {
		for line := range strings.Lines(lines) {
			a := append(strings.Fields(line), "", "")
			var err error
			switch a[0] {
			case "mkdir":
				err = c.Mkdirs(ctx, a[1], client.MkdirsOptions{})
			case "put":
				var w *client.Writer
				w, err = c.Create(ctx, a[1], client.CreateOptions{Overwrite: true})
				require.NoError(t, err, line)
				fmt.Fprint(w, a[2])
				err = w.Close()
			case "rm":
				_, err = c.Delete(ctx, a[1], true)
			case "mv":
				err = c.Rename(ctx, a[1], a[2], client.RenameOptions{})
			case "allow":
				err = c.Admin().AllowSnapshot(ctx, a[1])
			case "snap":
				_, err = c.CreateSnapshot(ctx, a[1], a[2])
			case "unsnap":
				err = c.DeleteSnapshot(ctx, a[1], a[2])
			}
			require.NoError(t, err, line)
		}
	}
	do(`mkdir /s/gone/in
		put /s/gone/in/saved saved
		put /s/gone/lost lost
		put /s/a/x 1
		put /s/b/x 2
		put /s/same same
		put /s/new old
		put /s/long short
		allow /s
		snap /s s1
		mkdir /t
		allow /t`)
	code, errOut := distcp("/s/.snapshot/s1", "/t")
	require.Zero(t, code, errOut)
	do(`snap /t s1
		mv /s/gone/in/saved /s/b/saved
		rm /s/gone
		mv /s/a /s/c
		mv /s/b /s/a
		mv /s/c /s/b
		mkdir /s/d/e
		mv /s/new /s/d/e/old
		put /s/new new
		put /s/long longer
		put /s/d/f f
		snap /s s2`)
	// step runs distcp with an injected fault. If distcp fails, it reruns it without the fault.
	step := func(at int64, dead bool, want, way, from, to string) (hit bool) {
		args := []string{way, from, to, "/s", "/t"}
		if at%2 == 0 {
			args[3], args[4] = cluster.URI()+"/s", cluster.URI()+"/t"
		}
		f.at, f.permanent = at, dead
		f.n.Store(0)
		code, errOut := distcp(args...)
		hit = f.n.Load() >= at
		f.at = 0
		if code != 0 {
			require.True(t, hit, "%s: %s", args, errOut)
			if _, err := c.Stat(ctx, "/t/"+diffTempDir); err == nil {
				// Modify the target before the rerun; the resumed distcp must notice the change.
				do("put /t/same meanwhile\nput /t/other meanwhile")
			}
			code, second := distcp(args...)
			require.Zero(t, code, "%s, failed at operation %d: %s\nthen: %s", args, at, errOut, second)
		}
		require.Equal(t, dumpHDFSTree(t, c, "/s/.snapshot/"+want), dumpHDFSTree(t, c, "/t"), "%s, failed at operation %d, dead %v: %s", args, at, dead, errOut)
		return hit
	}
	// Inject a fault at every nth operation. n must be odd, because the test passes full URIs for
	// even operation numbers and bare paths for odd ones.
	stride := int64(long.CaseCount(5, 1))
	for _, dead := range []bool{false, true} {
		for at, hit := int64(1), true; hit; at += stride {
			hit = step(at, dead, "s2", "-diff", "s1", "s2")
			do("snap /t s2")
			hit = step(at, dead, "s1", "-rdiff", "s2", "s1") || hit
			do("unsnap /t s1\nunsnap /t s2\nsnap /t s1")
		}
	}
}
