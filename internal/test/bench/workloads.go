//go:build linux

package main

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"math/rand/v2"
	"os"
	"path/filepath"
	"sync"

	"golang.org/x/sync/errgroup"

	"redoubt/client"
	"redoubt/dfs"
	"redoubt/internal/commands/bench"
	"redoubt/internal/wire/hadooprpc"
	"redoubt/internal/wire/hdfspb"
)

const (
	smallSize = 4 << 10
	largeSize = 128 << 20
	// smokeDivisor scales down the data of a smoke test.
	smokeDivisor = 16
)

// testData returns incompressible bytes. Every file holds a prefix of them.
var testData = sync.OnceValue(func() []byte {
	data := make([]byte, largeSize)
	_, _ = rand.NewChaCha8([32]byte{}).Read(data) // never fails
	return data
})

func (j *job) largeSize() int {
	if j.runner.smoke {
		return largeSize / smokeDivisor
	}
	return largeSize
}

// dataset is a set of files that the jobs of a system share.
type dataset struct {
	name                    string
	dirs, filesPerDir, size int
}

// Each directory fits in one page of a listing, which ends after 1,000 files or replicas.
var (
	emptyFiles = dataset{"empty", 64, 625, 0}
	smallFiles = dataset{"small", 3, 320, smallSize}
)

func (d dataset) dirPath(n int) string { return fmt.Sprintf("/%s/%d", d.name, n%d.dirs) }

func (d dataset) filePath(n int) string {
	return fmt.Sprintf("%s/part-%05d", d.dirPath(n), n/d.dirs%d.filesPerDir)
}

// input returns the dataset that the job reads.
func (j *job) input() dataset {
	if j.degraded { // the files lose different numbers of data units
		return dataset{"degraded", 1, 8, j.largeSize()}
	}
	if j.large {
		return dataset{"large", 1, 1, j.largeSize()}
	}
	return smallFiles
}

// runConcurrently runs the operations 0 to count-1.
func runConcurrently(count int, op operation) error {
	var g errgroup.Group
	g.SetLimit(32)
	for n := range count {
		g.Go(func() error { return op(n) })
	}
	return g.Wait()
}

// writeDataset writes d unless the system has it. It returns d as it was written.
func (j *job) writeDataset(ctx context.Context, d dataset) (dataset, error) {
	if j.runner.smoke {
		d.filesPerDir = max(1, d.filesPerDir/smokeDivisor)
	}
	if j.system.datasets[d.name] {
		return d, nil
	}
	s, err := j.connect()
	if err != nil {
		return d, err
	}
	err = runConcurrently(d.dirs*d.filesPerDir, func(n int) error {
		return s.put(ctx, d.filePath(n), testData()[:d.size])
	})
	j.system.datasets[d.name] = err == nil
	return d, err
}

// connect returns a client that is closed with the job.
func (j *job) connect() (store, error) {
	s, err := j.newStore()
	if err == nil {
		j.closers = append(j.closers, s.Close)
	}
	return s, err
}

// addStoreClients is addClients for clients whose only state is their store.
func (j *job) addStoreClients(op func(s store, n int) error) error {
	return j.addClients(func(int) (operation, error) {
		s, err := j.connect()
		return func(n int) error { return op(s, n) }, err
	})
}

// outputPath returns the path of the job's nth file.
func (j *job) outputPath(n int) string { return fmt.Sprintf("%s/%d/%d", j.dir, n/1000, n) }

func writeSmallFiles(ctx context.Context, j *job) error {
	return j.addStoreClients(func(s store, n int) error {
		return s.put(ctx, j.outputPath(n), testData()[:smallSize])
	})
}

// createEmptyFiles uses the same two RPCs on Redoubt and Hadoop.
func createEmptyFiles(ctx context.Context, j *job) error {
	return j.addStoreClients(func(s store, n int) error {
		w, err := s.(hdfsStore).Create(ctx, j.outputPath(n), client.CreateOptions{})
		if err != nil {
			return err
		}
		return w.Close()
	})
}

// writeLargeFile keeps replacing one file, to limit the disk space.
func writeLargeFile(ctx context.Context, j *job) error {
	return j.addStoreClients(func(s store, _ int) error {
		return s.put(ctx, j.outputPath(0), testData()[:j.largeSize()])
	})
}

