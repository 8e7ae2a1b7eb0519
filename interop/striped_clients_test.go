package interop

import (
	"bytes"
	"crypto/md5"
	"encoding/binary"
	"fmt"
	"hash/crc32"
	"io"
	"maps"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
)

// These tests check erasure-coded files with Hadoop's client, hdfs-native and Redoubt's client on a
// Redoubt cluster, and with Redoubt's client on a Hadoop cluster.

// ecLayout is an erasure coding policy.
type ecLayout struct {
	codec      string
	k, m, cell int
}

func (l ecLayout) String() string {
	return fmt.Sprintf("%s-%d-%d-%dk", strings.ToUpper(l.codec), l.k, l.m, l.cell>>10)
}

// stripedBlockSize is the block size of these tests: two 1 MiB cells.
const stripedBlockSize = 2 << 20

// boundaryFileSizes returns file sizes at the boundaries of a cell, a stripe and a block group.
func (l ecLayout) boundaryFileSizes() []int {
	return []int{0, 1, l.cell + 1, l.k * l.cell, l.k*stripedBlockSize + l.cell + 513}
}

// shellPair runs Hadoop's shell and Redoubt's on one cluster, and tracks the files that they write.
type shellPair struct {
	t     *testing.T
	c     cluster
	files map[string][]byte
}

func newShellPair(t *testing.T, c cluster) shellPair { return shellPair{t, c, map[string][]byte{}} }

func (s shellPair) withTestingT(t *testing.T) shellPair { return shellPair{t, s.c, s.files} }

// buildCommandArgs formats a command line, splits it into tool and arguments, and adds the block
// size option.
func (s shellPair) buildCommandArgs(format string, args ...any) (tool string, rest []string) {
	w := strings.Fields(fmt.Sprintf(format, args...))
	return w[0], append([]string{"-D", fmt.Sprint("dfs.blocksize=", stripedBlockSize)}, w[1:]...)
}

func (s shellPair) runHadoopShell(format string, args ...any) commandResult {
	tool, rest := s.buildCommandArgs(format, args...)
	// Disable Hadoop's FileSystem cache, so that each command in the shared JVM uses its own
	// settings.
	return s.c.runHadoopTool(s.t, currentUser(s.t), tool, append([]string{"-D", "fs.hdfs.impl.disable.cache=true"}, rest...)...)
}

func (s shellPair) runRedoubtShell(format string, args ...any) commandResult {
	tool, rest := s.buildCommandArgs(format, args...)
	return s.c.runRedoubtTool(s.t, currentUser(s.t), "", tool, rest...)
}

func (s shellPair) requireSuccess(r commandResult) string {
	s.t.Helper()
	require.Zero(s.t, r.code, "%s%s", keepLastNBytes(r.out, 2000), r.err)
	return r.out
}

// requireShellsAgree runs a command in both shells and requires identical results.
func (s shellPair) requireShellsAgree(format string, args ...any) commandResult {
	s.t.Helper()
	theirs, ours := s.runHadoopShell(format, args...), s.runRedoubtShell(format, args...)
	require.Equal(s.t, theirs, ours, fmt.Sprintf(format, args...))
	return ours
}

func (s shellPair) writeLocalFile(data []byte) string {
	name := filepath.Join(s.t.TempDir(), "local")
	require.NoError(s.t, os.WriteFile(name, data, 0o600))
	return name
}

// createECDir creates a directory with an erasure coding policy, adding the policy if it is not
// built in.
func (s shellPair) createECDir(l ecLayout) string {
	if l.cell != 1<<20 {
		xml := `<configuration><layoutversion>1</layoutversion><schemas><schema id="s"><codec>%s</codec><k>%d</k><m>%d</m></schema></schemas>` +
			`<policies><policy><schema>s</schema><cellsize>%d</cellsize></policy></policies></configuration>`
		s.requireSuccess(s.runHadoopShell("ec -addPolicies -policyFile %s", s.writeLocalFile(fmt.Appendf(nil, xml, l.codec, l.k, l.m, l.cell))))
	}
	dir := "/" + l.String()
	s.requireSuccess(s.runHadoopShell("ec -enablePolicy -policy %s", l))
	s.requireSuccess(s.runHadoopShell("fs -mkdir %s", dir))
	s.requireSuccess(s.runHadoopShell("ec -setPolicy -path %s -policy %s", dir, l))
	return dir
}

