package simulate

import (
	"context"
	"errors"
	"fmt"
	"io"
	"math/rand/v2"
	"net/http/httptest"
	"slices"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"redoubt/client"
	"redoubt/dfs"
	"redoubt/internal/namenode"
	"redoubt/internal/protocol"
	"redoubt/internal/test/deterministic"
	"redoubt/internal/test/faultfs"
	"redoubt/internal/test/long"
	"redoubt/internal/test/simnet"
	"redoubt/internal/web/fsck"
	"redoubt/vfs"
)

// recoveryFixture is a cluster with one file, /f, for lease recovery tests.
type recoveryFixture struct {
	*Cluster
	t          *testing.T
	ctx        context.Context
	client     *client.Client
	writer     *client.Writer
	writerHost *simnet.Host
	data       []byte // all bytes written to /f so far
}

// runRecoveryTest runs fn as a subtest on virtual time.
func runRecoveryTest(t *testing.T, name string, cfg Config, fn func(s *recoveryFixture)) {
	t.Run(name, func(t *testing.T) {
		deterministic.Run(t, 1, func(t *testing.T) {
			ctx, cancel := context.WithTimeout(context.Background(), 6*time.Hour)
			defer cancel()
			c, err := Start(ctx, cfg)
			require.NoError(t, err)
			defer func() { require.NoError(t, c.Close()) }()
			s := &recoveryFixture{Cluster: c, t: t, ctx: ctx, writerHost: c.Net.NewHost("10.0.1.1")}
			s.client, err = c.NewClient(c.Net.NewHost("10.0.1.2"))
			require.NoError(t, err)
			defer s.client.Close()
			fn(s)
		})
	})
}

// createOrAppendFile creates /f, or opens it for append if it has data.
func (f *recoveryFixture) createOrAppendFile() {
	c, err := f.NewClient(f.writerHost)
	require.NoError(f.t, err)
	if len(f.data) == 0 {
		f.writer, err = c.Create(f.ctx, "/f", client.CreateOptions{})
	} else {
		f.writer, err = c.Append(f.ctx, "/f", client.AppendOptions{})
	}
	require.NoError(f.t, err)
	w := f.writer
	f.t.Cleanup(func() {
		w.Abort()
		_ = c.Close() // an error is expected if the client's host was killed
	})
}

func (f *recoveryFixture) write(n int) {
	b := make([]byte, n)
	_, _ = rand.NewChaCha8([32]byte{byte(len(f.data))}).Read(b) // ChaCha8.Read never fails
	_, err := f.writer.Write(b)
	require.NoError(f.t, err)
	f.data = append(f.data, b...)
}

func (f *recoveryFixture) writeAndSync(n int, updateLength bool) {
	f.write(n)
	require.NoError(f.t, f.writer.Sync(updateLength))
}

// closeAndReopen makes the length of /f binding, and leaves the file open.
func (f *recoveryFixture) closeAndReopen() {
	require.NoError(f.t, f.writer.Close())
	f.createOrAppendFile()
}

func (f *recoveryFixture) killWriter() {
	f.writerHost.Kill(simnet.Reset)
	f.writer.Abort()
}

func (f *recoveryFixture) killNodes(parties ...*Node) {
	for _, p := range parties {
		f.Kill(p, simnet.Reset)
	}
}

func (f *recoveryFixture) restartNodes(parties ...*Node) {
	for _, p := range parties {
		require.NoError(f.t, f.Restart(f.ctx, p, 0))
	}
	time.Sleep(5 * time.Second) // wait for registrations and block reports
}

// failWithENOSPC fails the nodes' disk operations of one kind until the result is called.
func (f *recoveryFixture) failWithENOSPC(kind faultfs.Kind, nodes ...*Node) (end func()) {
	return f.addDiskRule(func(d *Disk, op faultfs.Op) diskOutcome {
		if op.Kind == kind && slices.Contains(nodes, d.Node) {
			return diskOutcome{err: syscall.ENOSPC}
		}
		return diskOutcome{}
	})
}

