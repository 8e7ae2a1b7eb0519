package miniclustercmd

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"

	"redoubt/internal/node"
	"redoubt/internal/shellquote"
)

// addHintToStartupError suggests a remedy if err is about a busy port, or about a permission in
// dir, the cluster's directory.
func addHintToStartupError(err error, dir string) error {
	isDenied := errors.Is(err, fs.ErrPermission)
	if isDenied && holdsCluster(dir) {
		return fmt.Errorf("%w\nTo give this user all files of the cluster, run as root:\n"+
			"  chown -R %d %s && chmod -R u+rwX %[3]s", err, os.Getuid(), shellquote.Quote(dir))
	}
	if isDenied {
		return fmt.Errorf("%w\n--dir chooses another directory, --temp a temporary one", err)
	}

	if _, busy := node.IsAddrInUse(err); busy {
		return fmt.Errorf("%w\nAnother cluster may be running on this machine. "+
			"--rpc-port 0 --http-port 0 choose free ports", err)
	}
	return err
}

// holdsCluster reports whether a cluster has run in dir. The owner of any other directory, such as
// /var, must not be changed.
func holdsCluster(dir string) bool {
	_, err := os.Stat(filepath.Join(dir, "name"))
	return dir != "" && err == nil
}
