package admin

import (
	"bytes"
	"errors"
	"fmt"
	"io"
	"os"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"redoubt/client"
	"redoubt/dfs"
	"redoubt/internal/commands/cli"
	"redoubt/internal/minicluster"
	"redoubt/internal/namenode"
	"redoubt/internal/namenode/blockmanager"
	"redoubt/internal/protocol"
	"redoubt/internal/security/kms"
	"redoubt/internal/test/long"
)

// An operator gives up the only DataNode of three open files, and it returns after all.
func TestResolveLengthRestoresFlushedBytes(t *testing.T) {
	t.Parallel()
	c := minicluster.Start(t, minicluster.Config{Datanodes: 1, NameNode: func(cfg *namenode.Config) {
		cfg.Blocks.Liveness = blockmanager.Liveness{Heartbeat: 50 * time.Millisecond, Recheck: time.Hour, Stale: time.Second}
		cfg.Leases.Retry = 100 * time.Millisecond
	}})
	ctx, fs, root := t.Context(), c.Client(), &protocol.Caller{User: c.User()}
	debug := func(line string) (int, string) {
		var out strings.Builder
		env := &cli.Env{Stdout: &out, Stderr: &out, User: c.User()}
		code := Debug(ctx, env, append([]string{"-fs", c.URI()}, strings.Fields(line)...))
		return code, out.String()
	}
	read := func(path string) string {
		f, err := fs.Open(ctx, path)
		require.NoError(t, err)
		defer f.Close()
		data, err := io.ReadAll(f)
		require.NoError(t, err)
		return string(data)
	}
	paths := []string{"/same", "/changed", "/discarded"}
	for _, path := range paths {
		w, err := fs.Create(ctx, path, client.CreateOptions{Replication: 1})
		require.NoError(t, err)
		_, err = io.WriteString(w, "flushed")
		require.NoError(t, err)
		require.NoError(t, w.Flush())
		require.NoError(t, w.Abort())
	}
	c.DataNodeHandle(0).Kill()
	for _, path := range paths {
		require.Eventually(t, func() bool {
			code, _ := debug("forceRecoverLease -path " + path)
			return code == 0
		}, time.Minute, 50*time.Millisecond)
	}
	code, says := debug("resolveLength -path /same")
	require.NotZero(t, code)
	require.Contains(t, says, "stays unproven until these DataNodes have reported")

	require.NoError(t, c.DataNodeHandle(0).Restart(ctx))
	var changed []protocol.UnprovenBlock
	require.Eventually(t, func() bool {
		changed, _ = c.NameNode().ListUnprovenBlocks(root, "/changed")
		return len(changed[0].Longer) > 0 && len(changed[0].Awaited) == 0
	}, time.Minute, 10*time.Millisecond)
	w, err := fs.Append(ctx, "/changed", client.AppendOptions{})
	require.NoError(t, err)
	_, err = io.WriteString(w, "later")
	require.NoError(t, err)
	require.NoError(t, w.Close())

	for _, args := range []string{"/same", "/discarded -discard", "/", "/same"} {
		code, says = debug("resolveLength -path " + args)
		require.Zero(t, code, says)
	}
	require.Equal(t, "flushed", read("/same"))
	require.Equal(t, "later", read("/changed"))
	require.Equal(t, "flushed", read("/changed."+changed[0].Longer[0].Block.String()+".0-6"))
	require.Empty(t, read("/discarded"))
}

