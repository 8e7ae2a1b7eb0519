package crashpoints

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io/fs"
	"net/http"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
	"golang.org/x/sync/errgroup"

	"redoubt/client"
	"redoubt/dfs"
	"redoubt/internal/minicluster"
	"redoubt/internal/protocol"
	_ "redoubt/internal/test/hermetic"
)

func pass(context.Context, *minicluster.Cluster) error { return nil }
func fail(context.Context, *minicluster.Cluster) error { return errors.New("broken") }

func mkdirs(paths ...string) Step {
	return func(ctx context.Context, c *minicluster.Cluster) (err error) {
		for _, p := range paths {
			err = errors.Join(err, c.Client().Mkdirs(ctx, p, client.MkdirsOptions{}))
		}
		return err
	}
}

func remove(path string) Step {
	return func(ctx context.Context, c *minicluster.Cluster) error {
		_, err := c.Client().Delete(ctx, path, true)
		return err
	}
}

func enterSafeMode(ctx context.Context, c *minicluster.Cluster) error {
	_, err := c.NameNode().SetSafeMode(ctx, superuser(c), dfs.SafeModeEnter)
	return err
}

func exists(c *minicluster.Cluster, name string) bool {
	_, err := fs.Stat(c.FS(), name)
	return err == nil
}

func superuser(c *minicluster.Cluster) *protocol.Caller { return &protocol.Caller{User: c.User()} }

func requirePasses(t testing.TB, test Test) *Report {
	t.Helper()
	report, err := Run(t.Context(), test)
	require.NoError(t, err)
	require.Zero(t, report.Failed, report.Text(DefaultWidth))
	return report
}

func TestNoVerdict(t *testing.T) {
	allowSnapshots := func(ctx context.Context, c *minicluster.Cluster) error {
		return errors.Join(mkdirs("/s")(ctx, c), c.NameNode().AllowSnapshot(ctx, superuser(c), "/s"))
	}
	for want, test := range map[string]Test{
		"the setup failed: broken":    {Setup: fail, Job: pass, Check: pass},
		"the job failed":              {Job: fail, Check: pass},
		"the job changed nothing":     {Setup: mkdirs("/a"), Job: mkdirs("/a"), Check: pass},
		"the job's final state":       {Job: mkdirs("/a"), Check: fail},
		"the job changed snapshots":   {Job: allowSnapshots, Check: pass},
		"the check changed snapshots": {Job: mkdirs("/a"), Check: allowSnapshots},
		"a snapshottable directory":   {Setup: allowSnapshots, Job: remove("/s"), Check: pass},
		"the job entered safe mode":   {Job: enterSafeMode, Check: pass},
		"does not restore keys":       {Cluster: minicluster.Config{KMS: true}, Job: pass, Check: pass},
	} {
		_, err := Run(t.Context(), test)
		assert.ErrorContains(t, err, want)
	}
}

func TestEqualStatesAreCheckedOnce(t *testing.T) {
	checks := 0
	report := requirePasses(t, Test{
		Job: func(ctx context.Context, c *minicluster.Cluster) error {
			return errors.Join(mkdirs("/a/b")(ctx, c), remove("/a")(ctx, c), mkdirs("/a", "/a/b")(ctx, c),
				c.Client().SetPermission(ctx, "/a", 0o700), c.Client().SetPermission(ctx, "/a", 0o755),
				c.Client().SetTimes(ctx, "/a", 1000, -1), c.Client().SetXAttr(ctx, "/a", "user.x", nil, dfs.XAttrCreate))
		},
		Check: func(ctx context.Context, c *minicluster.Cluster) error {
			checks++
			return enterSafeMode(ctx, c) // which must not last
		},
	})

	var points []int
	for _, o := range report.Operations {
		points = append(points, o.Point)
	}
	assert.Equal(t, []int{0, 1, 0, 2, 1, 3, 1, 4, 5}, points)
	assert.Equal(t, 6, checks)
}

