package admin

import (
	"testing"

	"redoubt/internal/commands/shell"
	"redoubt/internal/test/shelltest"
)

// testCommands maps the command names used in the golden files to their entry points.
var testCommands = shelltest.Commands{
	"":                   shell.Run,
	"cacheadmin":         CacheAdmin,
	"crypto":             Crypto,
	"debug":              Debug,
	"dfsadmin":           DFSAdmin,
	"ec":                 EC,
	"fsck":               Fsck,
	"getconf":            GetConf,
	"groups":             Groups,
	"lsSnapshot":         LsSnapshot,
	"lsSnapshottableDir": LsSnapshottableDir,
	"snapshotDiff":       SnapshotDiff,
	"storagepolicies":    StoragePolicies,
}

func TestCommandOutputMatchesGoldenFiles(t *testing.T) {
	t.Parallel()
	shelltest.RunCommandTables(t, testCommands)
}

func TestParity(t *testing.T) { shelltest.CompareWithHadoop(t, testCommands) }