// One of two DataNodes returns with more bytes. The other may have still more.
func TestResolveLengthKeepsReplicaOfDeadDataNode(t *testing.T) {
	long.SkipUnlessEnabled(t)
	if testing.Short() {
		t.Skip("waits until DataNodes are dead")
	}
	t.Parallel()
	c := minicluster.Start(t, minicluster.Config{Datanodes: 2, NameNode: func(cfg *namenode.Config) {
		cfg.Blocks.Liveness = blockmanager.Liveness{Heartbeat: time.Second, Recheck: time.Second, Stale: 8 * time.Second}
		cfg.Leases.Retry = 100 * time.Millisecond
	}})
	ctx, fs := t.Context(), c.Client()
	debug := func(args ...string) (int, string) {
		var out strings.Builder
		code := Debug(ctx, &cli.Env{Stdout: &out, Stderr: &out, User: c.User()}, append([]string{"-fs", c.URI()}, args...))
		return code, out.String()
	}
	listUnproven := func() []protocol.UnprovenBlock {
		list, _ := c.NameNode().ListUnprovenBlocks(&protocol.Caller{User: c.User()}, "/f")
		return list
	}
	w, err := fs.Create(ctx, "/f", client.CreateOptions{Replication: 2})
	require.NoError(t, err)
	_, err = io.WriteString(w, "flushed")
	require.NoError(t, err)
	require.NoError(t, w.Flush())
	require.NoError(t, w.Abort())
	c.DataNodeHandle(0).Kill()
	c.DataNodeHandle(1).Kill()
	require.Eventually(t, func() bool {
		dead, _ := fs.Admin().DataNodeReport(ctx, dfs.ReportDead)
		if len(dead) < 2 {
			return false
		}
		code, _ := debug("forceRecoverLease", "-path", "/f")
		return code == 0
	}, time.Minute, 50*time.Millisecond)

	require.NoError(t, c.DataNodeHandle(0).Restart(ctx))
	require.Eventually(t, func() bool { return len(listUnproven()[0].Longer) > 0 }, time.Minute, 10*time.Millisecond)
	code, says := debug("resolveLength", "-path", "/f")
	require.Zero(t, code, says)
	require.Contains(t, says, "Restored bytes 0 to 6")
	require.Contains(t, says, "stays unproven")
	require.Len(t, listUnproven(), 1)

	// The second run finds the bytes in the file, and does not store them again.
	require.NoError(t, c.DataNodeHandle(1).Restart(ctx))
	require.Eventually(t, func() bool { return len(listUnproven()[0].Longer) == 2 && len(listUnproven()[0].Awaited) == 0 }, time.Minute, 10*time.Millisecond)
	code, says = debug("resolveLength", "-path", "/f")
	require.Zero(t, code, says)
	require.Equal(t, "The length of /f is final.\n", says)
	require.Empty(t, listUnproven())
}

func (o *operator) openSession() *adminSession {
	env, _, err := (&cli.Env{Stdout: io.Discard, Stderr: io.Discard, User: o.User()}).ParseGenericOptions(nil)
	o.must(err)
	a, err := openAdminSession(env, o.URI()+"/")
	o.must(err)
	o.t.Cleanup(a.close)
	return a
}

// awaitLongerReplicas waits until a file's only block has two live replicas and count longer ones.
func (o *operator) awaitLongerReplicas(path string, count int) (block protocol.UnprovenBlock) {
	o.eventually(func(t *assert.CollectT) {
		out, _ := o.runCommand("fs fsck " + path + " -files -blocks")
		require.Contains(t, out, "Live_repl=2")
		unproven, _ := o.NameNode().ListUnprovenBlocks(&protocol.Caller{User: o.User()}, path)
		require.Len(t, unproven, 1)
		require.Empty(t, unproven[0].Awaited)
		block = unproven[0]
		require.Len(t, block.Longer, count)
	})
	return block
}

// flushAndAbort appends data to a file, and leaves it open.
func (o *operator) flushAndAbort(path string, data []byte) {
	w, err := o.Client().Append(o.t.Context(), path, client.AppendOptions{})
	o.must(err)
	_, err = w.Write(data)
	o.must(errors.Join(err, w.Flush(), w.Abort()))
}

// recoverWithoutFirstDataNode stops both DataNodes. Only the second returns for the lease recovery,
// and its replica has shrunk to length bytes.
func (o *operator) recoverWithoutFirstDataNode(path string, length int64) {
	o.DataNodeHandle(0).Kill()
	o.DataNodeHandle(1).Kill()
	o.must(os.Truncate(o.findOnlyFile("data2/current/*/current/rbw/blk_*[0-9]"), length))
	o.startDataNode(1)
	o.eventually(func(t *assert.CollectT) {
		out, code := o.runCommand("fs debug forceRecoverLease -path " + path)
		require.Zero(t, code, out)
	})
}

// createLongerReplicas creates a file that has only the first kept bytes of each write. The first
// DataNode has a longer replica for each.
func (o *operator) createLongerReplicas(path string, kept int64, writes ...[]byte) (block protocol.UnprovenBlock) {
	o.put(path, 0, 2)
	for i, data := range writes {
		o.flushAndAbort(path, data)
		o.recoverWithoutFirstDataNode(path, int64(i+1)*kept)
		o.startDataNode(0)
		block = o.awaitLongerReplicas(path, i+1)
	}
	return block
}