// Each of these sizes fills a packet of some client, so that the flush cannot be seen on the wire.
func TestConcurrentWritersKeepFlushesThatEndWithAFullPacket(t *testing.T) {
	sizes := []int{100, 126 * chunkSize, 127 * chunkSize, 128 * chunkSize}
	const records = 3
	requirePasses(t, Test{
		Job: func(ctx context.Context, c *minicluster.Cluster) error {
			var writers errgroup.Group
			for _, size := range sizes {
				w, err := c.Client().Create(ctx, fmt.Sprint("/", size), client.CreateOptions{})
				require.NoError(t, err)
				writers.Go(func() (err error) {
					for i := 1; i <= records && err == nil; i++ {
						_, err = w.Write(make([]byte, size))
						err = errors.Join(err, w.Flush(), mkdirs(fmt.Sprint("/", size, "-", i))(ctx, c))
					}
					return errors.Join(err, w.Close())
				})
			}
			return writers.Wait()
		},
		Check: func(_ context.Context, c *minicluster.Cluster) error {
			files, err := readFiles(c)
			for _, size := range sizes {
				markers, _ := fs.Glob(c.FS(), fmt.Sprint(size, "-*"))
				if n := len(files[fmt.Sprint("/", size)]); n < len(markers)*size || n > (len(markers)+1)*size {
					return fmt.Errorf("/%d has %d bytes and %d markers", size, n, len(markers))
				}
			}
			return err
		},
	})
}

func TestUploadsHaveNoPointForEachPacket(t *testing.T) {
	data := bytes.Repeat([]byte("0123456789"), 400_000)
	write := func(opt client.CreateOptions) Step {
		return func(ctx context.Context, c *minicluster.Cluster) error {
			return c.Client().WriteFile(ctx, "/f", data, opt)
		}
	}
	for name, job := range map[string]Step{
		"replicated": write(client.CreateOptions{}),
		"striped":    write(client.CreateOptions{ECPolicy: "XOR-2-1-1024k"}),
		"WebHDFS": func(ctx context.Context, c *minicluster.Cluster) error {
			url := c.WebURL() + "/webhdfs/v1/f?op=CREATE&user.name=" + c.User()
			req, err := http.NewRequestWithContext(ctx, http.MethodPut, url, bytes.NewReader(data))
			require.NoError(t, err)
			req.Header.Set("Expect", "100-continue")
			resp, err := http.DefaultClient.Do(req)
			require.NoError(t, err)
			return resp.Body.Close()
		},
	} {
		var states []string
		requirePasses(t, Test{
			Setup: func(ctx context.Context, c *minicluster.Cluster) error {
				return c.NameNode().SetECPolicyState(ctx, superuser(c), "XOR-2-1-1024k", dfs.ECEnabled)
			},
			Job: job,
			Check: func(_ context.Context, c *minicluster.Cluster) error {
				files, err := readFiles(c)
				states = append(states, formatState(files))
				return err
			},
		})
		assert.ElementsMatch(t, []string{formatState(map[string][]byte{"/f": data}), "", "/f:0:0 "}, states, name)
	}
}

func TestFileThatTheSetupLeavesOpenKeepsItsBytes(t *testing.T) {
	requirePasses(t, Test{
		PowerFailure: true,
		Setup:        writeLog(2, (*client.Writer).Abort),
		Job:          mkdirs("/a"),
		Check: func(_ context.Context, c *minicluster.Cluster) error {
			data, err := fs.ReadFile(c.FS(), "log")
			assert.Equal(t, "record\nrecord\n", string(data))
			return err
		},
	})
}

func writeLog(records int, end func(*client.Writer) error) Step {
	return func(ctx context.Context, c *minicluster.Cluster) error {
		w, err := c.Client().Create(ctx, "/log", client.CreateOptions{})
		if err != nil {
			return err
		}
		for i := 0; i < records && err == nil; i++ {
			_, err = w.Write([]byte("record\n"))
			err = errors.Join(err, w.Flush())
		}
		return errors.Join(err, end(w))
	}
}

func TestOpenFileDoesNotWaitForAHeartbeat(t *testing.T) {
	hourlyHeartbeats := minicluster.Config{DeadAfter: 20 * time.Hour}
	report := requirePasses(t, Test{Cluster: hourlyHeartbeats, Job: writeLog(5, (*client.Writer).Abort), Check: pass})
	assert.Equal(t, 7, report.Checked)
}

