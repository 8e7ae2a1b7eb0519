package minicluster

import (
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"redoubt/internal/namecopy"
	"redoubt/internal/shellquote"
	"redoubt/vfs"
)

const whereIsNameNodeProgram = "The program namenode is part of every release. " +
	"In the source tree, build it with: go build -o bin/ ./cmd/namenode"

// formatRecoverCommand returns the command that repairs the directory of NameNode i.
func (c *Cluster) formatRecoverCommand(i int) string {
	return "namenode recover --name-dir " + shellquote.Quote(c.nameDir(i))
}

// listStoredDisks returns the existing directories of the DataNodes' disks, including those that
// this start leaves out.
func (c *Cluster) listStoredDisks() (dirs []string) {
	entries, _ := os.ReadDir(c.cfg.Dir) // the NameNode reports an unreadable directory
	for _, entry := range entries {
		if nodeDirName.MatchString(entry.Name()) && strings.HasPrefix(entry.Name(), "data") {
			dirs = append(dirs, filepath.Join(c.cfg.Dir, entry.Name()))
		}
	}
	return dirs
}

// formatVolumesWithCopies returns the plain volumes that have a copy of the namespace, as an
// argument for "namenode recover --from", or "" if there are none.
func (c *Cluster) formatVolumesWithCopies() string {
	hasNoCopy := func(volume string) bool {
		copies, _ := namecopy.ListDirsOfVolume(vfs.OS(), filepath.ToSlash(volume))
		return len(copies) == 0
	}
	volumes := slices.DeleteFunc(c.listStoredDisks(), hasNoCopy)
	if len(volumes) == 0 {
		return ""
	}
	return shellquote.Quote(strings.Join(volumes, ","))
}

// checkNoNamespaceIsLost returns an error that says how to restore the namespace, if the DataNodes
// have a copy of it. It precedes a format, after which they would only refuse the new NameNode.
func (c *Cluster) checkNoNamespaceIsLost() error {
	if c.temporary {
		return nil
	}

	volumes := c.formatVolumesWithCopies()
	if volumes == "" {
		return nil
	}
	return fmt.Errorf("minicluster: %s has no namespace, but the DataNodes have a copy of it. To restore it, run:\n"+
		"  %s --from %s\n%s\nTo start an empty cluster instead, choose another directory",
		c.nameDir(0), c.formatRecoverCommand(0), volumes, whereIsNameNodeProgram)
}
