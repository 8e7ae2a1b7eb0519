//go:build !unix

package shortcircuit

import (
	"errors"
	"net"
	"os"
	"syscall"
)

const isSupported = false

// SendFiles returns errors.ErrUnsupported.
func SendFiles(*net.UnixConn, byte, ...syscall.RawConn) error { return errors.ErrUnsupported }

// Read returns errors.ErrUnsupported.
func (*FileReceiver) Read([]byte) (int, error) { return 0, errors.ErrUnsupported }

func checkDirTrusted(string) error         { return errors.ErrUnsupported }
func checkDirWritable(string) error        { return errors.ErrUnsupported }
func mapSegment(*os.File) ([]byte, error)  { return nil, errors.ErrUnsupported }
func unmapSegment([]byte) error            { return errors.ErrUnsupported }
func statFile(*os.File) (fileState, error) { return fileState{}, errors.ErrUnsupported }
