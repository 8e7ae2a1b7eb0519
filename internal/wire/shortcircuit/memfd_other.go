//go:build !linux

package shortcircuit

import (
	"errors"
	"os"
)

func createSealedFile() (*os.File, error) { return nil, errors.ErrUnsupported }