// writeFilesWithBothShells writes files of the given sizes with Hadoop's shell and with Redoubt's.
// Each shell also appends to a file that the other wrote.
func (s shellPair) writeFilesWithBothShells(dir string, sizes []int) {
	for _, size := range sizes {
		data := randomBytes(size)
		local := s.writeLocalFile(data)
		theirs := fmt.Sprint(dir, "/hadoop", size)
		ours := fmt.Sprint(dir, "/ours", size)
		s.requireSuccess(s.runHadoopShell("fs -put %s %s", local, theirs))
		s.requireSuccess(s.runRedoubtShell("fs -put %s %s", local, ours))
		s.files[theirs], s.files[ours] = data, data
		if size == 1 {
			more := randomBytes(200_000)
			s.requireSuccess(s.runRedoubtShell("fs -appendToFile -n %s %s", s.writeLocalFile(more), theirs))
			s.requireSuccess(s.runHadoopShell("fs -appendToFile -n %s %s", s.writeLocalFile(more), ours))
			s.files[theirs], s.files[ours] = slices.Concat(data, more), slices.Concat(data, more)
		}
	}
}

func (s shellPair) verifyFilesWithBothShells() {
	s.t.Helper()
	for path, want := range s.files {
		require.True(s.t, s.requireSuccess(s.runRedoubtShell("fs -cat %s", path)) == string(want), "our shell reads %s", path)
		require.True(s.t, s.requireSuccess(s.runHadoopShell("fs -cat %s", path)) == string(want), "Hadoop's shell reads %s", path)
	}
}

// compareFileChecksums returns each file's MD5 and composite CRC checksums. Hadoop's and Redoubt's
// shells must report the same values, and the composite CRC must match the data.
func (s shellPair) compareFileChecksums() string {
	s.t.Helper()
	names := slices.Sorted(maps.Keys(s.files))
	composite := s.requireSuccess(s.requireShellsAgree("fs -D dfs.checksum.combine.mode=COMPOSITE_CRC -checksum %s", strings.Join(names, " ")))
	for name, data := range s.files {
		if len(data) > 0 {
			require.Contains(s.t, composite, fmt.Sprintf("%s\tCOMPOSITE-CRC32C\t%08x\n", name, crc32.Checksum(data, crc32.MakeTable(crc32.Castagnoli))))
		}
	}
	return composite + s.requireSuccess(s.requireShellsAgree("fs -checksum %s", strings.Join(names, " ")))
}

// expectedMD5Checksum computes HDFS's default checksum of a striped file.
// TestRedoubtClientStripesFilesOnHadoop checks it against Hadoop's DataNodes.
func (l ecLayout) expectedMD5Checksum(data []byte) string {
	padded := func(sums []byte) []byte {
		size := 32
		for size < len(sums) {
			size *= 2
		}
		sum := md5.Sum(append(sums, make([]byte, size-len(sums))...))
		return sum[:]
	}
	var groups []byte
	for group := range slices.Chunk(data, l.k*stripedBlockSize) {
		crcs := make([][]byte, min(l.k, (len(group)+l.cell-1)/l.cell))
		for at := 0; at < len(group); at += 512 {
			unit := at / l.cell % l.k
			crcs[unit] = binary.BigEndian.AppendUint32(crcs[unit], crc32.Checksum(group[at:min(at+512, len(group))], crc32.MakeTable(crc32.Castagnoli)))
		}
		var units []byte
		for _, c := range crcs {
			sum := md5.Sum(c)
			units = append(units, sum[:]...)
		}
		groups = append(groups, padded(units)...)
	}
	return fmt.Sprintf("%x", padded(groups))
}

// verifyECParityAndChecksums verifies the parity of all erasure-coded files with Hadoop's and
// Redoubt's shells. It also compares each file's checksum with a locally computed one.
func (s shellPair) verifyECParityAndChecksums(l ecLayout) {
	s.t.Helper()
	for path, data := range s.files {
		if !strings.HasPrefix(path, "/"+l.String()) {
			continue
		}
		require.Contains(s.t, s.requireSuccess(s.requireShellsAgree("debug verifyEC -file %s", path)), "All EC block group status: OK")
		if slices.Contains(l.boundaryFileSizes(), len(data)) && len(data) > 0 { // skip appended files, whose block group layout differs
			require.True(s.t, strings.HasSuffix(s.requireSuccess(s.runRedoubtShell("fs -checksum %s", path)), l.expectedMD5Checksum(data)+"\n"), path)
		}
	}
}

