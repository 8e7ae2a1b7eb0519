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

	fs := progressFS{
		FS:        r.fs,
		r:         r,
		base:      Progress{Image: image, Total: size},
		bytesRead: new(atomic.Int64),
	}
	r.reportProgress(fs.base)
	return fs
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
	fs progressFS
}

func (f progressFile) ReadAt(b []byte, at int64) (int, error) {
	n, err := f.File.ReadAt(b, at)

	// Cap the progress at the file size, because checksums can be read twice.
	progress := f.fs.base
	progress.Done = min(f.fs.bytesRead.Add(int64(n)), progress.Total)
	f.fs.r.reportProgress(progress)
	return n, err
}