func writeWithShell(_ context.Context, j *job) error {
	r := j.runner
	local := filepath.Join(r.workDir, "upload")
	if err := os.WriteFile(local, testData()[:smallSize], 0o600); err != nil {
		return err
	}
	return j.addStoreClients(func(_ store, n int) error {
		out, err := r.newCommand(nil, filepath.Join(r.bin, "fs"), "-fs", "hdfs://"+j.system.addr,
			"-D", fmt.Sprint("dfs.replication=", r.replicas),
			"-put", "upload", fmt.Sprint(j.dir, "-", n)).CombinedOutput()
		if err != nil {
			return fmt.Errorf("fs -put: %w: %s", err, out)
		}
		return nil
	})
}

// overWebHDFS returns w with clients that use WebHDFS, as the superuser.
func overWebHDFS(w workload) workload {
	return func(ctx context.Context, j *job) error {
		s, err := j.connect()
		if err != nil {
			return err
		}
		root, err := s.(hdfsStore).Stat(ctx, "/")
		if err != nil {
			return err
		}
		j.newStore = func() (store, error) {
			query := "?user.name=" + root.Owner + "&op="
			web := newHTTPStore("http://"+j.system.webAddr+"/webhdfs/v1", query+"CREATE&overwrite=true")
			web.getQuery = query + "OPEN"
			return web, nil
		}
		return w(ctx, j)
	}
}

// sendBatches returns a workload that runs one operation of "fs bench namenode". Its client sends
// many calls per system call, so that the NameNode's own code dominates the CPU time.
func sendBatches(op string) workload {
	return func(_ context.Context, j *job) error {
		count := 10_000
		if op == "list" || j.runner.smoke {
			count = 1000
		}
		j.measure = func() (sample, error) {
			cmd := j.runner.newCommand(nil, filepath.Join(j.runner.bin, "fs"), "bench", "namenode", "--json",
				"--fs", "hdfs://"+j.system.addr, "--client", "batch", "--ops", op,
				"--n", fmt.Sprint(count), "--server-pid", fmt.Sprint(j.system.pids[0]))
			cmd.Stderr = os.Stderr
			out, err := cmd.Output()
			var result bench.Result
			if err == nil {
				err = json.Unmarshal(out, &result)
			}
			if err != nil || result.CPU <= 0 {
				return sample{}, errors.Join(fmt.Errorf("fs bench did not report the cost of %s", op), err)
			}
			return sample{Rate: float32(result.PerSecond), Cost: float32(result.CPU) / 1e3}, nil
		}
		return nil
	}
}

func readFiles(ctx context.Context, j *job) error {
	d, err := j.writeDataset(ctx, j.input())
	if err != nil {
		return err
	}
	return j.addClients(func(int) (operation, error) {
		s, err := j.connect()
		buf := make([]byte, min(2*d.size, 1<<20))
		return func(n int) error {
			f, err := s.get(ctx, d.filePath(n))
			if err != nil {
				return err
			}
			defer f.Close()
			return verifyContents(f, testData()[:d.size], buf)
		}, err
	})
}

// verifyContents reads r to its end. It checks the length, and the first 4 KiB of each read.
func verifyContents(r io.Reader, want, buf []byte) error {
	for {
		n, err := r.Read(buf)
		if n > len(want) || !bytes.HasPrefix(want, buf[:min(n, smallSize)]) {
			return errors.New("a file differs from what was written")
		}
		want = want[n:]
		if errors.Is(err, io.EOF) && len(want) == 0 {
			return nil
		}
		if err != nil {
			return fmt.Errorf("%d bytes before the end of a file: %w", len(want), err)
		}
	}
}

func statFiles(ctx context.Context, j *job) error {
	d, err := j.writeDataset(ctx, smallFiles)
	if err != nil {
		return err
	}
	return j.addStoreClients(func(s store, n int) error { return s.stat(ctx, d.filePath(n)) })
}

// checkResult converts the false result of a namespace operation to an error.
func checkResult(ok bool, err error) error {
	if err == nil && !ok {
		return errors.New("the NameNode returned false")
	}
	return err
}

func makeDirs(ctx context.Context, j *job) error {
	return j.addStoreClients(func(s store, n int) error {
		return s.(hdfsStore).Mkdirs(ctx, j.outputPath(n), client.MkdirsOptions{})
	})
}

