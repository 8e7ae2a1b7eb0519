package interop

import (
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
)

// TestNiFiProcessorsWork uses NiFi's test runner to put, list, fetch, move and delete files with
// NiFi's processors.
func TestNiFiProcessorsWork(t *testing.T) {
	skipUnlessEngineTestsEnabled(t)
	t.Parallel()
	path := buildComputeEngineClassPath(t, "nifi-1.8.0", "apps/nifi/Flow.java", "org.apache.nifi:nifi-hdfs-processors:1.8.0", "org.apache.nifi:nifi-mock:1.8.0",
		"org.apache.nifi:nifi-kerberos-credentials-service-api:1.8.0", "org.apache.nifi:nifi-distributed-cache-client-service-api:1.8.0",
		"org.apache.hadoop:hadoop-client-api:3.4.3", "org.apache.hadoop:hadoop-client-runtime:3.4.3",
		"commons-lang:commons-lang:2.6", "com.google.guava:guava:27.0-jre") // NiFi expects an older Hadoop to provide commons-lang and Guava
	c := startRedoubt(t)
	classes, _, _ := strings.Cut(path, ":")
	require.NoError(
		t,
		os.WriteFile(filepath.Join(classes, "logback.xml"), []byte("<configuration/>"), 0o644),
	) // an empty logback.xml keeps NiFi's logging out of the output
	site := filepath.Join(t.TempDir(), "core-site.xml")
	writeSiteXML(t, site, "fs.defaultFS="+c.uri)
	require.Equal(t, `put old: 1 passed, 0 failed
put refused: 0 passed, 1 failed
put new: 1 passed, 0 failed
put one: 1 passed, 0 failed
put +two: 1 passed, 0 failed
put last: 1 passed, 0 failed
fetched a rw-r----- new
fetched b rw-r----- one+two
move: 3 passed, 0 failed
delete: 1 passed, 0 failed
`, runAndCaptureOutput(t, exec.Command("java", append(slices.Clone(jvmFlags), "-cp", path, "Flow", site)...)))
	require.Equal(t, "/out/b\n", c.runRedoubtTool(t, "root", "", "dfs", "-ls", "-R", "-C", "/in", "/out").out)
}
