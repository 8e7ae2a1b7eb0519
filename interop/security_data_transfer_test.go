package interop

import (
	"bytes"
	"encoding/json"
	"fmt"
	"io"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/colinmarc/hdfs/v2"
	"github.com/colinmarc/hdfs/v2/hadoopconf"
	krb "github.com/jcmturner/gokrb5/v8/client"
	krbconf "github.com/jcmturner/gokrb5/v8/config"
	"github.com/jcmturner/gokrb5/v8/keytab"
	"github.com/stretchr/testify/require"
)

// These tests check block tokens and data transfer protection against Hadoop's shell, DataNode,
// balancer and mover, and against colinmarc/hdfs.

const (
	blockTokens  = "dfs.block.access.token.enable=true"
	encryptData  = "dfs.encrypt.data.transfer=true"
	aesSuite     = "dfs.encrypt.data.transfer.cipher.suites=AES/CTR/NoPadding"
	dataLevel    = "dfs.data.transfer.protection="
	protectedLen = 2<<20 + 1000
)

// secureTransferCluster is a minicluster whose clients use the servers' security settings.
type secureTransferCluster struct {
	Conf, Dir, User string
	NameNodes, Env  []string

	t        *testing.T
	settings []string // security settings as command-line arguments: -D KEY=VALUE ...
	log      string
}

func startSecureTransferCluster(t *testing.T, dir string, flags []string, settings ...string) *secureTransferCluster {
	skipUnlessSecureTestsEnabled(t)
	skipWithoutHadoop(t)
	p := &secureTransferCluster{t: t, log: filepath.Join(t.TempDir(), "log")}
	for _, s := range append(settings, "dfs.blocksize=1048576") {
		p.settings = append(p.settings, "-D", s)
	}
	// Redirect the servers' log to a file, so that tests can look for rejections.
	args := slices.Concat(
		[]string{"-c", `exec "$@" 2> "$0"`, p.log, programPath(t, "fs"), "minicluster", "-v", "--json", "--dir", dir, "--rpc-port", "0", "--http-port", "-1"},
		flags,
		p.settings,
	)
	t.Cleanup(func() {
		if t.Failed() {
			t.Log(keepLastNBytes(p.readServerLog(), 5000))
		}
	})
	require.NoError(t, json.Unmarshal([]byte(waitForOutputLine(t, startProcess(t, exec.Command("sh", args...)), regexp.MustCompile(`^\{`), time.Minute)), p))
	return p
}

func (s *secureTransferCluster) readServerLog() string {
	text, _ := os.ReadFile(s.log) // an unreadable log is treated as empty
	return string(text)
}

func (s *secureTransferCluster) newCommand(program, tool string, args ...string) *exec.Cmd {
	cmd := exec.Command(program, slices.Concat([]string{tool}, s.settings, args)...)
	cmd.Env = slices.Concat(
		os.Environ(),
		s.Env,
		[]string{"HADOOP_CONF_DIR=" + s.Conf, "JAVA_OPTS=-Xmx256m -XX:TieredStopAtLevel=1 -Dhadoop.metrics.init.mode=STANDBY"},
	)
	return cmd
}

// mustRun runs a subcommand of program ("./hadoop" or a Redoubt binary), which must succeed.
func (s *secureTransferCluster) mustRun(program, tool string, args ...string) string {
	cmd, stderr := s.newCommand(program, tool, args...), &bytes.Buffer{}
	cmd.Stderr = stderr
	out, err := cmd.Output()
	require.NoError(s.t, err, "%s %s %v: %s%s", program, tool, args, keepLastNBytes(string(out), 1000), stderr)
	return string(out)
}

func (s *secureTransferCluster) runRedoubtShell(args ...string) string {
	return s.mustRun(programPath(s.t, "fs"), "dfs", args...)
}

func (s *secureTransferCluster) writeLocalFile(data []byte) string {
	name := filepath.Join(s.t.TempDir(), "local")
	require.NoError(s.t, os.WriteFile(name, data, 0o600))
	return name
}

func (s *secureTransferCluster) requireFileContents(path string, want []byte) {
	require.True(s.t, s.runRedoubtShell("-cat", path) == string(want), path)
}

