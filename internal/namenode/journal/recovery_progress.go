package journal

import (
	"sync/atomic"

	"redoubt/vfs"
)

// Progress reports how far Open is in loading an image or replaying the log.
type Progress struct {
	Image string // the image being loaded; empty during log replay
	// Done and Total count bytes while an fsimage is loaded, and transactions during log replay.
	Done, Total int64
}

func (r *recovery) reportProgress(p Progress) {
	if r.progress != nil {
		r.progress(p)
	}
}

// progressFS wraps the file system that an image is loaded from and reports the bytes read.
type progressFS struct {
	vfs.FS
	r         *recovery
	base      Progress
	bytesRead *atomic.Int64
}

func (r *recovery) progressReportingFS(image string, size int64) vfs.FS {
	if r.progress == nil {
		return r.fs
	}
	m := progressFS{r.fs, r, Progress{Image: image, Total: size}, new(atomic.Int64)}
	r.reportProgress(m.base)
	return m
}

// Open opens an existing file for reading.
func (p progressFS) Open(name string) (vfs.File, error) {
	f, err := p.FS.Open(name)
	if err != nil {
		return nil, err
	}
	return progressFile{f, p}, nil
}

type progressFile struct {
	vfs.File
	m progressFS
}

func (f progressFile) ReadAt(b []byte, at int64) (int, error) {
	n, err := f.File.ReadAt(b, at)
	p := f.m.base
	p.Done = min(f.m.bytesRead.Add(int64(n)), p.Total) // cap the progress at the file size: checksums can be read twice
	f.m.r.reportProgress(p)
	return n, err
}
