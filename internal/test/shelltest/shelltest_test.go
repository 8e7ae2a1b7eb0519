package shelltest

import (
	"os"
	"path/filepath"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	_ "redoubt/internal/test/hermetic"
)

func TestCommandTableIsParsed(t *testing.T) {
	file := filepath.Join(t.TempDir(), "table.txt")
	require.NoError(t, os.WriteFile(file, []byte(`# A comment.
== first
%web
%dir d
@bob -ls  'a "b' "" c"d e" #! err
== second
%ours
`), 0o600))
	require.Equal(t, []caseGroup{
		{name: "first", useWebHDFS: true, setup: [][]string{{"%dir", "d"}}, lines: []commandLine{{
			position:  file + ":5",
			text:      `@bob -ls  'a "b' "" c"d e"`,
			user:      "bob",
			args:      []string{"-ls", `a "b`, "", "cd e"},
			mayDiffer: "err",
		}}},
		{name: "second", redoubtOnly: true},
	}, parseCommandTable(t, file))
}

func TestOnlyAnnotatedDifferencesAreMasked(t *testing.T) {
	result := Result{Code: 1, Out: "used 1.5 GB", Err: "line 7"}
	for annotation, want := range map[string]Result{
		"":         result,
		"out":      {Code: 1, Err: "line 7"},
		"err code": {Out: "used 1.5 GB"},
		"numbers":  {Code: 1, Out: "used N", Err: "line N"},
	} {
		l := commandLine{mayDiffer: annotation}
		assert.Equal(t, want, l.maskAllowedDifferences(result), annotation)
	}
}

func TestOutputNormalizationKeepsConstants(t *testing.T) {
	s := testTarget{rpcAddr: "127.0.0.1:9000", localDir: "/tmp/x"}
	for output, want := range map[string]string{
		"hdfs://127.0.0.1:9000/a /tmp/x/b\n":              "hdfs://$ADDR/a $L/b\n",
		"2026-03-01 12:00 /new, 2001-02-03 04:05 /old\n":  "MINUTES /new, 2001-02-03 04:05 /old\n",
		"1772366400000 ms, 134217728 bytes\n":             "MILLIS ms, 134217728 bytes\n",
		"2026-03-01 12:00:00,123 WARN x\n\tat y\nls: z\n": "ls: z\n",
	} {
		assert.Equal(t, want, s.normalizeOutput(output))
	}
}
