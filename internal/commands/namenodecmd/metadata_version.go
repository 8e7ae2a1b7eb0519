package namenodecmd

import (
	"context"
	"errors"
	"fmt"
	"path"
	"strings"

	"redoubt/internal/commands/program"
	"redoubt/internal/namenode/journal"
	"redoubt/vfs"
)

// PrintMetadataVersion implements "hdfs namenode -metadataVersion". Start scripts format if it
// fails, so one name directory with a layout version suffices, even if Hadoop wrote it.
func PrintMetadataVersion(_ context.Context, a *program.App, args []string) int {
	const command = "-metadataVersion"
	flags := a.NewFlagSet(command, "Prints the layout versions of the name directories and of this program.")
	_, cfg, code, done := parseOfflineCommandArgs(a, flags, args)
	if done {
		return code
	}

	if err := commitImport(a, &cfg); err != nil {
		return a.ReportFailure(command, err, program.ExitFailed)
	}
	dirs := strings.Join(cfg.NameDirs, ", ")
	if isUnformatted(&cfg) {
		return a.ReportFailure(command, fmt.Errorf("%s: not formatted", dirs), program.ExitFailed)
	}

	failure := fmt.Errorf("%s: no VERSION file holds a layoutVersion", dirs)
	for _, dir := range cfg.NameDirs {
		text, err := vfs.ReadFile(cfg.FS, path.Join(dir, "current", "VERSION"), 64<<10)
		failure = errors.Join(failure, err)
		for line := range strings.Lines(string(text)) {
			if layout, ok := strings.CutPrefix(strings.TrimSpace(line), "layoutVersion="); ok {
				fmt.Fprintf(a.Stdout, "HDFS Image Version: %s\nSoftware format version: %d\n",
					layout, journal.LayoutVersion)
				return program.ExitOK
			}
		}
	}
	return a.ReportFailure(command, failure, program.ExitFailed)
}
