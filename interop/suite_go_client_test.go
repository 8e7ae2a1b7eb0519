package interop

import (
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"github.com/colinmarc/hdfs/v2"
	"github.com/stretchr/testify/require"
)

// goClientModules lists two Go module directories. One pins an old release of the client
// colinmarc/hdfs, and the other pins the newest.
var goClientModules = map[string]string{"old": ".", "newest": "goclient"}

// TestGoClientSuite runs colinmarc/hdfs's own test suite from the module cache against Redoubt,
// after creating the files that it expects.
func TestGoClientSuite(t *testing.T) {
	t.Parallel()
	for release, moduleDir := range goClientModules {
		t.Run(release, func(t *testing.T) { startRedoubt(t).runGoClientSuite(t, moduleDir) })
	}
}

const goClientModule = "github.com/colinmarc/hdfs/v2"

// timedGoClientTests matches the four tests that allow their I/O only 100 or 200 ms, which a busy
// machine exceeds. They check the library's own deadlines, and other tests make the same requests.
const timedGoClientTests = "Deadline$"

// goClientSourceDir downloads the version of colinmarc/hdfs that moduleDir's go.mod pins, and
// returns the directory of its source.
func goClientSourceDir(t *testing.T, moduleDir string) string {
	dir, err := exec.Command("go", "list", "-C", moduleDir, "-f", "{{.Dir}}", goClientModule).Output()
	require.NoError(t, err)
	return strings.TrimSpace(string(dir))
}

func (c cluster) runGoClientSuite(t *testing.T, moduleDir string) {
	testdata := filepath.Join(goClientSourceDir(t, moduleDir), "testdata")

	super := c.newGoClient(t, currentUser(t))
	require.NoError(t, super.MkdirAll("/_test", 0o777))
	require.NoError(t, super.Chmod("/_test", 0o777))
	uploadLocalFile(t, super, filepath.Join(testdata, "foo.txt"), "/_test/foo.txt", 128<<20)
	uploadLocalFile(t, super, filepath.Join(testdata, "mobydick.txt"), "/_test/mobydick.txt", 1<<20)

	conf := t.TempDir()
	require.NoError(t, os.WriteFile(filepath.Join(conf, "core-site.xml"), fmt.Appendf(nil,
		"<configuration><property><name>fs.defaultFS</name><value>%s</value></property></configuration>", c.uri), 0o644))
	require.NoError(t, os.WriteFile(filepath.Join(conf, "hdfs-site.xml"), []byte("<configuration/>"), 0o644))

	test := exec.Command("go", "test", "-C", moduleDir, "-count=1", "-timeout=15m", "-skip", timedGoClientTests, goClientModule)
	test.Env = append(os.Environ(), "HADOOP_CONF_DIR="+conf)
	out, err := test.CombinedOutput()
	require.NoError(t, err, "%s", out)
	t.Logf("%s", out)
}

func uploadLocalFile(t *testing.T, client *hdfs.Client, local, name string, blockSize int64) {
	data, err := os.ReadFile(local)
	require.NoError(t, err)
	w, err := client.CreateFile(name, 3, blockSize, 0o644)
	require.NoError(t, err)
	_, err = w.Write(data)
	require.NoError(t, err)
	closeWriterWithRetry(t, w)
}

// TestGoClientSuiteWithKerberos runs colinmarc/hdfs's test suite at each SASL protection level. The
// suite runs in a private mount namespace, because it needs its own /etc/krb5.conf and /tmp.
func TestGoClientSuiteWithKerberos(t *testing.T) {
	skipUnlessSecureTestsEnabled(t)
	for release, moduleDir := range goClientModules {
		t.Run(release, func(t *testing.T) { runGoClientSuiteWithKerberos(t, moduleDir) })
	}
}

func runGoClientSuiteWithKerberos(t *testing.T, moduleDir string) {
	dir, here := t.TempDir(), userShell{t: t}
	source := goClientSourceDir(t, moduleDir)
	here.mustRun("go", "test", "-C", moduleDir, "-c", "-o", dir+"/suite", goClientModule)
	for name, settings := range map[string][]string{
		"authentication": nil,
		"integrity":      {"-Dhadoop.rpc.protection=integrity", "-D" + dataLevel + "integrity"},
		"privacy":        {"-Dhadoop.rpc.protection=privacy", "-D" + dataLevel + "privacy"},
		"aes":            {"-Dhadoop.rpc.protection=privacy", "-D" + dataLevel + "privacy", "-D" + aesSuite},
		"encrypted":      {"-Dhadoop.rpc.protection=privacy", "-D" + encryptData, "-D" + aesSuite},
	} {
		t.Run(name, func(t *testing.T) {
			c := startSecureCluster(t, append(settings, "--datanodes", "1", "--principal", "gohdfs1,gohdfs2")...)
			c.mustRun("fs", "-mkdir", "/_test")
			c.mustRun("fs", "-chmod", "777", "/_test")
			c.mustRun("fs", "-Ddfs.blocksize=1048576", "-put", source+"/testdata/foo.txt", source+"/testdata/mobydick.txt", "/_test")
			for _, user := range []string{c.User, "gohdfs1", "gohdfs2"} {
				c.mustRun("kinit", "-kt", c.keytabPath(user), "-c", dir+"/krb5cc_gohdfs_"+user, user)
			}
			c.mustRun("cp", "-r", c.Conf, c.Dir+"/kerberos/krb5.conf", dir)
			out := c.withEnv("HADOOP_CONF_DIR=/tmp/conf").mustRun("unshare", "-rm", "sh", "-c",
				`cd "$1" && mount --bind "$0" /tmp && mount --bind /tmp/krb5.conf /etc/krb5.conf && exec /tmp/suite -test.v -test.timeout 15m -test.skip "$2"`,
				dir, source, timedGoClientTests)
			require.NotContains(t, out, "Couldn't load")
			t.Logf("%d passed, %d skipped", strings.Count(out, "--- PASS"), strings.Count(out, "--- SKIP"))
		})
	}
}