// cloneDataNodeDisk returns the current contents of a DataNode's disk.
func (f *recoveryFixture) cloneDataNodeDisk(i int) *vfs.Mem {
	return f.DataNodes[i].Disks[0].CloneCurrent()
}

// restartDataNodeWithOldDisk starts a dead DataNode on an earlier copy of its disk.
func (f *recoveryFixture) restartDataNodeWithOldDisk(i int, disk *vfs.Mem) {
	f.DataNodes[i].Disks[0].setContents(disk)
	require.NoError(f.t, f.Restart(f.ctx, f.DataNodes[i], 0))
	time.Sleep(5 * time.Second)
}

// recoverLease reports whether /f is closed within the timeout.
func (f *recoveryFixture) recoverLease(timeout time.Duration) bool {
	for end := time.Now().Add(timeout); time.Now().Before(end); time.Sleep(time.Second) {
		closed, err := f.client.RecoverLease(f.ctx, "/f")
		require.NoError(f.t, err)
		if closed {
			return true
		}
	}
	return false
}

func (f *recoveryFixture) requireWrittenDataReadable() {
	f.t.Helper()
	got, err := readFile(f.ctx, f.client, "/f")
	require.NoError(f.t, err)
	require.Len(f.t, got, len(f.data))
	require.Equal(f.t, f.data, got)
}

func (f *recoveryFixture) fileLength() int64 {
	st, err := f.client.Stat(f.ctx, "/f")
	require.NoError(f.t, err)
	return st.Length
}

func (f *recoveryFixture) lastBlock() *dfs.LocatedBlock {
	located, err := f.client.BlockLocations(f.ctx, "/f", 0, 1)
	require.NoError(f.t, err)
	return located.Last
}

// requireFsckStatus runs fsck without -openforwrite and requires the given status.
func (f *recoveryFixture) requireFsckStatus(status string) {
	f.t.Helper()
	require.Contains(f.t, f.runFsck(), "'/' is "+status)
}

func (f *recoveryFixture) runFsck() string {
	w := httptest.NewRecorder()
	fsck.Handler(fsck.Config{Source: f.NameNode()}).ServeHTTP(w, httptest.NewRequest("GET", "/fsck?ugi=root&path=/", nil))
	return w.Body.String()
}

func TestOutdatedReplicaDoesNotTruncateFile(t *testing.T) {
	long.SkipIfSampling(t)
	for _, restartNameNode := range []bool{false, true} {
		for _, synced := range []int{0, 700} { // number of bytes already synced when the outdated disk copy is taken
			// The fail function writes to /f, then kills the writer and all DataNodes. The first
			// DataNode restarts with an outdated copy of its disk.
			fail := func(s *recoveryFixture, reopen bool) {
				s.createOrAppendFile()
				s.writeAndSync(700, false)
				old := s.cloneDataNodeDisk(0)
				if synced == 0 {
					name := findReplica(s.t, old, "rbw")
					f, err := old.OpenWrite(name)
					require.NoError(s.t, err)
					require.NoError(s.t, f.Truncate(0))
					require.NoError(s.t, f.Close())
				}
				s.writeAndSync(2000, true)
				if reopen {
					s.closeAndReopen()
				}
				s.killWriter()
				s.killNodes(s.DataNodes...)
				if restartNameNode {
					s.killNodes(s.NameNodes[0])
					s.restartNodes(s.NameNodes[0])
				}
				s.restartDataNodeWithOldDisk(0, old)
			}
			name := fmt.Sprintf("restart=%v/old=%d/", restartNameNode, synced)
			runRecoveryTest(t, name+"all return", Config{Datanodes: 3}, func(s *recoveryFixture) {
				fail(s, false)
				s.restartNodes(s.DataNodes[1:]...)
				s.requireWrittenDataReadable()
				block := s.lastBlock().Block
				require.True(s.t, s.recoverLease(15*time.Second))
				require.Len(s.t, s.listHolders(block), 3, "redundancy is kept at every instant")
				s.requireWrittenDataReadable()
			})
			runRecoveryTest(t, name+"others return late", withDefaultTimers(3, 3), func(s *recoveryFixture) {
				fail(s, false)
				for _, n := range s.DataNodes[1:] {
					require.False(s.t, s.recoverLease(8*time.Second))
					s.restartNodes(n)
				}
				require.True(s.t, s.recoverLease(30*time.Second))
				s.requireWrittenDataReadable()
			})
			runRecoveryTest(t, name+"closed length", Config{Datanodes: 3}, func(s *recoveryFixture) {
				fail(s, true)
				require.False(s.t, s.recoverLease(22*time.Minute))
				s.requireFsckStatus("CORRUPT")
				s.restartNodes(s.DataNodes[1])
				require.True(s.t, s.recoverLease(30*time.Second))
				s.requireWrittenDataReadable()
				s.requireFsckStatus("HEALTHY")
			})
		}
	}
}

