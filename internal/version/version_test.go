package version

import (
	"os"
	"regexp"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
)

func TestVersionOfUntaggedBuild(t *testing.T) {
	defer func(saved string) { release = saved }(release)
	require.Regexp(t, `^\d+\.\d+\.\d+`, release)
	release = "0.4.9\n"
	const base = "0.4.10-dev"
	for build, want := range map[string]string{
		"":                                    base + "+devel",
		"(devel)":                             base + "+devel",
		"c397b3d":                             base + "+c397b3d",
		"c397b3d-dirty":                       base + "+c397b3d.dirty",
		"v0.0.0-20260101120000-c397b3d+dirty": base + "+c397b3d.dirty",
		"v1.2.3":                              "v1.2.3",
		"v1.2.3-4-gc397b3d":                   "v1.2.3-4-gc397b3d",
	} {
		require.Equal(t, want, versionFromBuildInfo(build), build)
	}
}

func TestReleaseMatchesChangelog(t *testing.T) {
	text, err := os.ReadFile("../../CHANGELOG.md")
	require.NoError(t, err)
	latest := regexp.MustCompile(`(?m)^## \[(\d.*?)\]`).FindSubmatch(text)
	require.NotNil(t, latest)
	require.Equal(t, string(latest[1]), strings.TrimSpace(release))
}

// The linker ignores an -X flag that names no variable.
func TestReleaseBuildSetsExistingVariable(t *testing.T) {
	script, err := os.ReadFile("../../.ci/programs")
	require.NoError(t, err)
	match := regexp.MustCompile(`-X .*/internal/version\.(\w+)=`).FindSubmatch(script)
	require.NotNil(t, match)
	source, err := os.ReadFile("version.go")
	require.NoError(t, err)
	require.Contains(t, string(source), "\nvar "+string(match[1])+" string\n")
}
