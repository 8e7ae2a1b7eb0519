package tidy

import (
	"os"
	"os/exec"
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

func TestOnlyTheReleaseCommitHasTheReleaseVersion(t *testing.T) {
	for _, program := range []string{"bash", "git"} {
		if _, err := exec.LookPath(program); err != nil {
			t.Skip(err)
		}
	}
	dir := t.TempDir()
	require.NoError(t, os.CopyFS(dir+"/.ci", os.DirFS("../../../.ci")))
	versionAfter := func(script string) string {
		const commit = "commit() { git add . && git -c user.name=a -c user.email=a@b commit -qm x; }\n"
		cmd := exec.Command("bash", "-ec", commit+script+"\nbash .ci/version")
		cmd.Dir = dir
		cmd.Env = []string{"PATH=" + os.Getenv("PATH"), "GIT_CONFIG_NOSYSTEM=1"}
		out, err := cmd.Output()
		require.NoError(t, err, script)
		return strings.TrimSpace(string(out))
	}
	require.Empty(t, versionAfter("mkdir -p internal/version; touch code"))
	require.Equal(t, "v1.2.3", versionAfter("git init -q; echo 1.2.3 > internal/version/VERSION; commit"))
	require.Regexp(t, `^[0-9a-f]+-dirty$`, versionAfter("echo change > code"))
	require.Regexp(t, `^[0-9a-f]+$`, versionAfter("commit"))
	require.Regexp(t, `^[0-9a-f]+$`, versionAfter(`git clone -q --depth 1 "file://$PWD" shallow; cd shallow`))
}

// go.mod also lists the modules of tests, so the test asks the go command.
func TestEveryLinkedModuleHasItsLicense(t *testing.T) {
	t.Chdir("../../..")
	licenses, err := os.ReadFile("THIRD_PARTY_LICENSES")
	require.NoError(t, err)
	out, err := exec.Command("go", "list", "-deps", "-f", "{{with .Module}}{{if not .Main}}{{.Path}}{{end}}{{end}}", "./cmd/...").Output()
	require.NoError(t, err)
	modules := strings.Fields(string(out))
	require.Contains(t, modules, "github.com/hashicorp/raft")
	for _, module := range modules {
		assert.True(t, strings.Contains(string(licenses), "\n======== "+module+"/"), "%s is missing: run make licenses", module)
	}
}

func TestReleaseWorkflowUsesTheLatestPatchOfOurGoSeries(t *testing.T) {
	t.Chdir("../../..")
	goMod, err := os.ReadFile("go.mod")
	require.NoError(t, err)
	workflow, err := os.ReadFile(".github/workflows/release.yml")
	require.NoError(t, err)
	series := regexp.MustCompile(`(?m)^go (\d+\.\d+)`).FindSubmatch(goMod)[1]
	require.Regexp(t, `go-version: "`+string(series)+`".*\n *check-latest: true`, string(workflow))
}