// checkDistCpAndBackup checks that the distcp and backup commands correctly copy an erasure-coded
// directory that has a replicated subdirectory.
func (s shellPair) checkDistCpAndBackup(dir string) {
	s.requireSuccess(s.runRedoubtShell("fs -mkdir %s/plain %[1]s/below", dir))
	s.requireSuccess(s.runHadoopShell("ec -setPolicy -path %s/plain -replicate", dir))
	s.requireSuccess(s.runRedoubtShell("fs -cp %s/ours1 %[1]s/plain/f", dir))
	s.requireSuccess(s.runRedoubtShell("fs -cp %s/plain/f %[1]s/below/f", dir))
	describe := func(root string) string {
		all := regexp.MustCompile(`\d+-\d+-\d+ \d+:\d+`).ReplaceAllString(s.requireSuccess(s.runRedoubtShell("fs -ls -R -e %s", root)), "")
		all += s.requireSuccess(
			s.runRedoubtShell("fs -checksum %s/ours6* %[1]s/*/f", root),
		) + s.requireSuccess(
			s.runHadoopShell("ec -getPolicy -path %s", root),
		)
		return strings.ReplaceAll(all, root+"/", "")
	}
	want, store := describe(dir), s.t.TempDir()
	s.requireSuccess(s.runRedoubtShell("distcp -prbe %s /kept", dir))
	require.Equal(s.t, want, describe("/kept"))
	s.requireSuccess(s.runRedoubtShell("distcp -pr %s /unstriped", dir))
	require.Equal(s.t, "3\n", s.requireSuccess(s.runRedoubtShell("fs -stat %%r /unstriped/ours1")), "the 1 of a striped file is no number of replicas")
	s.requireSuccess(s.runRedoubtShell("fs -appendToFile -n %s /unstriped/ours1", s.writeLocalFile([]byte("more"))))
	s.requireSuccess(s.runRedoubtShell("distcp -update -append /unstriped /kept"))
	require.Equal(s.t, string(s.files[dir+"/ours1"])+"more", s.requireSuccess(s.runHadoopShell("fs -cat /kept/ours1")))

	s.requireSuccess(s.runRedoubtShell("backup create %s --path %s", store, dir))
	s.requireSuccess(s.runRedoubtShell("backup restore %s --path %s --to /restored", store, dir))
	require.Equal(s.t, want, describe("/restored"))
}

// putFileWithInjectedFault writes a file with Redoubt's shell, and calls inject once the DataNodes
// have part of it.
func (s shellPair) putFileWithInjectedFault(path string, inject func()) {
	data := randomBytes(40<<20 + 77)
	cmd := exec.Command(programPath(s.t, "fs"), "-fs", s.c.uri, "-D", "dfs.blocksize=8388608", "-put", "-", path)
	out := new(bytes.Buffer)
	cmd.Env = append(os.Environ(), "HADOOP_USER_NAME="+currentUser(s.t), "HADOOP_CONF_DIR=")
	cmd.Stderr = out
	in, err := cmd.StdinPipe()
	require.NoError(s.t, err)
	require.NoError(s.t, cmd.Start())
	const before = 14 << 20        // write more than the shell buffers but less than a block group
	_, _ = in.Write(data[:before]) // ignore a write error: cmd.Wait reports the failure
	inject()
	_, _ = in.Write(data[before:])
	require.NoError(s.t, in.Close())
	require.NoError(s.t, cmd.Wait(), "%s", out)
	s.files[path] = data
}

func skipUnlessStripedTestsEnabled(t *testing.T) {
	if !*striped {
		t.Skip("-striped runs it")
	}
	programPath(t, "fs") // build now, so that no command waits for the compiler
	getHadoopShell(t)
}

// hadoopServerPIDs returns the process IDs of the Hadoop cluster in dir: the NameNode, then the
// DataNodes.
func hadoopServerPIDs(t *testing.T, dir string) (pids []int) {
	text, err := os.ReadFile(filepath.Join(dir, "pids"))
	require.NoError(t, err)
	for field := range strings.FieldsSeq(string(text)) {
		pid, err := strconv.Atoi(field)
		require.NoError(t, err)
		pids = append(pids, pid)
	}
	return pids
}

// smallJVMOptions reduces the footprint of Hadoop's servers when many run together.
const smallJVMOptions = "-Xmx256m -XX:TieredStopAtLevel=1 -XX:+UseSerialGC"

