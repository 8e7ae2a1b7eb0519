package deploy

import (
	"bytes"
	"io"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"runtime"
	"strings"
	"sync"
	"testing"
)

const deployDir = "../../deploy"

// buildPrograms builds the release binaries once. If REDOUBT_PROGRAMS is set, it uses the bin
// directory there instead.
var buildPrograms = sync.OnceValues(func() (string, error) {
	if made := os.Getenv("REDOUBT_PROGRAMS"); made != "" {
		return made, nil
	}
	dir, err := os.MkdirTemp("", "redoubt-deploy-")
	if err != nil {
		return "", err
	}
	out, err := exec.Command("../../.ci/programs", runtime.GOOS+"/"+runtime.GOARCH, filepath.Join(dir, "bin")).CombinedOutput()
	if err != nil {
		err = &buildError{string(out)}
	}
	return dir, err
})

type buildError struct{ text string }

func (e *buildError) Error() string { return e.text }

func TestMain(m *testing.M) {
	code := m.Run()
	if dir, _ := buildPrograms(); dir != "" && dir != os.Getenv("REDOUBT_PROGRAMS") {
		_ = os.RemoveAll(dir) // failing to remove a temporary directory is harmless
	}
	os.Exit(code)
}

// binDir returns the directory that holds the built programs.
func binDir(t *testing.T) string {
	dir, err := buildPrograms()
	if err != nil {
		t.Fatal(err)
	}
	return filepath.Join(dir, "bin")
}

// startServer runs a server until the test ends. It waits for output that matches readyPattern, and
// returns the submatches.
func startServer(t *testing.T, readyPattern, program string, args ...string) []string {
	cmd := exec.Command(filepath.Join(binDir(t), program), args...)
	r, w := io.Pipe()
	cmd.Stdout, cmd.Stderr = w, w
	if err := cmd.Start(); err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() {
		_ = cmd.Process.Signal(os.Interrupt) // ignore the error: the server might have exited already
		_ = cmd.Wait()                       // ignore the error, which the interrupt signal causes
		w.Close()
	})
	var seen bytes.Buffer
	buf := make([]byte, 4096)
	for {
		n, err := r.Read(buf)
		seen.Write(buf[:n])
		if match := regexp.MustCompile(readyPattern).FindStringSubmatch(seen.String()); match != nil {
			go func() { _, _ = io.Copy(io.Discard, r) }() // keep reading, so that the server never blocks on its output
			return match
		}
		if err != nil {
			t.Fatalf("%s: %v\n%s", program, err, seen.String())
		}
	}
}

// scrapeMetrics returns one line for each Prometheus time series on a server's /metrics page.
func scrapeMetrics(t *testing.T, address string) (series []string) {
	reply, err := http.Get("http://" + address + "/metrics")
	if err != nil {
		t.Fatal(err)
	}
	defer reply.Body.Close()
	text, err := io.ReadAll(reply.Body)
	if err != nil {
		t.Fatal(err)
	}
	for line := range strings.Lines(string(text)) {
		if end := strings.LastIndexByte(line, ' '); !strings.HasPrefix(line, "#") && end > 0 {
			series = append(series, line[:end])
		}
	}
	return series
}