func TestOtherKindsOfCluster(t *testing.T) {
	for _, cfg := range []minicluster.Config{{Secure: true}, {Policy: "RAID5", Datanodes: 4}, {Datanodes: 1}} {
		var lengths []int
		requirePasses(t, Test{
			Cluster: cfg,
			Job:     writeLog(3, (*client.Writer).Close),
			Check: func(_ context.Context, c *minicluster.Cluster) error {
				files, err := readFiles(c)
				lengths = append(lengths, len(files["/log"]))
				return err
			},
		})
		assert.ElementsMatch(t, []int{0, 0, 7, 14, 21}, lengths)
	}
}

func TestCheckThatHangsOrPanicsFails(t *testing.T) {
	test := Test{Timeout: time.Millisecond, Check: func(ctx context.Context, _ *minicluster.Cluster) error {
		<-ctx.Done()
		return nil
	}}
	assert.EqualError(t, test.runCheck(t.Context(), nil), "timed out after 1ms")

	test.Check = func(context.Context, *minicluster.Cluster) error { panic("broken") }
	assert.ErrorContains(t, test.runCheck(t.Context(), nil), "panic: broken")
}

func TestInspectSeesTheStateBeforeTheCheck(t *testing.T) {
	isInspected := false
	report, err := Run(t.Context(), Test{
		Job: mkdirs("/a", "/b", "/c"),
		Check: func(ctx context.Context, c *minicluster.Cluster) error {
			if exists(c, "a") == exists(c, "c") {
				return nil
			}
			return errors.Join(remove("/a")(ctx, c), errors.New("broken"))
		},
		Inspect: func(c *minicluster.Cluster, _ *Report) error {
			isInspected = exists(c, "a") && !exists(c, "b")
			return nil
		},
	})
	require.NoError(t, err)
	assert.True(t, isInspected)
	assert.Equal(t, 1, report.Skipped)
}

func TestLongReportFitsATerminal(t *testing.T) {
	var history []Operation
	for i := range 1001 {
		path := fmt.Sprint(strings.Repeat("/directory", 20), "/file-", i)
		history = append(history, Operation{Name: "create", Paths: []string{path}, Point: i})
	}
	verdicts := map[int]error{}
	for _, o := range selectPoints(history, 11) {
		verdicts[o.Point] = nil
	}
	verdicts[300] = errors.New("the cause\n" + strings.Repeat("\tat a frame\n", 50) + strings.Repeat("noise\n", 50))
	verdicts[400] = verdicts[300]

	text := newReport(history, verdicts, false).Text(80)
	assert.NotRegexp(t, ".{81}", text)
	assert.Less(t, strings.Count(text, "\n"), 70)
	assert.Equal(t, 1, strings.Count(text, "the cause"))
	assert.Regexp(t, `300  FAIL  create /dir.*/file-300\n`, text)
	assert.Contains(t, text, "before  500")
	assert.Contains(t, text, "Left out: 990 of the job's 1001 crash points.")
}

// BenchmarkThousandPoints also reports how much longer the last 100 points take than the first.
func BenchmarkThousandPoints(b *testing.B) {
	for name, job := range map[string]Step{
		"flushes": writeLog(998, (*client.Writer).Close),
		"files": func(ctx context.Context, c *minicluster.Cluster) (err error) {
			for i := 0; i < 333 && err == nil; i++ {
				err = errors.Join(writeLog(1, (*client.Writer).Close)(ctx, c),
					c.Client().Rename(ctx, "/log", fmt.Sprint("/", i), client.RenameOptions{}))
			}
			return err
		},
	} {
		b.Run(name, func(b *testing.B) {
			var at [1000]time.Time
			for b.Loop() {
				report := requirePasses(b, Test{Job: job, Check: pass, Progress: func(i, _, _ int) { at[i] = time.Now() }})
				require.Equal(b, len(at), report.Checked)
			}
			b.ReportMetric(float64(at[999].Sub(at[899]))/float64(at[100].Sub(at[0])), "last/first")
		})
	}
}
