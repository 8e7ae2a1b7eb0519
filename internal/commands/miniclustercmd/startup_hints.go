package miniclustercmd

import (
	"errors"
	"fmt"
	"io/fs"

	"redoubt/internal/node"
)

// addFlagHintToStartupError suggests a flag if err is about a busy port or a directory permission.
func addFlagHintToStartupError(err error) error {
	if errors.Is(err, fs.ErrPermission) {
		return fmt.Errorf("%w\n--dir chooses another directory, --temp a temporary one", err)
	}
	if _, busy := node.IsAddrInUse(err); busy {
		return fmt.Errorf("%w\nAnother cluster may be running on this machine. "+
			"--rpc-port 0 --http-port 0 choose free ports", err)
	}
	return err
}
