package config

import (
	"os"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"redoubt/internal/site"
	"redoubt/internal/site/number"
)

// nonHadoopDefaults are the defaults that differ from Hadoop's: ports listen on loopback only, one
// failed volume does not stop a DataNode, and no client waits for a stale one.
var nonHadoopDefaults = map[string]string{
	"fs.defaultFS":                            "hdfs://127.0.0.1:8020",
	"dfs.namenode.http-address":               "127.0.0.1:9870",
	"dfs.datanode.address":                    "127.0.0.1:9866",
	"dfs.datanode.http.address":               "127.0.0.1:9864",
	"dfs.datanode.ipc.address":                "127.0.0.1:9867",
	"dfs.datanode.failed.volumes.tolerated":   "-1",
	"dfs.namenode.avoid.read.stale.datanode":  "true",
	"dfs.namenode.avoid.write.stale.datanode": "true",
}

// settingValuesEqual compares two values of a setting: as numbers if it is numeric, else as
// strings.
func settingValuesEqual(t *testing.T, k *site.Key, a, b string) bool {
	switch k.Kind {
	case site.Float:
		x, err := number.ParseFloat(a)
		require.NoError(t, err)
		y, err := number.ParseFloat(b)
		require.NoError(t, err)
		return x == y
	case site.Size:
		x, err := number.ParseSize(a)
		require.NoError(t, err)
		y, err := number.ParseSize(b)
		require.NoError(t, err)
		return x == y
	}
	return a == b
}

// TestDefaultsMatchHadoop compares each setting's default with Hadoop's, as recorded by
// interop.TestConstantsFileMatchesHadoop.
func TestDefaultsMatchHadoop(t *testing.T) {
	text, err := os.ReadFile("../../interop/testdata/constants.txt")
	require.NoError(t, err)
	checked := 0
	for line := range strings.Lines(string(text)) {
		rest, ok := strings.CutPrefix(strings.TrimSuffix(line, "\n"), "conf ")
		name, theirs, _ := strings.Cut(rest, " ")
		k := findKeyDefinition(name)
		if !ok || k == nil || k.Unsupported != "" {
			continue
		}
		checked++
		theirs = strings.TrimPrefix(theirs, "=")
		want, differs := nonHadoopDefaults[name]
		if !differs {
			want = theirs
		}
		if theirs != "(none)" && !settingValuesEqual(t, k, want, k.DefaultText()) {
			t.Errorf("%s: our default is %q, want %q; Hadoop's is %q", name, k.DefaultText(), want, theirs)
		}
	}
	require.Greater(t, checked, 50)
}

// TestDefaultSizesAreReportedInBytes checks that getconf prints sizes in bytes, because scripts
// calculate with them.
func TestDefaultSizesAreReportedInBytes(t *testing.T) {
	c, err := Load(site.Sources{LookupEnv: func(string) (string, bool) { return "", false }}, Shell)
	require.NoError(t, err)
	for _, name := range []string{"dfs.blocksize", "dfs.block.size"} {
		got, _ := c.Lookup(name)
		require.Equal(t, "134217728", got, name)
	}
}

// TestDeprecatedKeyNames checks that every setting, supported or not, can be set and read under the
// deprecated names that Hadoop accepts.
func TestDeprecatedKeyNames(t *testing.T) {
	text, err := os.ReadFile("../../interop/testdata/constants.txt")
	require.NoError(t, err)
	checked := 0
	for line := range strings.Lines(string(text)) {
		words := strings.Fields(line)
		if words[0] != "old" {
			continue
		}
		checked++
		for _, set := range words[1:] {
			c, err := Load(site.Sources{Set: []string{set + "=false"}, LookupEnv: func(string) (string, bool) { return "", false }}, Shell)
			require.NoError(t, err)
			for _, name := range words[1:] {
				got, _ := c.Lookup(name)
				require.Equal(t, "false", got, "%s, set as %s", name, set)
			}
		}
	}
	require.Equal(t, 50, checked)
}