func TestResolveLengthRestoresTheBytesOfEveryRecovery(t *testing.T) {
	long.SkipUnlessEnabled(t)
	t.Parallel()
	o := startOperator(t, remedyCluster{Config: withDataNodes(2), stale: 3 * time.Second})
	const kept = 512
	first, second := bytes.Repeat([]byte("1"), 2000), bytes.Repeat([]byte("2"), 2000)
	block := o.createLongerReplicas("/f", kept, first, second)

	// The first run has listed the replicas before the shorter one was reported.
	outdated := block
	outdated.Longer, outdated.Awaited = block.Longer[:1], []string{"late:9866"}
	o.must(o.openSession().resolveUnprovenBlock(t.Context(), &outdated, false))

	// Until its first sweep, a DataNode reports only upper bounds of the quarantined lengths.
	o.DataNodeHandle(0).Kill()
	o.startDataNode(0)
	o.awaitLongerReplicas("/f", 2)
	o.mustRun("fs debug resolveLength -path /f")
	o.files["/f"] = slices.Concat(first[:kept], second)
	o.files["/f."+block.Longer[1].Block.String()+".512-1999"] = first[kept:]
	o.checkFiles()
}

// Ciphertext is readable only at its own offset in its own file, so only one version can be restored.
func TestResolveLengthKeepsSecondVersionOfEncryptedFile(t *testing.T) {
	long.SkipUnlessEnabled(t)
	t.Parallel()
	o := startOperator(t, remedyCluster{Config: minicluster.Config{Datanodes: 2, KMS: true}, stale: 3 * time.Second})
	keys, err := kms.Open(o.KeyProvider(), kms.Options{User: o.User()})
	o.must(err)
	defer keys.Close()
	o.must(keys.CreateKey(t.Context(), kms.NewKey{Metadata: kms.Metadata{Name: "k"}}))
	o.must(o.Client().Mkdirs(t.Context(), "/zone", client.MkdirsOptions{}))
	o.must(o.Client().Admin().CreateEncryptionZone(t.Context(), "/zone", "k"))
	const kept = 512
	first, second := bytes.Repeat([]byte("1"), 2000), bytes.Repeat([]byte("2"), 2000)
	block := o.createLongerReplicas("/zone/f", kept, first, second)
	o.files["/zone/f"] = slices.Concat(first[:kept], second)

	for range 2 { // the second run still finds the replica
		out, code := o.runCommand("fs debug resolveLength -path /zone/f")
		require.NotZero(t, code, out)
		require.Contains(t, out, block.Longer[1].Block.String()+" holds another writer's version")
		o.checkFiles()
	}
	o.mustRun("fs debug resolveLength -path /zone/f -discard")
	o.checkFiles()
}

// The NameNode accepts a length while a DataNode is excluded. That DataNode then returns with more
// bytes, and the block has another unproven recovery before anyone restores them.
func TestResolveLengthRestoresBytesFromBeforeAnAcceptedLength(t *testing.T) {
	long.SkipUnlessEnabled(t)
	t.Parallel()
	o := startOperator(t, remedyCluster{Config: withDataNodes(2), stale: 3 * time.Second})
	const kept = 512
	first, second := bytes.Repeat([]byte("1"), 2000), bytes.Repeat([]byte("2"), 2000)
	o.put("/f", 0, 2)
	o.flushAndAbort("/f", first)
	o.recoverWithoutFirstDataNode("/f", kept)
	o.writeExcludeFile(o.dataNodeAddr(0))
	o.mustRun("fs dfsadmin -refreshNodes")
	o.eventually(func(t *assert.CollectT) {
		unproven, err := o.NameNode().ListUnprovenBlocks(&protocol.Caller{User: o.User()}, "/f")
		require.NoError(t, err)
		require.Empty(t, unproven)
	})
	o.writeExcludeFile("")
	o.mustRun("fs dfsadmin -refreshNodes")
	o.startDataNode(0)
	replica := o.awaitLongerReplicas("/f", 1).Longer[0]

	o.flushAndAbort("/f", second)
	o.recoverWithoutFirstDataNode("/f", 2*kept)
	o.startDataNode(0)
	o.awaitLongerReplicas("/f", 2)
	o.mustRun("fs debug resolveLength -path /f")
	o.files["/f"] = slices.Concat(first[:kept], second)
	o.files["/f."+replica.Block.String()+".512-1999"] = first[kept:]
	o.checkFiles()
}

