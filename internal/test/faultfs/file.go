package faultfs

import "redoubt/vfs"

type faultFile struct {
	fs    *FS
	name  string
	inner vfs.File
}

func (f *faultFile) ReadAt(p []byte, off int64) (int, error) {
	fault := f.fs.recordOpAndChooseFault(Op{Kind: Read, Name: f.name, Off: off, Len: len(p)})
	if fault.Err != nil {
		return 0, fault.Err
	}
	n, err := f.inner.ReadAt(p, off)
	if fault.Flip > 0 && fault.Flip <= n {
		p[fault.Flip-1] ^= 0xff
	}
	return n, err
}

func (f *faultFile) WriteAt(p []byte, off int64) (int, error) {
	fault := f.fs.recordOpAndChooseFault(Op{Kind: Write, Name: f.name, Off: off, Len: len(p)})
	if fault.Err == nil {
		return f.inner.WriteAt(p, off)
	}
	half := min(fault.ShortWrite, len(p))
	if half <= 0 {
		return 0, fault.Err
	}
	if n, err := f.inner.WriteAt(p[:half], off); err != nil {
		return n, err
	}
	return half, fault.Err
}

func (f *faultFile) Sync() error {
	fault := f.fs.recordOpAndChooseFault(Op{Kind: Sync, Name: f.name})
	if fault.Err == nil {
		return f.inner.Sync()
	}
	if d, ok := f.inner.(interface{ DropUnsynced() }); ok && fault.DropData {
		d.DropUnsynced()
	}
	return fault.Err
}

func (f *faultFile) Truncate(size int64) error {
	if fault := f.fs.recordOpAndChooseFault(Op{Kind: Truncate, Name: f.name, Off: size}); fault.Err != nil {
		return fault.Err
	}
	return f.inner.Truncate(size)
}

func (f *faultFile) Size() (int64, error) {
	if fault := f.fs.recordOpAndChooseFault(Op{Kind: Size, Name: f.name}); fault.Err != nil {
		return 0, fault.Err
	}
	return f.inner.Size()
}

func (f *faultFile) Close() error {
	// Close the underlying file even if a fault is injected.
	fault := f.fs.recordOpAndChooseFault(Op{Kind: Close, Name: f.name})
	err := f.inner.Close()
	if fault.Err != nil {
		return fault.Err
	}
	return err
}

// IsLinked reports whether the file's name still refers to it; see [vfs.IsLinked].
func (f *faultFile) IsLinked() (bool, error) { return vfs.IsLinked(f.inner) }
