package viewer

import (
	"crypto/sha256"
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"redoubt/internal/commands/cli"
)

const (
	hadoopImage   = "all-3.4.3/current/fsimage_0000000000000000799"
	hadoopSegment = "all-3.4.3/current/edits_0000000000000000800-0000000000000000811"
)

func findHadoopSample(t *testing.T, name string) string {
	path, err := filepath.Abs(filepath.Join("../../hadoop/format/testdata", name))
	require.NoError(t, err)
	return path
}

// copyHadoopSample writes a changed copy of a sample under a new name, and returns its path.
func copyHadoopSample(t *testing.T, sample, name string, change func([]byte) []byte) string {
	b, err := os.ReadFile(findHadoopSample(t, sample))
	require.NoError(t, err)
	path := filepath.Join(t.TempDir(), name)
	require.NoError(t, os.WriteFile(path, change(b), 0o600))
	return path
}

func TestOutputIsIdenticalToHadoops(t *testing.T) {
	table, err := os.ReadFile("testdata/hadoop_output.txt")
	require.NoError(t, err)
	revision := regexp.MustCompile(`<oivRevision>.*?</oivRevision>`)
	for line := range strings.Lines(string(table)) {
		if line[0] == '#' {
			continue
		}
		words := strings.Fields(line) // digest, command, -i, file, flags
		run := RunImageViewer
		if words[1] == "oev" {
			run = RunEditsViewer
		}
		words[3] = findHadoopSample(t, words[3])
		code, out, errOut := runViewerCommand(t, run, words[2:]...)
		require.Zero(t, code, errOut)
		digest := sha256.Sum256(revision.ReplaceAll([]byte(out), nil))
		assert.Equal(t, words[0], fmt.Sprintf("%x", digest), line)
	}
}

func TestDamagedHadoopSegment(t *testing.T) {
	path := copyHadoopSample(t, hadoopSegment, filepath.Base(hadoopSegment), func(b []byte) []byte {
		b[40] ^= 1
		return b
	})
	code, out, errOut := runViewerCommand(t, RunEditsViewer, "-i", path)
	require.Equal(t, cli.ExitFailed, code)
	require.Contains(t, errOut, path+", section edits, offset 25: transaction 801 is corrupt")
	require.Equal(t, 1, strings.Count(out, "<RECORD>"))

	for flags, missing := range map[string]string{"-r": "<TXID>801<", "-rf": "<TXID>811<"} {
		code, out, errOut = runViewerCommand(t, RunEditsViewer, "--inputFilename", path, flags)
		require.Zero(t, code, errOut)
		require.Contains(t, errOut, "skipping")
		require.Equal(t, 11, strings.Count(out, "<RECORD>"))
		require.NotContains(t, out, missing)
	}
}

func TestHadoopFileMessages(t *testing.T) {
	image := findHadoopSample(t, hadoopImage)
	cutEnd := func(b []byte) []byte { return b[:len(b)-3] }
	torn := copyHadoopSample(t, hadoopSegment, "edits_inprogress_800", cutEnd)
	truncated := copyHadoopSample(t, hadoopImage, "image", cutEnd)
	ownImage, _ := writeFSImageAndEditLog(t)
	output := filepath.Join(t.TempDir(), "output")
	for _, c := range []struct {
		args []string
		code int
		want string
	}{
		{[]string{image, "-p", "check"}, 0, "the MD5 digest matches"},
		{[]string{image, "-p", "delimited", "-t", "x", "-m", "4", "-delimiter", "||"}, 0, "\n/||0||"},
		{[]string{torn, "-p", "check"}, 0, "transactions 800 to 810, then a torn tail at offset 676"},
		{[]string{torn}, 0, "ignored a torn tail at offset 676"},
		{[]string{truncated, "-o", output}, cli.ExitFailed, "section FileSummary, offset 35065"},
		{[]string{image, "-p", "json", "-o", output}, cli.ExitFailed, "use one of XML, Delimited"},
		{[]string{ownImage, "-o", ownImage}, cli.ExitFailed, "is the input file"},
		{[]string{image, "-p", "Web"}, cli.ExitUsage, `unsupported processor "Web"`},
		{[]string{image, "-step", "-100"}, cli.ExitUsage, "must not be negative"},
		{[]string{image, "-delimitr", ","}, cli.ExitUsage, "--delimiter"},
	} {
		code, out, errOut := runViewerCommand(t, RunImageViewer, append([]string{"-i"}, c.args...)...)
		assert.Equal(t, c.code, code, c.args)
		assert.Contains(t, out+errOut, c.want)
		assert.NoFileExists(t, output)
	}
}