// ignoreLoadSetting lets a NameNode choose busy DataNodes, since a small cluster needs all of them.
const ignoreLoadSetting = "dfs.namenode.redundancy.considerLoad=false"

// Redoubt's client reads and writes striped files on a real Hadoop cluster, which requires a token
// for each internal block.
func TestRedoubtClientStripesFilesOnHadoop(t *testing.T) {
	skipUnlessStripedTestsEnabled(t)
	t.Setenv("JAVA_OPTS", smallJVMOptions)
	dir := t.TempDir()
	s := newShellPair(t, startHadoopInDir(t, dir, 5, "-D"+blockTokens, "-D"+ignoreLoadSetting))
	kill := func(datanode int) {
		require.NoError(t, syscall.Kill(hadoopServerPIDs(t, dir)[datanode], syscall.SIGKILL))
	}
	rs := ecLayout{"rs", 3, 2, 1 << 20}
	legacy := ecLayout{"rs-legacy", 3, 2, 64 << 10}
	xor := ecLayout{"xor", 2, 1, 1 << 20}
	t.Run("XOR", func(t *testing.T) {
		s := newShellPair(t, s.c)
		s.writeFilesWithBothShells(s.createECDir(xor), xor.boundaryFileSizes())
		s.verifyFilesWithBothShells()
		s.verifyECParityAndChecksums(xor)
	})
	for _, l := range []ecLayout{rs, legacy} {
		s.writeFilesWithBothShells(s.createECDir(l), l.boundaryFileSizes())
		s.verifyECParityAndChecksums(l)
	}
	s.verifyFilesWithBothShells()
	sums := s.compareFileChecksums()
	t.Run("Refusals", func(t *testing.T) { s.withTestingT(t).compareStripedCommandErrors("/" + rs.String()) })
	t.Run("Copies", func(t *testing.T) { s.withTestingT(t).checkDistCpAndBackup("/" + legacy.String()) })

	during := newShellPair(t, s.c)
	during.putFileWithInjectedFault("/"+rs.String()+"/during", func() {
		kill(2)
		kill(4)
	})
	during.verifyFilesWithBothShells()
	s.verifyFilesWithBothShells()
	require.Equal(t, sums, s.compareFileChecksums())
	kill(1)
	r := s.runRedoubtShell("fs -cat /%s/during", rs)
	require.Equal(t, 1, r.code)
	require.Contains(t, r.err, "are unrecoverable")
	t.Log(r.err)
}

// compareStripedCommandErrors checks that Hadoop's and Redoubt's shells print the same errors for
// commands that are invalid on striped files.
func (s shellPair) compareStripedCommandErrors(dir string) {
	s.requireSuccess(s.runRedoubtShell("fs -touchz /replicated"))
	for _, line := range []string{
		"fs -appendToFile doc.go %s/ours1", "fs -truncate 1 %s/ours1", "fs -setrep 2 %s/ours1",
		"fs -ls -e %s", "fs -count -e -v %s", "fs -du %s", "debug verifyEC -file %s", "debug verifyEC -file %s/nosuch", "debug verifyEC -file /replicated%.0s",
	} {
		s.requireShellsAgree(line, dir)
	}
	require.Equal(s.t, emptyOpenFilesListing, s.requireSuccess(s.runHadoopShell("dfsadmin -listOpenFiles")))
}

// Hadoop's shell writes a striped file to Redoubt, and Redoubt's shell reads it with two of its
// five internal blocks missing.
func TestStripedReadWithMissingBlocks(t *testing.T) {
	p := startProcessCluster(t, 5)
	s, data := newShellPair(t, p.cluster), randomBytes(7<<20+11)
	dir := s.createECDir(ecLayout{"rs", 3, 2, 1 << 20})
	s.requireSuccess(s.runHadoopShell("fs -put %s %s/f", s.writeLocalFile(data), dir))
	s.requireSuccess(s.runRedoubtShell("fs -mkdir /plain"))
	s.requireSuccess(s.runRedoubtShell("fs -touchz /plain/f"))
	s.requireShellsAgree("fs -ls -e / %s /plain", dir)
	s.requireShellsAgree("fs -count -e -v / %s %[1]s/f /plain/f", dir)
	p.killDataNode(t, 0)
	p.killDataNode(t, 3)
	require.True(t, s.requireSuccess(s.runRedoubtShell("fs -cat %s/f", dir)) == string(data))
}

