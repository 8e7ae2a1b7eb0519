package interop

import (
	"errors"
	"flag"
	"os"
	"os/exec"
	"path/filepath"
	"runtime"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
)

var rust = flag.Bool("rust", false, "run the recipe for Rust, whose client takes a minute to compile")
var docker = flag.Bool("docker", false, "run TestTestcontainersRunsDockerImage, which makes an image and starts it")

// copyContribDir makes a temporary copy of a subdirectory of contrib/, so that building there
// leaves the source tree clean.
func copyContribDir(t *testing.T, name string) (dir string) {
	dir = t.TempDir()
	require.NoError(t, os.CopyFS(dir, os.DirFS(filepath.Join("..", "contrib", name))))
	return dir
}

// runInDir runs a command in dir and returns its output. It sets REDOUBT_FS to the fs binary.
func runInDir(t *testing.T, dir string, env []string, command ...string) (string, error) {
	cmd := exec.CommandContext(t.Context(), command[0], command[1:]...)
	cmd.Dir = dir
	cmd.Env = append(append(os.Environ(), "REDOUBT_FS="+programPath(t, "fs")), env...)
	out, err := cmd.CombinedOutput()
	return string(out), err
}

// pipInstall installs Python packages and returns the interpreter. It skips the test on failure.
func pipInstall(t *testing.T, packages ...string) string {
	py, err := pythonInterpreter()
	if err == nil {
		err = exec.Command(py, append([]string{"-m", "pip", "install", "--quiet", "--disable-pip-version-check"}, packages...)...).Run()
	}
	if err != nil {
		t.Skipf("%s can't be had here: %v", strings.Join(packages, ", "), err)
	}
	return py
}

// TestPytestPluginInstallsAndPasses installs contrib/python as its README says, and runs its tests.
func TestPytestPluginInstallsAndPasses(t *testing.T) {
	py := pipInstall(t, "pytest", "fsspec", "setuptools>=84")
	dir, site := copyContribDir(t, "python"), t.TempDir()
	source, err := filepath.Abs("..")
	require.NoError(t, err)
	// Without REDOUBT_FS, pip builds the fs binary from source and bundles it in the package.
	install := []string{"env", "-u", "REDOUBT_FS", py, "-m", "pip", "install", "--quiet", "--no-deps", "--no-build-isolation", "--target", site, "."}
	out, err := runInDir(t, dir, []string{"REDOUBT_SOURCE=" + source}, install...)
	require.NoError(t, err, "%s", out)

	version, err := runInDir(t, source, nil, "bash", ".ci/version")
	require.NoError(t, err, "%s", version)
	out, err = runInDir(t, dir, nil, filepath.Join(site, "bin", "fs"), "version")
	require.NoError(t, err, "%s", out)
	require.Regexp(t, strings.ReplaceAll(strings.TrimSpace(version), "-", ".")+` \(Hadoop`, out)

	out, err = runInDir(t, dir, []string{"PYTHONPATH=" + site}, "env", "-u", "REDOUBT_FS", py, "-m", "pytest", "-q", "tests")
	require.NoError(t, err, "%s", out)
	require.Regexp(t, `\d+ passed in`, out)
	require.NotContains(t, out, "skipped")
}

// TestRustContribTestsPass runs the tests of contrib/rust.
func TestRustContribTestsPass(t *testing.T) {
	if !*rust {
		t.Skip("compiling hdfs-native takes a minute: -rust runs it")
	}
	cache, err := os.UserCacheDir()
	require.NoError(t, err)
	out, err := runInDir(t, copyContribDir(t, "rust"), []string{"CARGO_TARGET_DIR=" + filepath.Join(cache, "redoubt", "cargo")}, "cargo", "test", "--locked")
	require.NoError(t, err, "%s", out)
	require.Contains(t, out, "2 passed")
}

// TestTestcontainersRunsDockerImage builds the Docker image and saves it to a file, as "make dist"
// does. It then loads that file and runs a cluster in a real container.
func TestTestcontainersRunsDockerImage(t *testing.T) {
	if !*docker {
		t.Skip("makes an image and starts it, for minutes: -docker runs it")
	}
	py := pipInstall(t, "pytest", "fsspec", "testcontainers")
	script, err := filepath.Abs("with-docker")
	require.NoError(t, err)
	image, err := filepath.Abs("../deploy/image")
	require.NoError(t, err)
	// Disable Ryuk, the container reaper, whose image would have to be pulled from a registry.
	output, err := runInDir(t, copyContribDir(t, "testcontainers"), []string{"TESTCONTAINERS_RYUK_DISABLED=true"}, script, "sh", "-ec", `
		"$0" redoubt:latest `+runtime.GOARCH+` image.tar > /dev/null
		docker image rm redoubt:latest > /dev/null
		docker load --quiet --input image.tar
		"$1" -m pytest -q .`, image, py)
	var exit *exec.ExitError
	if errors.As(err, &exit) && exit.ExitCode() == 125 {
		t.Skip("there is no Docker here")
	}
	require.NoError(t, err, "%s", output)
	require.Contains(t, output, "1 passed")
}