// findReplica returns the path of the only data file in a directory of a DataNode's disk.
func findReplica(t *testing.T, disk *vfs.Mem, dirName string) string {
	var found []string
	for dirs := []string{"/data"}; len(dirs) > 0; dirs = dirs[1:] {
		entries, err := disk.ReadDir(dirs[0])
		require.NoError(t, err)
		for _, e := range entries {
			name := dirs[0] + "/" + e.Name
			if e.Dir {
				dirs = append(dirs, name)
			} else if strings.Contains(name, "/"+dirName+"/") && !strings.Contains(e.Name, ".") {
				found = append(found, name)
			}
		}
	}
	require.Len(t, found, 1)
	return found[0]
}

// deleteReplicas restarts the given DataNodes after deleting their replica from the directory
// dirName.
func (f *recoveryFixture) deleteReplicas(dirName string, parties ...*Node) {
	time.Sleep(3 * time.Second) // until its checkpoint, the write-ahead log would restore the replica
	f.killNodes(parties...)
	for _, p := range parties {
		i := slices.Index(f.DataNodes, p)
		disk := f.cloneDataNodeDisk(i)
		require.NoError(f.t, disk.Remove(findReplica(f.t, disk, dirName)))
		p.Disks[0].setContents(disk)
		require.NoError(f.t, f.Restart(f.ctx, p, 0))
	}
	time.Sleep(2 * time.Second)
}

func TestRecoveryReportsLostData(t *testing.T) {
	for _, restartNameNode := range []bool{false, true} {
		restart := func(s *recoveryFixture) {
			if restartNameNode {
				s.killNodes(s.NameNodes[0])
				s.restartNodes(s.NameNodes[0])
			}
		}
		name := fmt.Sprintf("restart=%v/", restartNameNode)
		runRecoveryTest(t, name+"every replica is too short", withDefaultTimers(1, 1), func(s *recoveryFixture) {
			s.createOrAppendFile()
			s.writeAndSync(700, false)
			old := s.cloneDataNodeDisk(0)
			s.write(2000)
			s.closeAndReopen()
			s.killWriter()
			s.killNodes(s.DataNodes[0])
			s.restartDataNodeWithOldDisk(0, old)
			restart(s)
			s.requireFsckStatus("CORRUPT")
			require.True(s.t, s.recoverLease(15*time.Second))
			require.EqualValues(s.t, 2700, s.fileLength())
			s.requireFsckStatus("CORRUPT")
		})
		runRecoveryTest(t, name+"the last block is lost", Config{Datanodes: 1}, func(s *recoveryFixture) {
			s.createOrAppendFile()
			s.write(700)
			s.closeAndReopen()
			s.writeAndFlush(100)
			s.killWriter()
			s.deleteReplicas("rbw", s.DataNodes...)
			restart(s)
			require.True(s.t, s.recoverLease(15*time.Second))
			require.EqualValues(s.t, 700, s.fileLength())
			s.requireFsckStatus("CORRUPT")
		})
		runRecoveryTest(t, name+"a committed block is lost", Config{Datanodes: 1}, func(s *recoveryFixture) {
			s.createOrAppendFile()
			s.writeAndSync(BlockSize+700, false)
			s.requireFsckStatus("HEALTHY")
			s.killWriter()
			s.deleteReplicas("finalized", s.DataNodes...)
			restart(s)
			s.requireFsckStatus("CORRUPT")
			require.True(s.t, s.recoverLease(15*time.Second))
			require.EqualValues(s.t, BlockSize+700, s.fileLength())
			require.EqualValues(s.t, 1, s.NameNode().BlockStats().Blocks.Missing)
		})
	}
}

