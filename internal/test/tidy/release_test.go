package tidy

import (
	"os"
	"regexp"
	"strings"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
)

func TestProgramsAndPackagesHaveOneVersion(t *testing.T) {
	t.Chdir("../../..")
	release, err := os.ReadFile("internal/version/VERSION")
	require.NoError(t, err)
	for file, firstVersion := range map[string]string{
		"CHANGELOG.md":                  `(?m)^## \[(\d.*)\]`,
		"contrib/java/pom.xml":          `<version>(.*)</version>`,
		"contrib/python/pyproject.toml": `(?m)^version = "(.*)"`,
		"contrib/rust/Cargo.toml":       `(?m)^version = "(.*)"`,
		"contrib/rust/Cargo.lock":       `name = "redoubt-minicluster"\nversion = "(.*)"`,
	} {
		text, err := os.ReadFile(file)
		require.NoError(t, err)
		match := regexp.MustCompile(firstVersion).FindSubmatch(text)
		require.NotNil(t, match, file)
		assert.Equal(t, strings.TrimSpace(string(release)), string(match[1]), file)
	}
}