func TestResolveLengthChangesNeitherARewrittenFileNorEarlierResults(t *testing.T) {
	long.SkipUnlessEnabled(t)
	t.Parallel()
	o := startOperator(t, remedyCluster{Config: withDataNodes(2), stale: 3 * time.Second})
	const kept = 512
	flushed := bytes.Repeat([]byte("1"), 2000)
	block := o.createLongerReplicas("/f", kept, flushed)
	_, err := o.Client().Truncate(t.Context(), "/f", 0)
	o.must(err)
	o.files["/f"] = bytes.Repeat([]byte("2"), kept)
	w, err := o.Client().Append(t.Context(), "/f", client.AppendOptions{})
	o.must(err)
	_, err = w.Write(o.files["/f"])
	o.must(errors.Join(err, w.Close()))

	a, replica := o.openSession(), block.Longer[0]
	o.must(a.restoreLongerReplica(t.Context(), &block, &replica, block.Length, false))
	shorter, unreadable := replica, replica
	shorter.Length--
	o.must(a.restoreLongerReplica(t.Context(), &block, &shorter, block.Length, false))
	saved := "/f." + replica.Block.String() + ".512-1999"
	unreadable.Locs = nil
	require.Error(t, a.saveReplica(t.Context(), saved, &unreadable, kept))
	o.files[saved] = flushed[kept:]
	o.checkFiles()
}

func TestResolveLengthSavesIntactBytesOfACorruptReplica(t *testing.T) {
	long.SkipUnlessEnabled(t)
	t.Parallel()
	o := startOperator(t, remedyCluster{Config: withDataNodes(2), stale: 3 * time.Second})
	const kept = 65536
	flushed := bytes.Repeat([]byte("1"), 70000)
	o.put("/f", 0, 2)
	o.flushAndAbort("/f", flushed)
	_, err := o.Client().SetReplication(t.Context(), "/f", 1) // so that no repair displaces the replica
	o.must(err)
	o.recoverWithoutFirstDataNode("/f", kept)
	o.startDataNode(0)
	var replica dfs.LocatedBlock
	o.eventually(func(t *assert.CollectT) {
		unproven, err := o.NameNode().ListUnprovenBlocks(&protocol.Caller{User: o.User()}, "/f")
		require.NoError(t, err)
		require.Empty(t, unproven[0].Awaited)
		require.NotEmpty(t, unproven[0].Longer)
		replica = unproven[0].Longer[0]
	})
	o.corruptLargeFiles("data1")
	o.mustRun("fs debug resolveLength -path /f")
	o.files["/f"] = flushed[:kept]
	o.files["/f."+replica.Block.String()+".65536-69999"] = flushed[kept:]
	o.checkFiles()
}

// The replica is corrupt when its DataNode returns, so that it seems to be the shorter one. It is
// then deleted, or displaced by a repair.
func TestResolveLengthSavesEveryIntactRangeOfAReturningReplica(t *testing.T) {
	long.SkipUnlessEnabled(t)
	t.Parallel()
	for name, replication := range map[string]uint16{"deleted": 1, "displaced": 2} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			o := startOperator(t, remedyCluster{Config: withDataNodes(2), stale: 3 * time.Second})
			const kept = 1024
			flushed := bytes.Repeat([]byte("1234567"), 30000)
			o.put("/f", 0, 2)
			o.flushAndAbort("/f", flushed)
			_, err := o.Client().SetReplication(t.Context(), "/f", replication)
			o.must(err)
			o.recoverWithoutFirstDataNode("/f", kept)
			file := o.findOnlyFile("data1/current/*/current/rbw/blk_*[0-9]")
			damaged := bytes.Clone(flushed)
			damaged[5], damaged[4096], damaged[4096+512] = 0, 0, 0
			o.must(os.WriteFile(file, damaged, 0o600))
			o.startDataNode(0)
			var replica dfs.LocatedBlock
			o.eventually(func(t *assert.CollectT) {
				unproven, err := o.NameNode().ListUnprovenBlocks(&protocol.Caller{User: o.User()}, "/f")
				require.NoError(t, err)
				require.Len(t, unproven, 1)
				require.Len(t, unproven[0].Longer, 1)
				replica = unproven[0].Longer[0]
			})

			for range 2 {
				out, code := o.runCommand("fs debug resolveLength -path /f")
				require.NotZero(t, code, out)
				require.Contains(t, out, "1024 of the extra bytes of /f")
			}
			o.mustRun("fs debug resolveLength -path /f -discard")
			o.files["/f"] = flushed[:kept]
			o.files["/f."+replica.Block.String()+".1024-4095"] = flushed[kept:4096]
			o.files["/f."+replica.Block.String()+".5120-209999"] = flushed[5120:]
			o.checkFiles()
		})
	}
}