// The Hadoop, Redoubt and Rust clients read each other's files under each erasure coding policy.
// Then one DataNode per parity unit is killed during a write, and all files must stay readable.
func TestThreeClientsReadEachOthersStripedFiles(t *testing.T) {
	skipUnlessStripedTestsEnabled(t)
	for _, l := range []ecLayout{{"rs", 6, 3, 1 << 20}, {"rs", 3, 2, 1 << 20}, {"rs-legacy", 6, 3, 1 << 20}, {"xor", 2, 1, 1 << 20}, {"rs", 10, 4, 1 << 20}, {"rs", 4, 3, 64 << 10}} {
		t.Run(l.String(), func(t *testing.T) {
			p := startProcessCluster(t, l.k+l.m, blockTokens)
			s := newShellPair(t, p.cluster)
			dir := s.createECDir(l)
			s.writeFilesWithBothShells(dir, l.boundaryFileSizes())
			s.runRustClient(l, "write")
			s.verifyFilesWithBothShells()
			s.verifyECParityAndChecksums(l)
			sums := s.compareFileChecksums()
			during := newShellPair(t, s.c)
			during.putFileWithInjectedFault(dir+"/during", func() {
				for i := range l.m {
					p.killDataNode(t, i)
				}
			})
			during.verifyFilesWithBothShells()
			s.verifyFilesWithBothShells()
			s.runRustClient(l, "read")
			require.Equal(t, sums, s.compareFileChecksums())
		})
	}
}

// runRustClient reads all test files with the Rust client hdfs-native. If mode is "write", it first
// writes files of several sizes. It does nothing for codecs other than "rs".
func (s shellPair) runRustClient(l ecLayout, mode string) {
	if l.codec != "rs" {
		return
	}
	py, err := pythonInterpreter()
	require.NoError(s.t, err)
	args := []string{"testdata/striped.py", s.c.uri}
	for _, size := range l.boundaryFileSizes() {
		if path, data := fmt.Sprint("/", l, "/native", size), randomBytes(size); mode == "write" {
			args, s.files[path] = append(args, "write", path, s.writeLocalFile(data)), data
		}
	}
	for path, data := range s.files {
		args = append(args, "read", path, s.writeLocalFile(data))
	}
	out, err := exec.Command(py, args...).CombinedOutput()
	require.NoError(s.t, err, "%s", out)
}

// TestStripedFilesWithTransferTools checks that distcp, backup, WebHDFS and HttpFS work with
// erasure-coded files on Redoubt.
func TestStripedFilesWithTransferTools(t *testing.T) {
	skipUnlessStripedTestsEnabled(t)
	p := startProcessCluster(t, 5)
	s, l := newShellPair(t, p.cluster), ecLayout{"rs", 3, 2, 64 << 10}
	dir := s.createECDir(l)
	s.writeFilesWithBothShells(dir, l.boundaryFileSizes())
	t.Run("Refusals", func(t *testing.T) { s.withTestingT(t).compareStripedCommandErrors(dir) })
	t.Run("Copies", func(t *testing.T) { s.withTestingT(t).checkDistCpAndBackup(dir) })
	require.Contains(
		t,
		userShell{t, nil}.mustRun(programPath(t, "fs"), "bench", "io", "--fs", s.c.uri, "--mib", "2", "--preads", "20", "--ec-policy", l.String()),
		l.String(),
	)

	gateway := exec.Command(programPath(t, "fs"), "-fs", s.c.uri, "httpfs", "--listen", "127.0.0.1:0")
	address := regexp.MustCompile(`127\.0\.0\.1:\d+`)
	servers := []string{s.c.http, address.FindString(waitForOutputLine(t, startProcess(t, gateway), regexp.MustCompile(`http://`), time.Minute))}
	data := randomBytes(7<<20 + 5)
	ask := func(method string, server int, query string, body []byte) string {
		url := fmt.Sprintf("http://%s/webhdfs/v1%s/web%d?user.name=%s&op=%s", servers[server], dir, server, currentUser(t), query)
		q, err := http.NewRequest(method, url, bytes.NewReader(body))
		require.NoError(t, err)
		q.Header.Set("Content-Type", "application/octet-stream")
		resp, err := http.DefaultClient.Do(q)
		require.NoError(t, err)
		defer resp.Body.Close()
		text, err := io.ReadAll(resp.Body)
		require.NoError(t, err)
		return string(text)
	}
	for i := range servers {
		ask("PUT", i, fmt.Sprint("CREATE&blocksize=", stripedBlockSize), data)
		s.files[fmt.Sprint(dir, "/web", i)] = data
		require.True(t, ask("GET", i, "OPEN", nil) == string(data))
		require.Contains(t, ask("GET", i, "GETFILECHECKSUM", nil), l.expectedMD5Checksum(data))
		require.Contains(t, ask("POST", i, "APPEND", data[:1]), "Append on EC file without new block is not supported")
	}
	s.verifyECParityAndChecksums(l)
	p.killDataNode(t, 1)
	p.killDataNode(t, 2)
	require.True(t, ask("GET", 1, "OPEN&offset=100000&length=6500000", nil) == string(data[100000:6600000]))
}

