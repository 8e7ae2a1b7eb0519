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

// The numbers and sizes of the generated files, and the block size for uploads.
const (
	smallFiles    = 60
	largeFileSize = 24 << 20
	blockSize     = 1 << 20
)

func newSHA256Hash() hash.Hash { return sha256.New() }

// generateDataSet returns small files and one large file of random bytes. The tour never uploads
// real files, because every user of the machine can read its cluster.
func generateDataSet() *dataSet {
	s := &dataSet{acked: map[string]*localFile{}}
	source := rand.NewChaCha8([32]byte{})
	add := func(name string, size int) {
		data := make([]byte, size)
		_, _ = source.Read(data) // ChaCha8.Read never fails
		s.addLocalFile(name, data)
	}

	for i := range smallFiles {
		add(fmt.Sprintf("small-%02d", i), 10_000+rand.New(source).IntN(100_000))
	}
	add("large", largeFileSize)
	return s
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
	for kind := range redundancyDirs {
		for _, f := range s.local {
			jobs = append(jobs, job{kind, f})
		}
	}

	return runParallel(len(jobs), func(i int) error {
		j := jobs[i]
		target := redundancyDirs[j.kind]
		return s.writeAndRecordForVerification(ctx, c, target.dir+"/"+j.file.name, target.replication, j.file)
	})
}

// uploadFile writes f to name, with the replication of name's directory.
func (s *dataSet) uploadFile(ctx context.Context, c *client.Client, name string, f *localFile) error {
	for _, target := range redundancyDirs {
		if strings.HasPrefix(name, target.dir+"/") {
			return s.writeAndRecordForVerification(ctx, c, name, target.replication, f)
		}
	}
	return fmt.Errorf("%s is in no directory of the tour", name)
}

// writeAndRecordForVerification writes a file and records it for verification once the write is
// acknowledged.
func (s *dataSet) writeAndRecordForVerification(ctx context.Context, c *client.Client, name string,
	replication uint16, f *localFile) error {
	opt := client.CreateOptions{Overwrite: true, Replication: replication, BlockSize: blockSize}
	w, err := c.Create(ctx, name, opt)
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
		return fmt.Errorf("%s: the %d bytes read differ from the %d that were acknowledged",
			name, len(got), len(want.data))
	}
	return nil
}

// runParallel calls work for 0 to n-1, eight at a time, and starts no call after the first error.
func runParallel(n int, work func(i int) error) error {
	var wg sync.WaitGroup
	var mu sync.Mutex
	var errs error
	next := 0

	for range min(8, n) {
		wg.Go(func() {
			for {
				mu.Lock()
				i := next
				next++
				stop := errs != nil
				mu.Unlock()
				if i >= n || stop {
					return
				}

				if err := work(i); err != nil {
					mu.Lock()
					errs = errors.Join(errs, err)
					mu.Unlock()
				}
			}
		})
	}
	wg.Wait()
	return errs
}
