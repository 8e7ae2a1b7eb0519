package vfs

import (
	"io"
	"math/rand/v2"
	"path/filepath"
)

// Publish atomically replaces a file. It uses PublishWith, as renameio does not support Windows.
func (o osFS) Publish(name string, write func(w io.Writer) error) error {
	name = filepath.ToSlash(name)
	return PublishWith(o, name, TempFileName(name, rand.Uint64()), write)
}