// Hadoop's shell and Redoubt's write and read striped files with block tokens, in an encryption
// zone and over encrypted connections. The test runs only if the -secure flag is also set.
func TestStripedFilesWithEncryption(t *testing.T) {
	skipUnlessStripedTestsEnabled(t)
	p := startSecureTransferCluster(t, t.TempDir(), []string{"--kms", "--datanodes", "5"}, blockTokens, encryptData, aesSuite)
	fs, data := programPath(t, "fs"), randomBytes(4<<20+1000)
	p.mustRun(fs, "key", "create", "k")
	p.runRedoubtShell("-mkdir", "/zone")
	p.mustRun(fs, "crypto", "-createZone", "-keyName", "k", "-path", "/zone")
	p.mustRun(fs, "ec", "-enablePolicy", "-policy", "RS-3-2-1024k")
	p.mustRun(fs, "ec", "-setPolicy", "-path", "/zone", "-policy", "RS-3-2-1024k")
	p.runRedoubtShell("-put", p.writeLocalFile(data), "/zone/ours")
	p.mustRun("./hadoop", "fs", "-cp", "/zone/ours", "/zone/hadoop")
	p.runRedoubtShell("-appendToFile", "-n", p.writeLocalFile(data[:999]), "/zone/hadoop")
	p.requireFileContents("/zone/hadoop", slices.Concat(data, data[:999]))
	require.Equal(t, string(data[len(data)-1024:]), p.runRedoubtShell("-tail", "/zone/ours"))
	require.True(t, p.runRedoubtShell("-cat", "/.reserved/raw/zone/ours") != string(data))
	require.Equal(t, p.mustRun("./hadoop", "fs", "-checksum", "/zone/hadoop"), p.runRedoubtShell("-checksum", "/zone/hadoop"))
	require.Contains(t, p.mustRun(fs, "debug", "verifyEC", "-file", "/zone/hadoop"), "All EC block group status: OK")
}

// Hadoop's balancer and Redoubt's move internal blocks to new DataNodes, and Hadoop's mover moves
// them to other storage types.
func TestStripedBlocksAreBalancedAndMoved(t *testing.T) {
	skipUnlessStripedTestsEnabled(t)
	l, data := ecLayout{"rs", 3, 2, 1 << 20}, randomBytes(60<<20+5)
	fill := func(t *testing.T, c cluster) shellPair {
		s := newShellPair(t, c)
		s.requireSuccess(s.runRedoubtShell("fs -put %s %s/f", s.writeLocalFile(data), s.createECDir(l)))
		return s
	}
	whole := func(t *testing.T, c cluster) {
		s := shellPair{t, c, map[string][]byte{fmt.Sprint("/", l, "/f"): data}}
		s.verifyFilesWithBothShells()
		s.verifyECParityAndChecksums(l)
		c.requireHealthyFsck(t)
	}
	settings := []string{
		"--capacity",
		"64m",
		"-D",
		"dfs.blocksize=1m",
		"-D",
		"dfs.namenode.redundancy.interval.seconds=20ms",
		"-D",
		"dfs.heartbeat.interval=50ms",
	}
	options := []string{
		"-D",
		"dfs.balancer.getBlocks.min-block-size=1",
		"-D",
		"dfs.heartbeat.interval=1s",
		"-D",
		"dfs.namenode.redundancy.interval.seconds=1s",
		"-threshold",
		"7",
	}
	for name, balance := range map[string]func(*testing.T, cluster) commandResult{
		"Hadoop's balancer": func(t *testing.T, c cluster) commandResult { return c.runToolInNewJVM(t, "balancer", options...) },
		"our balancer": func(t *testing.T, c cluster) commandResult {
			return c.runRedoubtTool(t, "root", "", "balancer", options...)
		},
	} {
		t.Run(name, func(t *testing.T) {
			dir := createClusterDirWithFiles(t, func(c cluster) { fill(t, c) }, append(settings, "--datanodes", "5")...)
			c := startRedoubtInDir(t, dir, append(settings, "--datanodes", "8")...)
			r := balance(t, c)
			require.Zero(t, r.code, "%s%s", r.out, r.err)
			waitForCondition(t, "all datanodes are about as full", time.Minute, func() bool {
				u := c.diskUsagePercents(t)
				return slices.Max(u)-slices.Min(u) < 13
			})
			t.Log("percent used:", c.diskUsagePercents(t))
			whole(t, c)
		})
	}
	t.Run("Hadoop's mover", func(t *testing.T) {
		c := startRedoubtInDir(t, t.TempDir(), append(settings, "--datanodes", "5", "--storage-types", "DISK,ARCHIVE")...)
		s := fill(t, c)
		s.requireSuccess(s.runHadoopShell("storagepolicies -setStoragePolicy -path /%s -policy COLD", l))
		require.Contains(t, s.requireSuccess(c.runToolInNewJVM(t, "mover", "-p", "/")), "Mover Successful")
		waitForCondition(t, "all units are on ARCHIVE", time.Minute, func() bool {
			places := c.requireHealthyFsck(t, "-files", "-blocks", "-locations")
			return strings.Contains(places, ",ARCHIVE]") && !strings.Contains(places, ",DISK]")
		})
		whole(t, c)
	})
}

