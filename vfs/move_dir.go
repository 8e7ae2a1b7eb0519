package vfs

import (
	"errors"
	"io"
	"io/fs"
	"math"
	"path"
	"syscall"
)

// MoveDir durably moves a directory to another name in the same parent, which must not exist. The
// new name appears atomically, with all of the contents.
//
// A directory from a container image cannot be renamed, because it lies in a lower layer of an
// overlay file system. MoveDir then copies it, and calls removeOld once the copy is durable. That
// function must durably remove the old directory, in an order in which a crash leaves nothing that
// passes for complete while it is not. A crash before that may leave both directories complete.
func MoveDir(f FS, oldName, newName string, removeOld func() error) error {
	parent := path.Dir(oldName)
	err := f.Rename(oldName, newName)
	if err == nil {
		return f.SyncDir(parent)
	}
	if !errors.Is(err, syscall.EXDEV) {
		return err
	}

	// Moving the files one by one would split them between two directories. A directory that this
	// call creates can be renamed, and the next call finds it if this one is interrupted.
	temp := TempFileName(oldName, 0)
	if err := RemoveDir(f, temp); err != nil {
		return err
	}
	if err := copyDir(f, oldName, temp); err != nil {
		return errors.Join(err, RemoveDir(f, temp)) // the disk may be full
	}

	if err := f.Rename(temp, newName); err != nil {
		return err
	}
	if err := f.SyncDir(parent); err != nil {
		return err
	}
	return removeOld()
}

// copyDir durably copies a directory and everything below it.
func copyDir(f FS, from, to string) error {
	entries, err := f.ReadDir(from)
	if err != nil {
		return err
	}
	if err := f.MkdirAll(to); err != nil {
		return err
	}

	for _, entry := range entries {
		copyEntry := copyFile
		if entry.Dir {
			copyEntry = copyDir
		}
		if err := copyEntry(f, path.Join(from, entry.Name), path.Join(to, entry.Name)); err != nil {
			return err
		}
	}
	return nil
}

func copyFile(f FS, from, to string) error {
	file, err := f.Open(from)
	if err != nil {
		return err
	}
	defer file.Close()

	return f.Publish(to, func(w io.Writer) error {
		_, err := io.Copy(w, io.NewSectionReader(file, 0, math.MaxInt64))
		return err
	})
}

// RemoveDir durably removes a directory and everything below it, if it exists.
func RemoveDir(f FS, dir string) error {
	err := EmptyDir(f, dir, "")
	if errors.Is(err, fs.ErrNotExist) {
		return nil
	}
	if err != nil {
		return err
	}

	if err := f.Remove(dir); err != nil {
		return err
	}
	return f.SyncDir(path.Dir(dir))
}

// EmptyDir durably removes everything below a directory, except any entry with the name kept.
func EmptyDir(f FS, dir, kept string) error {
	entries, err := f.ReadDir(dir)
	if err != nil {
		return err
	}

	for _, entry := range entries {
		switch name := path.Join(dir, entry.Name); {
		case entry.Name == kept:
		case entry.Dir:
			err = RemoveDir(f, name)
		default:
			err = f.Remove(name)
		}
		if err != nil {
			return err
		}
	}
	return f.SyncDir(dir)
}
