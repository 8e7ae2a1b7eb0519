package interop

import (
	"io"
	"net/http"
	"net/http/httptest"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"syscall"
	"testing"

	"github.com/stretchr/testify/require"
	"go.yaml.in/yaml/v3"
)

// actionManifest is the schema of an action.yml. Unknown fields are errors.
type actionManifest struct {
	Name, Description string
	Inputs            map[string]struct{ Description, Default string }
	Outputs           map[string]struct{ Description, Value string }
	Runs              struct {
		Using string
		Steps []struct {
			Name, ID, Shell, Run, If, Uses string
			Env, With                      map[string]string
		}
	}
}

// TestGitHubAction runs the GitHub Action in contrib/action on an emulated runner, and then uses
// the cluster that it started. It tests both a released binary and a build from source.
func TestGitHubAction(t *testing.T) {
	skipIfShort(t)
	t.Run("release", func(t *testing.T) {
		dir, err := distDir()
		require.NoError(t, err)
		made, err := filepath.Glob(filepath.Join(dir, "redoubt-*-linux-amd64.tar.gz"))
		require.NoError(t, err)
		if len(made) != 1 {
			t.Skip("no program was made for linux-amd64")
		}
		tag := strings.TrimSuffix(strings.TrimPrefix(filepath.Base(made[0]), "redoubt-"), "-linux-amd64.tar.gz")
		from := "/you/redoubt/releases/download/" + tag + "/"
		host := httptest.NewServer(http.StripPrefix(from, http.FileServer(http.Dir(dir))))
		defer host.Close()
		runGitHubActionSteps(t, host.URL, tag)
	})
	t.Run("source", func(t *testing.T) {
		host := httptest.NewServer(http.NotFoundHandler())
		defer host.Close()
		runGitHubActionSteps(t, host.URL, "main")
	})
}

func runGitHubActionSteps(t *testing.T, host, ref string) {
	file, err := os.Open("../contrib/action/action.yml")
	require.NoError(t, err)
	defer file.Close()
	var a actionManifest
	known := yaml.NewDecoder(file)
	known.KnownFields(true)
	require.NoError(t, known.Decode(&a))
	require.Equal(t, "composite", a.Runs.Using)

	path, err := filepath.Abs("../contrib/action")
	require.NoError(t, err)
	dir := t.TempDir()
	env := append(os.Environ(), "GITHUB_ACTION_PATH="+path, "RUNNER_TEMP="+dir, "TMPDIR="+dir, "RUNNER_OS=Linux", "RUNNER_ARCH=X64")
	for _, f := range []string{"OUTPUT", "ENV", "PATH"} {
		require.NoError(t, os.WriteFile(filepath.Join(dir, f), nil, 0o644))
		env = append(env, "GITHUB_"+f+"="+filepath.Join(dir, f))
	}
	// Every process that the GitHub Action starts inherits this pipe, so EOF means that all exited.
	ended, alive, err := os.Pipe()
	require.NoError(t, err)
	var groups []int
	t.Cleanup(func() { // kill leftover processes, as a CI runner does after a job
		for _, g := range groups {
			_ = syscall.Kill(-g, syscall.SIGTERM) // ignore the error: most process groups have already exited
		}
		_ = alive.Close()
		_, _ = io.Copy(io.Discard, ended)
		_ = ended.Close()
	})
	read := func(name string) string {
		text, err := os.ReadFile(filepath.Join(dir, name))
		require.NoError(t, err)
		return strings.TrimSpace(string(text))
	}
	values := strings.NewReplacer("${{ inputs.flags }}", "--datanodes 1", "${{ github.server_url }}", host,
		"${{ github.action_repository }}", "you/redoubt", "${{ github.action_ref }}", ref)
	for _, s := range a.Runs.Steps {
		// Skip steps that use other actions, and conditional steps unless a source build is needed.
		if s.Uses != "" || s.If != "" && !strings.Contains(read("OUTPUT"), "source=") {
			continue
		}
		require.Equal(t, "bash", s.Shell)
		cmd := exec.CommandContext(t.Context(), "bash", "--noprofile", "--norc", "-eo", "pipefail", "-c", s.Run)
		cmd.Env, cmd.ExtraFiles = env, []*os.File{nil, nil, nil, nil, nil, nil, alive}
		cmd.SysProcAttr = &syscall.SysProcAttr{Setpgid: true}
		for name, value := range s.Env {
			cmd.Env = append(cmd.Env, name+"="+values.Replace(value))
		}
		out, err := cmd.CombinedOutput()
		require.NoError(t, err, "%s: %s", s.Name, out)
		groups = append(groups, cmd.Process.Pid)
	}
	require.Regexp(t, `(?m)^uri=hdfs://127.0.0.1:\d+$`, read("OUTPUT"))
	require.Equal(t, ref == "main", strings.Contains(read("OUTPUT"), "source="), "built from the source")
	job := exec.Command(filepath.Join(read("PATH"), "fs"), "-mkdir", "/data")
	job.Env = append(os.Environ(), strings.Split(read("ENV"), "\n")...)
	out, err := job.CombinedOutput()
	require.NoError(t, err, "%s", out)
}
