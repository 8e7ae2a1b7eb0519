package blockstore

import (
	"io/fs"
	"syscall"
	"testing"

	"github.com/stretchr/testify/require"
)

func TestVersionFileThatCannotBeOpenedHasARemedy(t *testing.T) {
	for cause, remedy := range map[error]string{syscall.EISDIR: "remove that directory", syscall.EACCES: "chown -R or chmod"} {
		err := &fs.PathError{Op: "read", Path: "/v/current/VERSION", Err: cause}
		require.ErrorContains(t, new(volume).addRemedy(err), remedy)
	}
}