// After a NameNode restart, a last block without acknowledged data must not keep its file open once
// every DataNode has sent its block report.
func TestRecoveryDropsUnwrittenBlockAfterRestart(t *testing.T) {
	for _, policy := range []string{"", "XOR-2-1-1024k"} {
		runRecoveryTest(t, policy, withDefaultTimers(3, 3), func(s *recoveryFixture) {
			if policy != "" {
				require.NoError(s.t, s.client.Admin().EnableECPolicy(s.ctx, policy))
				require.NoError(s.t, s.client.SetECPolicy(s.ctx, "/", policy))
			}
			root := &protocol.Caller{User: User}
			_, err := s.NameNode().Create(s.ctx, root, &protocol.CreateRequest{
				Path: "/f", Holder: "writer", Flags: protocol.CreateFlagCreate, Replication: 3, BlockSize: 1 << 20})
			require.NoError(s.t, err)
			_, err = s.NameNode().AddBlock(s.ctx, root, &protocol.AddBlockRequest{Path: "/f", Holder: "writer"})
			require.NoError(s.t, err)
			s.killNodes(s.NameNodes[0], s.DataNodes[0])
			s.cyclePower(s.DataNodes[1:]...)
			s.restartNodes(s.NameNodes[0])
			require.False(s.t, s.recoverLease(15*time.Second), "the absent DataNode may have the block")
			s.restartNodes(s.DataNodes[0])
			require.True(s.t, s.recoverLease(15*time.Second))
			require.Zero(s.t, s.fileLength())
		})
	}
}

func TestReplacedPipelineSurvivesFailover(t *testing.T) {
	runRecoveryTest(t, "", Config{NameNodes: 3, Datanodes: 6}, func(s *recoveryFixture) {
		s.createOrAppendFile()
		s.write(100)
		require.NoError(s.t, s.writer.Close())
		time.Sleep(2 * time.Second)
		s.createOrAppendFile()
		s.writeAndSync(100, false)
		var first []*Node
		for _, loc := range s.lastBlock().Locs {
			first = append(first, s.DataNodes[slices.IndexFunc(s.DataNodes, func(p *Node) bool { return p.IP == loc.Node.IP })])
		}
		for _, p := range first {
			s.killNodes(p)
			s.writeAndSync(100, false)
			s.restartNodes(p)
		}
		s.killWriter()
		s.killNodes(s.Leader())
		time.Sleep(10 * time.Second)
		s.requireWrittenDataReadable()
		require.True(s.t, s.recoverLease(15*time.Second))
		s.requireWrittenDataReadable()
	})
}

// A transient error on every replica during a truncate must not require a restart.
func TestTruncateSurvivesDiskErrors(t *testing.T) {
	for name, kind := range map[string]faultfs.Kind{
		"write": faultfs.Write, "sync": faultfs.Sync, "truncate": faultfs.Truncate,
		"rename": faultfs.Rename, "syncdir": faultfs.SyncDir,
	} {
		for _, oneAway := range []bool{false, true} {
			runRecoveryTest(t, fmt.Sprintf("%s/away=%v", name, oneAway), Config{Datanodes: 2}, func(s *recoveryFixture) {
				s.createOrAppendFile()
				s.write(400)
				require.NoError(s.t, s.writer.Close())
				failing := s.DataNodes
				if oneAway {
					failing = s.DataNodes[:1]
					s.killNodes(s.DataNodes[1], s.NameNodes[0])
					s.restartNodes(s.NameNodes[0])
				}
				freeSpace := s.failWithENOSPC(kind, failing...)
				_, err := s.client.Truncate(s.ctx, "/f", 100)
				require.NoError(s.t, err)
				s.data = s.data[:100]
				time.Sleep(5 * time.Second)
				if oneAway {
					s.restartNodes(s.DataNodes[1]) // restart only the second DataNode; the first one's disk stays full
				} else {
					s.requireWrittenDataReadable()
					freeSpace()
				}
				time.Sleep(time.Minute)
				closed, err := s.client.IsFileClosed(s.ctx, "/f")
				require.NoError(s.t, err)
				require.True(s.t, closed)
				s.requireWrittenDataReadable()
			})
		}
	}
}

