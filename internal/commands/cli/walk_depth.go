package cli

import (
	"fmt"
	"strings"

	"redoubt/dfs"
)

// A recursive command sends, and keeps, a whole path for each level, so its cost grows with the
// square of the depth. These limits leave room for any path that can be created without renames,
// even after a move to the trash.
const (
	maxWalkDepth   = 2 * dfs.MaxPathDepth
	maxWalkPathLen = 4 * dfs.MaxPathLength
)

// CheckWalkDepth returns an error if a recursive command must not enter a directory that it has
// found. The error does not name the directory.
func CheckWalkDepth(dir string) error {
	if len(dir) <= maxWalkPathLen && strings.Count(dir, "/") <= maxWalkDepth {
		return nil
	}
	return fmt.Errorf("Directory is too deep for a recursive command, whose limits are %d levels and %d bytes. "+
		"Move it to a shorter path, or remove the tree with -rm -r", maxWalkDepth, maxWalkPathLen)
}