// changeOwnFile returns a workload in which each client keeps changing the file in its directory.
// The last argument of change alternates between 0 and 1, so that no change is redundant.
func changeOwnFile(change func(context.Context, hdfsStore, string, int) error) workload {
	return func(ctx context.Context, j *job) error {
		return j.addClients(func(id int) (operation, error) {
			s, err := j.connect()
			if err != nil {
				return nil, err
			}
			dir, state := j.outputPath(id), 1
			return func(int) error {
				state = 1 - state
				return change(ctx, s.(hdfsStore), dir, state)
			}, s.put(ctx, dir+"/0", nil)
		})
	}
}

func toggleMode(ctx context.Context, s hdfsStore, dir string, state int) error {
	return s.SetPermission(ctx, dir+"/0", dfs.Mode(0o600+state))
}

func toggleName(ctx context.Context, s hdfsStore, dir string, state int) error {
	return s.Rename(ctx, fmt.Sprint(dir, "/", state), fmt.Sprint(dir, "/", 1-state), client.RenameOptions{IntoDirectory: true})
}

func deleteFiles(ctx context.Context, j *job) error {
	s, err := j.connect()
	if err != nil {
		return err
	}
	j.batch = 200 + 8*j.clients
	j.prepare = func() error {
		return runConcurrently(j.batch, func(n int) error {
			return s.put(ctx, j.outputPath(n), nil)
		})
	}
	return j.addStoreClients(func(s store, n int) error {
		return checkResult(s.(hdfsStore).Delete(ctx, j.outputPath(n%j.batch), false))
	})
}

// listing is a workload that lists the directories of a dataset in turn. Results are per file.
type listing struct {
	files     dataset
	locations bool
	cached    bool // otherwise, each directory changes between two of its listings
	decode    bool // use Redoubt's client, instead of discarding the encoded response
}

func (l listing) setUp(ctx context.Context, j *job) error {
	d, err := j.writeDataset(ctx, l.files)
	if err != nil {
		return err
	}
	j.units = float64(d.filesPerDir)
	if !l.cached {
		s, err := j.connect()
		if err != nil {
			return err
		}
		j.batch = d.dirs
		j.prepare = func() error {
			return runConcurrently(d.dirs, func(n int) error {
				c, name, other := s.(hdfsStore), d.filePath(n), d.dirPath(n)+"/renamed"
				return errors.Join(c.Rename(ctx, name, other, client.RenameOptions{IntoDirectory: true}),
					c.Rename(ctx, other, name, client.RenameOptions{IntoDirectory: true}))
			})
		}
	}
	if l.decode {
		return j.addStoreClients(func(s store, n int) error {
			_, err := s.(hdfsStore).List(ctx, d.dirPath(n))
			return err
		})
	}
	target := hadooprpc.Target{Protocol: hdfspb.ClientProtocol, Version: 1, Method: "getListing"}
	s, err := j.connect()
	if err != nil {
		return err
	}
	page, err := s.(hdfsStore).ListPage(ctx, d.dirPath(0), "", l.locations)
	if err != nil {
		return err
	}
	if len(page.Entries) != d.filesPerDir {
		return fmt.Errorf("a page has %d entries instead of %d", len(page.Entries), d.filesPerDir)
	}
	return j.addClients(func(int) (operation, error) {
		conn, err := hadooprpc.Dial(ctx, j.system.addr,
			hadooprpc.Options{User: page.Entries[0].Owner, Protocol: target.Protocol})
		if err != nil {
			return nil, err
		}
		j.closers = append(j.closers, conn.Close)
		list := func(n int, response hadooprpc.Unmarshaler) error {
			return conn.Call(ctx, target, &hdfspb.GetListingRequest{
				Src: new(d.dirPath(n)), StartAfter: []byte{}, NeedLocation: &l.locations,
			}, response)
		}
		if j.system.name == redoubt {
			j.runner.listingPage.files = d.filesPerDir
			err = list(0, &j.runner.listingPage)
		}
		return func(n int) error { return list(n, nil) }, err
	})
}

// pageSize is the size of a listing's response.
type pageSize struct{ files, bytes int }

// UnmarshalVT records only the length of b.
func (p *pageSize) UnmarshalVT(b []byte) error {
	p.bytes = len(b)
	return nil
}