// Synced bytes survive a disk error that aborts the write of the only replica.
func TestRecoveryAfterWriterDiskError(t *testing.T) {
	for name, kind := range map[string]faultfs.Kind{"write": faultfs.Write, "sync": faultfs.Sync} {
		runRecoveryTest(t, name, Config{Datanodes: 1}, func(s *recoveryFixture) {
			s.createOrAppendFile()
			s.writeAndSync(700, false)
			freeSpace := s.failWithENOSPC(kind, s.DataNodes[0])
			s.write(700)
			require.Error(s.t, s.writer.Sync(false))
			s.killWriter()
			freeSpace()
			require.True(s.t, s.recoverLease(15*time.Second))
			require.GreaterOrEqual(s.t, s.fileLength(), int64(700))
			s.data = s.data[:s.fileLength()]
			s.killNodes(s.DataNodes[0])
			require.NoError(s.t, s.Restart(s.ctx, s.DataNodes[0], 1))
			time.Sleep(5 * time.Second)
			s.requireWrittenDataReadable()
		})
	}
}

func TestEmptyAppendLeavesReplicasUnchanged(t *testing.T) {
	runRecoveryTest(t, "", Config{Datanodes: 3}, func(s *recoveryFixture) {
		s.createOrAppendFile()
		s.write(100)
		require.NoError(s.t, s.writer.Close())
		before := s.lastBlock().Block
		s.createOrAppendFile()
		require.EqualValues(s.t, 100, s.writer.Size())
		require.NoError(s.t, s.writer.Sync(true))
		require.Len(s.t, s.listHolders(before), 3, "all are still finalized")
		require.NoError(s.t, s.writer.Close())
		require.Equal(s.t, before, s.lastBlock().Block)
		s.requireWrittenDataReadable()
	})
}

// A member that has been running since the allocation and has no replica proves that the block is
// empty.
func TestUnwrittenBlockIsDroppedAfterLossOfDataNode(t *testing.T) {
	cfg := Config{Datanodes: 2, NameNode: func(nn *namenode.Config) {
		nn.Leases.Soft = 5 * time.Second
		nn.Leases.Hard = 10 * time.Second
	}}
	runRecoveryTest(t, "", cfg, func(s *recoveryFixture) {
		root := &protocol.Caller{User: User}
		_, err := s.NameNode().Create(s.ctx, root, &protocol.CreateRequest{
			Path: "/f", Holder: "writer", Flags: protocol.CreateFlagCreate, Replication: 2, BlockSize: BlockSize})
		require.NoError(s.t, err)
		_, err = s.NameNode().AddBlock(s.ctx, root, &protocol.AddBlockRequest{Path: "/f", Holder: "writer"})
		require.NoError(s.t, err)
		s.killNodes(s.DataNodes[0])
		require.True(s.t, s.recoverLease(5*time.Second))
		require.NotContains(s.t, s.runFsck(), "UNPROVEN")
		require.Zero(s.t, s.fileLength())
	})
}

func TestUnfinishedSmallInternalBlockIsReplaced(t *testing.T) {
	runRecoveryTest(t, "", Config{Datanodes: 4}, func(s *recoveryFixture) {
		scheme, _ := lookUpScheme("xor-2-1")
		dir, err := scheme.createDir(s.ctx, s.client, 4)
		require.NoError(s.t, err)
		s.killNodes(s.DataNodes[3])
		time.Sleep(20 * time.Second)
		freeSpace := s.failWithENOSPC(faultfs.Sync, s.DataNodes[0])
		s.writer, err = s.client.Create(s.ctx, dir.Path+"/f", client.CreateOptions{})
		require.NoError(s.t, err)
		s.write(CellSize + 1)
		require.NoError(s.t, s.writer.Close())
		isUnfinished := func(name string) bool { return strings.Contains(name, "/rbw/") }
		require.NotEmpty(s.t, s.DataNodes[0].Disks[0].listFiles(isUnfinished))
		s.restartNodes(s.DataNodes[3])
		time.Sleep(2 * time.Minute)
		freeSpace()
		require.Empty(s.t, s.DataNodes[0].Disks[0].listFiles(isUnfinished))
	})
}

