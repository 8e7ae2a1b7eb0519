package vfs

import (
	"io"
	"math/rand/v2"
)

// NoSync returns the operating system's file system with syncs disabled, for disposable data.
func NoSync() FS { return noSyncFS{osFS{perm: DefaultPerm, volatile: true}} }

type noSyncFS struct{ osFS }

type noSyncFile struct{ osFile }

// Sync does nothing.
func (noSyncFile) Sync() error { return nil }

// FlushHint does nothing.
func (noSyncFile) FlushHint(int64, int64) error { return nil }

func wrapNoSyncFile(f File, err error) (File, error) {
	if err != nil {
		return nil, err
	}
	return noSyncFile{f.(osFile)}, nil
}

func (s noSyncFS) OpenWrite(name string) (File, error) { return wrapNoSyncFile(s.osFS.OpenWrite(name)) }

func (s noSyncFS) Create(name string) (File, error) { return wrapNoSyncFile(s.osFS.Create(name)) }

// SyncDir only checks that the directory exists.
func (s noSyncFS) SyncDir(dir string) error {
	_, err := s.Stat(dir)
	return err
}

func (s noSyncFS) Publish(name string, write func(w io.Writer) error) error {
	return PublishWith(s, name, TempFileName(name, rand.Uint64()), write)
}

func (s noSyncFS) OpenRoot(dir string) (Root, error) {
	return WrapRoot(s.osFS, dir, func(f FS) FS { return noSyncFS{f.(osFS)} })
}