func TestResolveLengthCombinesCorruptCopies(t *testing.T) {
	long.SkipUnlessEnabled(t)
	t.Parallel()
	o := startOperator(t, remedyCluster{Config: withDataNodes(2)})
	const kept = 1024
	data := bytes.Repeat([]byte("1234567"), 1000)
	o.put("/f", 0, 2)
	o.flushAndAbort("/f", data)
	located, err := o.Client().BlockLocations(t.Context(), "/f", 0, int64(len(data)))
	o.must(err)
	require.Len(t, located.Blocks[0].Locs, 2)

	// The open replicas stand in for the longer ones of a file with their first bytes.
	block := protocol.UnprovenBlock{Path: "/g", Length: kept}
	for i, offset := range []int{2048, len(data) - 1} {
		damaged := bytes.Clone(data)
		damaged[offset] = 0
		o.must(os.WriteFile(o.findOnlyFile(fmt.Sprintf("data%d/current/*/current/rbw/blk_*[0-9]", i+1)), damaged, 0o600))
		replica := located.Blocks[0]
		replica.Length, replica.Locs = int64(len(data)), replica.Locs[i:i+1]
		block.Longer = append(block.Longer, replica)
	}
	w, err := o.Client().Create(t.Context(), "/g", client.CreateOptions{Replication: 2})
	o.must(err)
	_, err = w.Write(data[:kept])
	o.must(errors.Join(err, w.Close()))

	o.must(o.openSession().restoreLongerReplicas(t.Context(), &block))
	_, err = o.Client().Delete(t.Context(), "/f", false)
	o.must(err)
	o.files = map[string][]byte{"/g": data[:6656], "/g." + located.Blocks[0].Block.String() + ".6656-6999": data[6656:]}
	o.checkFiles()
}

// Another writer has filled exactly the place of the corrupt bytes.
func TestResolveLengthAppendsNothingAfterAGapToAnEncryptedFile(t *testing.T) {
	long.SkipUnlessEnabled(t)
	t.Parallel()
	cfg := withDataNodes(2)
	cfg.KMS = true
	o := startOperator(t, remedyCluster{Config: cfg, stale: 3 * time.Second})
	keys, err := kms.Open(o.KeyProvider(), kms.Options{User: o.User()})
	o.must(err)
	defer keys.Close()
	o.must(keys.CreateKey(t.Context(), kms.NewKey{Metadata: kms.Metadata{Name: "k"}}))
	o.must(o.Client().Mkdirs(t.Context(), "/zone", client.MkdirsOptions{}))
	o.must(o.Client().Admin().CreateEncryptionZone(t.Context(), "/zone", "k"))
	first, second := bytes.Repeat([]byte("1"), 2000), bytes.Repeat([]byte("2"), 512)
	o.createLongerReplicas("/zone/f", 512, first)
	w, err := o.Client().Append(t.Context(), "/zone/f", client.AppendOptions{})
	o.must(err)
	_, err = w.Write(second)
	o.must(errors.Join(err, w.Close()))
	file := o.findOnlyFile("data1/current/*/current/aside/blk_*[0-9]")
	data, err := os.ReadFile(file)
	o.must(err)
	data[600] ^= 1
	o.must(os.WriteFile(file, data, 0o600))

	out, code := o.runCommand("fs debug resolveLength -path /zone/f")
	require.NotZero(t, code, out)
	require.Contains(t, out, "follow corrupt bytes")
	o.mustRun("fs debug resolveLength -path /zone/f -discard")
	o.files["/zone/f"] = append(first[:512], second...)
	o.checkFiles()
}