// A NameNode without complete blocks leaves safe mode before any DataNode has registered.
func TestWriterWaitsForDataNodesAfterNameNodeRestart(t *testing.T) {
	runRecoveryTest(t, "", Config{Datanodes: 1}, func(s *recoveryFixture) {
		s.createOrAppendFile()
		s.killNodes(s.NameNodes[0], s.DataNodes[0])
		s.restartNodes(s.NameNodes[0])
		time.AfterFunc(time.Second, func() { s.startInBackground(s.DataNodes[0]) })
		s.write(100)
		require.NoError(s.t, s.writer.Close())
		s.requireWrittenDataReadable()
	})
}

// corruptReplica silently changes the first byte of a DataNode's replica in the directory dirName.
func (f *recoveryFixture) corruptReplica(n *Node, dirName string) {
	disk := n.Disks[0].Current()
	name := findReplica(f.t, disk, dirName)
	intact, err := vfs.ReadFile(disk, name, BlockSize)
	require.NoError(f.t, err)
	corrupt := slices.Clone(intact)
	corrupt[0]++
	require.NoError(f.t, rewriteChangedSectors(disk, name, intact, corrupt))
}

func TestBlockDoesNotContinueOnCorruptReplicaAlone(t *testing.T) {
	writeMore := func(s *recoveryFixture) {
		_, err := s.writer.Write([]byte("more"))
		require.Error(s.t, errors.Join(err, s.writer.Close()))
	}
	for _, c := range []struct {
		name, dir string
		proceed   func(s *recoveryFixture)
	}{
		{"write", "rbw", writeMore},
		{"close", "rbw", func(s *recoveryFixture) { require.Error(s.t, s.writer.Close()) }},
		{"lease recovery", "rbw", (*recoveryFixture).killWriter},
		{"append", "finalized", func(s *recoveryFixture) {
			s.createOrAppendFile()
			writeMore(s)
		}},
		{"truncate", "finalized", func(s *recoveryFixture) {
			s.data = s.data[:700]
			_, err := s.client.Truncate(s.ctx, "/f", 700)
			require.NoError(s.t, err)
		}},
	} {
		for _, declaredDead := range []bool{false, true} {
			name := fmt.Sprintf("%s/dead=%v", c.name, declaredDead)
			runRecoveryTest(t, name, Config{Datanodes: 2}, func(s *recoveryFixture) {
				s.createOrAppendFile()
				s.writeAndSync(825, false)
				if c.dir == "finalized" {
					require.NoError(s.t, s.writer.Close())
				}
				s.killNodes(s.DataNodes[1])
				if declaredDead {
					s.waitForLiveDataNodes(1)
				}
				s.corruptReplica(s.DataNodes[0], c.dir)
				c.proceed(s)
				require.False(s.t, s.recoverLease(time.Minute))
				s.restartNodes(s.DataNodes[1])
				require.True(s.t, s.recoverLease(time.Minute))
				s.requireWrittenDataReadable()
			})
		}
	}
}

// waitForLiveDataNodes waits until the NameNode has declared all but n DataNodes dead.
func (f *recoveryFixture) waitForLiveDataNodes(n int) {
	for f.NameNode().BlockStats().Nodes.Live > n {
		time.Sleep(time.Second)
	}
}