func (s *secureTransferCluster) newGoClient() *hdfs.Client {
	conf, err := hadoopconf.Load(s.Conf)
	require.NoError(s.t, err)
	options := hdfs.ClientOptionsFromConf(conf)
	options.User = s.User
	if options.KerberosClient != nil {
		realm, err := krbconf.Load(filepath.Join(s.Dir, "kerberos", "krb5.conf"))
		require.NoError(s.t, err)
		keys, err := keytab.Load(filepath.Join(s.Dir, "kerberos", s.User+".keytab"))
		require.NoError(s.t, err)
		options.KerberosClient = krb.NewWithKeytab(s.User, "EXAMPLE.COM", keys, realm, krb.DisablePAFXFAST(true))
		require.NoError(s.t, options.KerberosClient.Login())
	}
	c, err := hdfs.NewClient(options)
	require.NoError(s.t, err)
	s.t.Cleanup(func() { c.Close() })
	return c
}

// TestDataTransferAtEachSASLProtectionLevel runs several HDFS clients at each protection level.
// Each client reads a file that the previous client wrote through a pipeline of two DataNodes.
func TestDataTransferAtEachSASLProtectionLevel(t *testing.T) {
	for _, c := range []struct {
		name     string
		kerberos bool
		settings []string
	}{
		{"tokens", false, []string{blockTokens}},
		{"protobuf", false, []string{blockTokens, "dfs.block.access.token.protobuf.enable=true"}},
		{"encrypted-aes256", false, []string{blockTokens, encryptData, aesSuite, "dfs.encrypt.data.transfer.cipher.key.bitlength=256"}},
		{"encrypted-3des", false, []string{blockTokens, encryptData, "dfs.encrypt.data.transfer.algorithm=3des"}},
		{"kerberos-encrypted-rc4", true, []string{encryptData}},
		{"authentication", true, []string{dataLevel + "authentication"}},
		{"integrity", true, []string{dataLevel + "integrity"}},
		{"privacy-rc4", true, []string{dataLevel + "privacy"}},
		{"privacy-aes", true, []string{dataLevel + "privacy", aesSuite}},
	} {
		t.Run(c.name, func(t *testing.T) {
			p := startSecureTransferCluster(t, t.TempDir(), []string{"--datanodes", "2", "--secure=" + strconv.FormatBool(c.kerberos)}, c.settings...)
			data := randomBytes(protectedLen)
			p.runRedoubtShell("-put", p.writeLocalFile(data), "/ours")
			p.mustRun("./hadoop", "fs", "-cp", "/ours", "/java")
			p.requireFileContents("/java", data)
			if c.name != "encrypted-3des" { // skip colinmarc/hdfs, which does not support 3DES
				p.checkGoClientReadWrite(data)
			}
			require.NotContains(t, p.readServerLog(), "access denied")
		})
	}
}

func (s *secureTransferCluster) checkGoClientReadWrite(data []byte) {
	t, c := s.t, s.newGoClient()
	r, err := c.Open("/java")
	require.NoError(t, err)
	got, err := io.ReadAll(r)
	require.NoError(t, err)
	require.True(t, bytes.Equal(data, got))
	sum, err := r.Checksum()
	require.NoError(t, err)
	require.Contains(t, s.runRedoubtShell("-checksum", "/ours"), fmt.Sprintf("%x", sum))
	w, err := c.Append("/java")
	require.NoError(t, err)
	_, err = w.Write(data)
	require.NoError(t, err)
	require.NoError(t, w.Close())
	s.requireFileContents("/java", slices.Concat(data, data))
}

// Hadoop's client presents a block token at the DataNode's RPC port to get the length of an open
// file.
func TestOpenFileLengthIsReadWithBlockToken(t *testing.T) {
	p := startSecureTransferCluster(t, t.TempDir(), []string{"--datanodes", "1", "--secure"})
	w, err := p.newGoClient().Create("/open")
	require.NoError(t, err)
	_, err = w.Write(randomBytes(1024))
	require.NoError(t, err)
	require.NoError(t, w.Flush())
	waitForCondition(t, "the bytes arrive", time.Minute, func() bool { return len(p.runRedoubtShell("-cat", "/open")) == 1024 })
	require.Equal(t, string(randomBytes(1024)), p.mustRun("./hadoop", "fs", "-cat", "/open"))
	require.NoError(t, w.Close())
	require.Contains(t, p.mustRun("./hadoop", "fs", "-checksum", "/open"), strings.Fields(p.runRedoubtShell("-checksum", "/open"))[2])
}

