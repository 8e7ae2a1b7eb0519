// Package version reports the version of the binaries. It comes from a linker flag, else from the
// module version that go install fetched, else from the VERSION file and the revision.
package version

import (
	_ "embed" // needed to embed the VERSION file
	"fmt"
	"io"
	"os"
	"runtime"
	"runtime/debug"
	"strconv"
	"strings"
	"time"

	"redoubt/internal/protocol"
)

// linkerVersion is set by make build VERSION=v1.2.3, with the linker's -X flag.
var linkerVersion string

// release is the latest version in CHANGELOG.md. .ci/dist reads it too.
//
//go:embed VERSION
var release string

// String returns the program's version.
func String() string {
	build := linkerVersion
	info, ok := debug.ReadBuildInfo()
	if build == "" && ok {
		build = info.Main.Version
	}
	return versionFromBuildInfo(build)
}

// versionFromBuildInfo returns the version to display for the one recorded at build time. For an
// untagged build, that is a prerelease after the latest release, with the Git revision: between
// 0.4.0 and the next release, 0.4.1-dev+abcdef. Tools ignore what follows the plus sign, so the
// revision alone would leave the version equal to the release.
func versionFromBuildInfo(build string) string {
	suffix := build
	switch {
	case build == "" || build == "(devel)":
		suffix = "devel"
	case strings.HasPrefix(build, "v0.0.0-"): // Go's pseudo-version: v0.0.0-TIME-REVISION[+dirty]
		suffix = build[strings.LastIndexByte(build, '-')+1:]
	case strings.Contains(build, "."):
		return build
	}

	var major, minor, patch int
	_, _ = fmt.Sscanf(release, "%d.%d.%d", &major, &minor, &patch) // a test checks the file
	metadata := strings.NewReplacer("-", ".", "+", ".").Replace(suffix)
	return fmt.Sprintf("%d.%d.%d-dev+%s", major, minor, patch+1, metadata)
}

// BuildDate returns SOURCE_DATE_EPOCH if it is set, for reproducible builds. Otherwise it returns
// the commit time if known, or the current time.
func BuildDate() time.Time {
	if s, err := strconv.ParseInt(os.Getenv("SOURCE_DATE_EPOCH"), 10, 64); err == nil {
		return time.Unix(s, 0)
	}

	if info, ok := debug.ReadBuildInfo(); ok {
		for _, s := range info.Settings {
			if t, err := time.Parse(time.RFC3339, s.Value); s.Key == "vcs.time" && err == nil {
				return t
			}
		}
	}
	return time.Now()
}

// Print writes the output of the version command, including the version that Hadoop clients see.
func Print(w io.Writer, program string) {
	fmt.Fprintf(w, "%s, Redoubt %s (Hadoop clients see %s)\n", program, String(), protocol.SoftwareVersion)

	if info, ok := debug.ReadBuildInfo(); ok {
		revision, modified := "", ""
		for _, s := range info.Settings {
			switch {
			case s.Key == "vcs.revision":
				revision = s.Value
			case s.Key == "vcs.modified" && s.Value == "true":
				modified = " (modified)"
			}
		}
		if revision != "" {
			fmt.Fprintf(w, "Source revision %s%s\n", revision, modified)
		}
	}

	fmt.Fprintf(w, "Built with %s for %s/%s\n", runtime.Version(), runtime.GOOS, runtime.GOARCH)
}