func TestFlushedFileWithDeadPipelineDoesNotLookEmpty(t *testing.T) {
	runRecoveryTest(t, "", Config{Datanodes: 2}, func(s *recoveryFixture) {
		s.createOrAppendFile()
		s.write(825)
		require.NoError(s.t, s.writer.Flush())
		time.Sleep(time.Second) // wait for the incremental block reports
		s.killWriter()
		s.killNodes(s.DataNodes...)
		s.waitForLiveDataNodes(0)
		_, err := readFile(s.ctx, s.client, "/f")
		require.ErrorContains(s.t, err, "Cannot obtain block length")
		s.restartNodes(s.DataNodes...)
		s.requireWrittenDataReadable()
	})
}

func TestRecoveryKeepsCorruptReplicasIfThereIsNoOther(t *testing.T) {
	runRecoveryTest(t, "", Config{Datanodes: 2}, func(s *recoveryFixture) {
		s.createOrAppendFile()
		s.writeAndSync(825, false)
		s.killWriter()
		for _, n := range s.DataNodes {
			s.corruptReplica(n, "rbw")
		}
		require.True(s.t, s.recoverLease(15*time.Second))
		s.requireFsckStatus("CORRUPT")
		r, err := s.client.Open(s.ctx, "/f")
		require.NoError(s.t, err)
		defer r.Close()
		rest, err := io.ReadAll(io.NewSectionReader(r, 512, BlockSize))
		require.NoError(s.t, err)
		require.Equal(s.t, s.data[512:], rest)
	})
}

func TestCopyOnTruncateIsRepeatedAfterLostWrite(t *testing.T) {
	runRecoveryTest(t, "", Config{Datanodes: 2}, func(s *recoveryFixture) {
		s.createOrAppendFile()
		s.write(2000)
		require.NoError(s.t, s.writer.Close())
		require.NoError(s.t, s.client.Admin().AllowSnapshot(s.ctx, "/"))
		_, err := s.client.CreateSnapshot(s.ctx, "/", "s")
		require.NoError(s.t, err)
		end := s.addDiskRule(func(_ *Disk, op faultfs.Op) diskOutcome {
			if op.Kind == faultfs.Write && op.Len == 1234 {
				return diskOutcome{divert: func([]byte) {}}
			}
			return diskOutcome{}
		})
		_, err = s.client.Truncate(s.ctx, "/f", 1234)
		require.NoError(s.t, err)
		s.data = s.data[:1234]
		require.False(s.t, s.recoverLease(5*time.Second))
		end()
		require.True(s.t, s.recoverLease(time.Minute))
		s.requireWrittenDataReadable()
	})
}

func TestNewLeaderAwaitsDelayedReportsOfFlushedBlock(t *testing.T) {
	runRecoveryTest(t, "", Config{NameNodes: 3, Datanodes: 3}, func(s *recoveryFixture) {
		time.Sleep(time.Minute) // a NameNode that has just started waits anyway
		leader := s.Leader()
		partition := s.newInjection(Fault{})
		for _, standby := range cloneWithout(s.NameNodes, leader) {
			for _, n := range s.DataNodes {
				partition.blockLink(n.IP, standby.IP)
			}
		}
		s.createOrAppendFile()
		s.write(100)
		require.NoError(s.t, s.writer.Flush())
		s.killWriter()
		s.killNodes(leader)
		require.False(s.t, s.recoverLease(time.Second))
		partition.end()
		require.True(s.t, s.recoverLease(time.Minute))
		s.requireWrittenDataReadable()
	})
}

func TestFileWithLostPipelineStaysOpenUntilItIsGivenUp(t *testing.T) {
	runRecoveryTest(t, "", Config{NameNodes: 3, Datanodes: 4}, func(s *recoveryFixture) {
		s.createOrAppendFile()
		s.writeAndFlush(100)
		s.killWriter()
		for _, n := range s.pipeline() {
			s.destroyMachine(n)
		}
		require.False(s.t, s.recoverLease(time.Minute))
		s.requireFsckStatus("CORRUPT")
		require.Contains(s.t, s.runFsck(), "lease recovery is WAITING")
		closed, err := s.NameNode().ForceLeaseRecovery(s.ctx, fsckCaller, "/f")
		require.NoError(s.t, err)
		require.True(s.t, closed)
		require.Contains(s.t, s.runFsck(), "UNPROVEN length")
	})
}