// stripedContractFailures lists the contract tests that fail with erasure coding even on Hadoop,
// because striped files support neither hflush nor appending to the last block.
var stripedContractFailures = []string{
	"Append.testAppendToEmptyFile",
	"Append.testAppendToExistingFile",
	"Append.testBuilderAppendToEmptyFile",
	"Append.testBuilderAppendToExistingFile",
	"Append.testRenameFileBeingAppended",
	"Create.testSyncable",
	"PathHandle.testChanged",
	"PathHandle.testChangedAndMoved",
}

// TestStripedContractSuiteResultsMatchHadoop runs all contract suites with erasure coding, on
// Redoubt and on Hadoop. The same tests must fail on both.
func TestStripedContractSuiteResultsMatchHadoop(t *testing.T) {
	skipUnlessStripedTestsEnabled(t)
	classes := buildContractTestClassPath(t)
	const anyBlock = "dfs.namenode.fs-limits.min-block-size=0"
	for name, begin := range map[string]func(*testing.T) cluster{
		"Redoubt": func(t *testing.T) cluster { return startRedoubt(t, "--datanodes", "5", "-D", anyBlock) },
		"Hadoop": func(t *testing.T) cluster {
			t.Setenv("JAVA_OPTS", smallJVMOptions)
			return startHadoop(t, 5, "-D"+anyBlock, "-D"+ignoreLoadSetting)
		},
	} {
		t.Run(name, func(t *testing.T) {
			s, l := newShellPair(t, begin(t)), ecLayout{"rs", 3, 2, 1 << 10} // the suites write small files, with small blocks
			s.requireSuccess(s.runHadoopShell("fs -rmdir %s", s.createECDir(l)))
			s.requireSuccess(s.runHadoopShell("ec -setPolicy -path / -policy %s", l))
			args := append(slices.Clone(jvmFlags), "-Dcontract.fs="+s.c.uri, "-cp", classes, "org.junit.runner.JUnitCore")
			for _, suite := range contractTests {
				args = append(args, "org.apache.hadoop.fs.contract.hdfs.TestHDFSContract"+suite)
			}
			out, _ := exec.Command("java", args...).CombinedOutput() // some tests fail, so the exit status is ignored
			var failed []string
			for _, m := range regexp.MustCompile(`(?m)^\d+\) (\S+?)(?:\[.*\])?\(.*TestHDFSContract(\w+)\)`).FindAllStringSubmatch(string(out), -1) {
				failed = append(failed, m[2]+"."+m[1])
			}
			slices.Sort(failed)
			require.Equal(t, stripedContractFailures, slices.Compact(failed), "%s", summarizeJUnitFailures(string(out)))
			t.Log(regexp.MustCompile(`Tests run.*`).FindString(string(out)))
		})
	}
}
