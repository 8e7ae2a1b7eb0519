package interop

import (
	"archive/zip"
	"encoding/xml"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
)

// TestSettingsAreAllKnown checks that each key in Hadoop's default configuration files is listed
// exactly once in docs/reference/configuration.md.
func TestSettingsAreAllKnown(t *testing.T) {
	skipWithoutHadoop(t)
	jars, err := hadoopJars()
	require.NoError(t, err)
	page, err := os.ReadFile("../docs/reference/configuration.md")
	require.NoError(t, err)
	verdicts := map[string]int{}
	for _, m := range documentedKey.FindAllStringSubmatch(string(page), -1) {
		verdicts[m[1]]++
	}
	counted := 0
	for _, list := range []struct{ jar, file string }{{"hadoop-hdfs", "hdfs-default.xml"}, {"hadoop-common", "core-default.xml"}} {
		keys := readConfigKeysFromJar(t, jars, list.jar, list.file)
		for key := range keys {
			if otherFileSystemKeys.MatchString(key) || deprecatedKeys[key] {
				continue
			}
			// Hadoop's defaults include an example key for HA, which Redoubt documents under
			// dfs.namenode.rpc-address.
			want := strings.Replace(key, "dfs.ha.namenodes.EXAMPLENAMESERVICE", "dfs.namenode.rpc-address", 1)
			want = strings.TrimSuffix(want, ".blocked")
			require.Equal(t, 1, verdicts[want], "%s of %s", key, list.file)
			counted++
		}
		t.Logf("%s: %d keys", list.file, len(keys))
	}
	t.Logf("%d keys have a verdict", counted)
}

// documentedKey matches a configuration key that starts a Markdown table row or is a list item.
var documentedKey = regexp.MustCompile("(?m)^(?:\\| |- )`([^`]+)`(?: \\||$)")

// otherFileSystemKeys matches the keys in core-default.xml for file systems other than HDFS, which
// are not listed individually.
var otherFileSystemKeys = regexp.MustCompile(
	`^(fs\.(s3a|azure|abfss?|wasbs?|adl|gs|obs|ftp|har|viewfs|AbstractFileSystem)\b.*|fs\..*\.impl|adl\..*|ftp\..*|fs\.client\.htrace.*|hadoop\.htrace.*)$`,
)

// deprecatedKeys are old keys in Hadoop's defaults that Redoubt documents under their new names.
var deprecatedKeys = map[string]bool{
	"dfs.web.ugi":            true,
	"fs.default.name":        true,
	"io.bytes.per.checksum":  true,
	"hadoop.ssl.server.conf": true,
	"hadoop.ssl.client.conf": true,
}

func readConfigKeysFromJar(t *testing.T, dir, jar, file string) map[string]bool {
	names, err := filepath.Glob(filepath.Join(dir, jar+"-[0-9]*.jar"))
	require.NoError(t, err)
	keys := map[string]bool{}
	for _, name := range names {
		if strings.Contains(name, "-tests") {
			continue
		}
		z, err := zip.OpenReader(name)
		require.NoError(t, err)
		defer z.Close()
		f, err := z.Open(file)
		require.NoError(t, err)
		var doc struct {
			Property []struct {
				Name string `xml:"name"`
			} `xml:"property"`
		}
		require.NoError(t, xml.NewDecoder(f).Decode(&doc))
		for _, p := range doc.Property {
			keys[strings.TrimSpace(p.Name)] = true
		}
	}
	require.NotEmpty(t, keys)
	return keys
}