// TestHadoopDataNodeReceivesRolledBlockKeys runs a Hadoop DataNode and a Redoubt one under a secure
// NameNode. The keys roll every three seconds, so the Hadoop DataNode must get new ones from its
// heartbeats.
func TestHadoopDataNodeReceivesRolledBlockKeys(t *testing.T) {
	skipIfShort(t)
	for name, setting := range map[string]string{"privacy": dataLevel + "privacy", "encrypted": encryptData} {
		t.Run(name, func(t *testing.T) {
			p := startSecureTransferCluster(
				t,
				t.TempDir(),
				[]string{"--datanodes", "1", "--secure"},
				setting,
				blockTokens,
				aesSuite,
				"dfs.block.access.key.update.interval=3s",
				"dfs.heartbeat.interval=1",
			)
			data, fs := randomBytes(protectedLen), programPath(t, "fs")
			p.runRedoubtShell("-D", "dfs.replication=2", "-put", p.writeLocalFile(data), "/copied")
			port, dir := findFreePorts(t, 3), t.TempDir()
			datanode := p.newCommand("./hadoop", "java")
			datanode.Args = slices.Concat(
				[]string{"./hadoop", "java", "org.apache.hadoop.hdfs.server.datanode.DataNode"},
				p.settings,
				[]string{
					"-Ddfs.datanode.data.dir=" + dir,
					"-Dignore.secure.ports.for.testing=true",
					"-Ddfs.http.policy=HTTP_ONLY",
					"-Ddfs.datanode.hostname=localhost",
					fmt.Sprintf("-Ddfs.datanode.address=127.0.0.1:%d", port),
					fmt.Sprintf("-Ddfs.datanode.http.address=127.0.0.1:%d", port+1),
					fmt.Sprintf("-Ddfs.datanode.ipc.address=127.0.0.1:%d", port+2),
				},
			)
			startProcess(t, datanode)
			replicas := func() int {
				files, _ := filepath.Glob(filepath.Join(dir, "current/BP-*/current/finalized/*/*/*.meta")) // Glob cannot fail: the pattern is valid
				return len(files)
			}
			waitForCondition(t, "our datanode copies to Hadoop's", 2*time.Minute, func() bool { return replicas() == 3 })

			// Start write pipelines at both Hadoop and Redoubt DataNodes. Then write sixteen
			// single-replica blocks; the Hadoop DataNode gets some and must copy them to Redoubt's.
			p.mustRun("./hadoop", "fs", "-D", "dfs.replication=2", "-cp", "/copied", "/java")
			many := randomBytes(16 << 20)
			p.runRedoubtShell("-D", "dfs.replication=2", "-put", p.writeLocalFile(many), "/piped")
			require.Equal(t, 3+3+16, replicas())
			p.runRedoubtShell("-D", "dfs.replication=1", "-put", p.writeLocalFile(many), "/single")
			require.Greater(t, replicas(), 3+3+16)
			p.requireFileContents("/single", many)
			p.runRedoubtShell("-setrep", "-w", "2", "/single")
			p.requireFileContents("/java", data)
			require.Contains(t, p.mustRun(fs, "dfsadmin", "-report"), "Live datanodes (2)")
			require.NotContains(t, p.readServerLog(), "access denied")
		})
	}
}

// Hadoop's mover and balancer, and Redoubt's balancer, sign their own tokens with the keys from
// getBlockKeys.
func TestBalancerAndMoverSignBlockTokens(t *testing.T) {
	skipIfShort(t)
	data := randomBytes(8 << 20)
	for _, c := range []struct{ name, program, tool, setting string }{
		{"Hadoop's mover", "./hadoop", "mover", encryptData},
		{"Hadoop's balancer", "./hadoop", "balancer", dataLevel + "privacy"},
		{"our balancer", "", "balancer", dataLevel + "privacy"},
	} {
		t.Run(c.name, func(t *testing.T) {
			dir := t.TempDir()
			settings := []string{c.setting, aesSuite, "dfs.heartbeat.interval=1", "dfs.balancer.getBlocks.min-block-size=1"}
			flags := []string{"--secure", "--capacity", "16m", "--replication", "1", "--storage-types", "DISK,ARCHIVE", "--datanodes"}
			t.Run("fill", func(t *testing.T) {
				p := startSecureTransferCluster(t, dir, append(flags, "1"), settings...)
				p.runRedoubtShell("-put", p.writeLocalFile(data), "/f")
			})
			p := startSecureTransferCluster(t, dir, append(flags, "2"), settings...)
			args := []string{"-threshold", "10"}
			if c.tool == "mover" {
				p.mustRun(programPath(t, "fs"), "storagepolicies", "-setStoragePolicy", "-path", "/f", "-policy", "COLD")
				args = []string{"-p", "/f"}
			} else if c.program == "" {
				c.program = programPath(t, "fs")
			}
			p.mustRun(c.program, c.tool, args...)
			p.requireFileContents("/f", data)
			require.Contains(t, p.readServerLog(), "received a moved replica")
			require.NotContains(t, p.readServerLog(), "access denied")
		})
	}
}
