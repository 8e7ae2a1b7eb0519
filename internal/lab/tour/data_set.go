package tour

import (
	"bytes"
	"context"
	"crypto/sha256"
	"errors"
	"fmt"
	"hash"
	"io"
	"math/rand/v2"
	"os"
	"path/filepath"
	"strings"
	"sync"

	"redoubt/client"
)

// redundancyDirs lists the tour's directories, one per redundancy scheme.
var redundancyDirs = []struct {
	dir, policy string
	replication uint16
	text        string
}{
	{"/tour/replicas", "", 3, "three replicas"},
	{"/tour/raid5", "RAID5", 3, "RAID-5 across nodes: policy RAID5, four blocks and a parity on five nodes"},
	{"/tour/array", "ALL_SSD", 1, "one replica on the RAID-5 volume in one node"},
}

// localFile is a file that the tour uploads.
type localFile struct {
	name string
	data []byte
	sum  []byte // SHA-256 of the file's content
}

// dataSet holds the files to upload and the expected contents of each acknowledged write.
type dataSet struct {
	local []*localFile
	bytes int64

	mu    sync.Mutex
	acked map[string]*localFile // acknowledged files, keyed by their path in the cluster
}

// Limits on the files taken from the working directory, and the block size for uploads.
const (
	maxFiles  = 150
	maxSize   = 256 << 10
	blockSize = 1 << 20
)

func newSHA256Hash() hash.Hash { return sha256.New() }

// loadDataSet reads small files from dir, and adds the running executable as a large file.
func loadDataSet(dir string) (*dataSet, error) {
	t := &dataSet{acked: map[string]*localFile{}}
	err := filepath.WalkDir(dir, func(path string, d os.DirEntry, err error) error {
		switch {
		case err != nil:
			return nil // skip unreadable entries
		case d.IsDir() && path != dir && (strings.HasPrefix(d.Name(), ".") || strings.HasPrefix(d.Name(), "redoubt-")):
			return filepath.SkipDir
		case len(t.local) >= maxFiles:
			return filepath.SkipAll
		case !d.Type().IsRegular():
			return nil
		}
		if info, err := d.Info(); err != nil || info.Size() == 0 || info.Size() > maxSize { // skipping empty files also skips the pseudo-files in /proc
			return nil
		}
		data, err := os.ReadFile(path)
		if err != nil {
			return nil
		}
		t.addLocalFile(fmt.Sprintf("%03d-%s", len(t.local), d.Name()), data)
		return nil
	})
	if err != nil {
		return nil, err
	}
	rng := rand.New(rand.NewPCG(1, 2))
	for len(t.local) < 20 { // add random files if the directory has too few
		t.addLocalFile(fmt.Sprintf("%03d-random", len(t.local)), randomBytes(rng, 10_000+rng.IntN(100_000)))
	}
	self, err := os.Executable()
	if err != nil {
		return nil, err
	}
	data, err := os.ReadFile(self)
	if err != nil {
		return nil, err
	}
	t.addLocalFile("program-"+filepath.Base(self), data[:min(len(data), 24<<20)])
	return t, nil
}

func randomBytes(rng *rand.Rand, n int) []byte {
	b := make([]byte, n)
	for i := range b {
		b[i] = byte(rng.Uint32())
	}
	return b
}

func (s *dataSet) addLocalFile(name string, data []byte) {
	sum := sha256.Sum256(data)
	s.local = append(s.local, &localFile{name, data, sum[:]})
	s.bytes += int64(len(data))
}

// largestFile returns the data set's large file, the only one that spans several blocks.
func (s *dataSet) largestFile() *localFile { return s.local[len(s.local)-1] }

// uploadAll writes every file into each of redundancyDirs, eight at a time.
func (s *dataSet) uploadAll(ctx context.Context, c *client.Client) error {
	type job struct {
		kind int
		file *localFile
	}
	var jobs []job
	for k := range redundancyDirs {
		for _, f := range s.local {
			jobs = append(jobs, job{k, f})
		}
	}
	return runParallel(len(jobs), func(i int) error {
		j := jobs[i]
		k := redundancyDirs[j.kind]
		return s.writeAndRecordForVerification(ctx, c, k.dir+"/"+j.file.name, k.replication, j.file)
	})
}

// uploadFile writes f to name, with the replication of name's directory.
func (s *dataSet) uploadFile(ctx context.Context, c *client.Client, name string, f *localFile) error {
	for _, k := range redundancyDirs {
		if strings.HasPrefix(name, k.dir+"/") {
			return s.writeAndRecordForVerification(ctx, c, name, k.replication, f)
		}
	}
	return fmt.Errorf("%s is in no directory of the tour", name)
}

// writeAndRecordForVerification writes a file and records it for verification once the write is
// acknowledged.
func (s *dataSet) writeAndRecordForVerification(ctx context.Context, c *client.Client, name string, replication uint16, f *localFile) error {
	w, err := c.Create(ctx, name, client.CreateOptions{Overwrite: true, Replication: replication, BlockSize: blockSize})
	if err != nil {
		return err
	}
	if _, err := w.Write(f.data); err != nil {
		return errors.Join(err, w.Abort())
	}
	if err := w.Close(); err != nil {
		return err
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	s.acked[name] = f
	return nil
}

// verifyAll reads back every acknowledged file, and returns their number and total size.
func (s *dataSet) verifyAll(ctx context.Context, c *client.Client) (files int, size int64, err error) {
	s.mu.Lock()
	var names []string
	for name, f := range s.acked {
		names = append(names, name)
		size += int64(len(f.data))
	}
	s.mu.Unlock()
	err = runParallel(len(names), func(i int) error {
		s.mu.Lock()
		want := s.acked[names[i]]
		s.mu.Unlock()
		return s.verifyFile(ctx, c, names[i], want)
	})
	return len(names), size, err
}

// verifyFile reads the named file from the cluster and compares it with the uploaded original.
func (s *dataSet) verifyFile(ctx context.Context, c *client.Client, name string, want *localFile) error {
	f, err := c.Open(ctx, name)
	if err != nil {
		return err
	}
	got, err := io.ReadAll(f)
	if err = errors.Join(err, f.Close()); err != nil {
		return err
	}
	if !bytes.Equal(got, want.data) {
		return fmt.Errorf("%s: the %d bytes read differ from the %d that were acknowledged", name, len(got), len(want.data))
	}
	return nil
}

// runParallel calls work for 0 to n-1, eight at a time, and stops after the first error.
func runParallel(n int, work func(i int) error) error {
	var wg sync.WaitGroup
	var mu sync.Mutex
	var first error
	next := 0
	for range min(8, n) {
		wg.Go(func() {
			for {
				mu.Lock()
				i := next
				next++
				stop := first != nil
				mu.Unlock()
				if i >= n || stop {
					return
				}
				if err := work(i); err != nil {
					mu.Lock()
					first = errors.Join(first, err)
					mu.Unlock()
				}
			}
		})
	}
	wg.Wait()
	return first
}
