package namenode

import (
	"errors"
	"fmt"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"redoubt/dfs"
	"redoubt/internal/namenode/journal"
	"redoubt/internal/namenode/namespace"
	"redoubt/internal/namenode/namespace/op"
	"redoubt/internal/protocol"
	"redoubt/internal/test/long"
	"redoubt/internal/test/powercut"
	"redoubt/internal/wire/control"
	"redoubt/vfs"
)

func (tc *testCluster) mustRollback(req control.RollbackRequest) *control.RollbackReply {
	tc.t.Helper()
	reply, err := tc.Rollback(ctx, asUser("root"), &req)
	require.NoError(tc.t, err)
	return reply
}

// TestRestorePointsSupportReadsAndRollback creates restore points, reads through them, and rolls
// back and forward.
func TestRestorePointsSupportReadsAndRollback(t *testing.T) {
	r := newTestCluster(t, 3)
	blocks := r.writeFile("/a/f", 1<<20, 100)
	require.NoError(t, r.CreateRestorePoint(ctx, asUser("root"), "p"))
	_, err := r.Delete(ctx, asUser("root"), "/a", true)
	require.NoError(t, err)
	r.writeFile("/b", 7)
	require.Equal(t, []string{"p"}, r.listNames("/.points"))
	require.Equal(t, []string{"f"}, r.listNames("/.points/p/a"))
	require.Equal(t, []int{3, 3}, r.replicaCounts("/.points/p/a/f"))
	require.Equal(t, []string{"b"}, r.listNames("/"))
	_, err = r.Create(ctx, asUser("root"), newCreateRequest("/.points/p/x", "w"))
	require.True(t, dfs.Is(err, dfs.SnapshotAccess), err)
	_, err = r.Mkdirs(ctx, asUser("root"), "/.points", 0o755, true)
	require.Error(t, err)

	dry := r.mustRollback(control.RollbackRequest{Name: "p", DryRun: true})
	require.Equal(t, 3, dry.Total, "%v", dry.Changes)
	require.Equal(t, []string{"b"}, r.listNames("/"))
	undo := r.mustRollback(control.RollbackRequest{Name: "p"}).Undo
	require.Equal(t, []string{"a"}, r.listNames("/"))
	require.Equal(t, []int{3, 3}, r.replicaCounts("/a/f"))
	require.Equal(t, []string{undo, "p"}, r.listNames("/.points"))
	r.restartAndVerifyState()
	for _, d := range r.nodes {
		d.sendBlockReport(blocks...)
	}
	r.mustRollback(control.RollbackRequest{Name: undo})
	require.Equal(t, []string{"b"}, r.listNames("/"))
	for _, p := range r.listNames("/.points") {
		require.NoError(t, r.DeleteRestorePoint(ctx, asUser("root"), p))
	}
	require.EqualValues(t, 1, r.NamespaceCounts().Blocks)
}

func TestInvalidRestorePointOpsFail(t *testing.T) {
	r := newTestCluster(t, 0)
	root := asUser("root")
	require.NoError(t, r.CreateRestorePoint(ctx, root, "p"))
	for name, want := range map[string]string{
		"p": `There is already a restore point "p"`, "a/b": "Invalid restore point name", "": "needs a name", "@5": "does not begin with @", ".": "Invalid restore point name", ".snapshot": "Invalid restore point name",
	} {
		err := r.CreateRestorePoint(ctx, root, name)
		require.ErrorContains(t, err, want, "%q", name)
	}
	require.ErrorContains(t, r.DeleteRestorePoint(ctx, root, "q"), `There is no restore point "q"`)
	require.True(t, dfs.Is(r.CreateRestorePoint(ctx, asUser("alice"), "x"), dfs.Permission))
	_, err := r.ListRestorePoints(asUser("alice"))
	require.True(t, dfs.Is(err, dfs.Permission))
	_, err = r.Rollback(ctx, asUser("alice"), &control.RollbackRequest{Name: "p"})
	require.True(t, dfs.Is(err, dfs.Permission))
	_, err = r.Rollback(ctx, root, &control.RollbackRequest{Name: "q"})
	require.ErrorContains(t, err, "or it was deleted")
	_, err = r.Rollback(ctx, root, &control.RollbackRequest{TxID: 1})
	require.ErrorContains(t, err, "There is no restore point that old")

	r.mkdir("root", "/new", 0o755)
	r.mustCreateSnapshot("/new", "s")
	_, err = r.Rollback(ctx, root, &control.RollbackRequest{Name: "p"})
	require.ErrorContains(t, err, "The directory /new has snapshots and did not exist")
	_, err = r.SetSafeMode(ctx, root, dfs.SafeModeEnter)
	require.NoError(t, err)
	_, err = r.Rollback(ctx, root, &control.RollbackRequest{Name: "p"})
	require.True(t, dfs.Is(err, dfs.SafeMode), err)
}

// Over several hours, each periodic restore point can be read and rolled back to, and restore
// points older than the history window are freed.
func TestOnlyRecentRestorePointsAreKept(t *testing.T) {
	long.SkipIfSampling(t)
	synctest.Test(t, func(t *testing.T) {
		r := newTestCluster(t, 3, func(c *Config) {
			c.Files.History = RestorePointConfig{Window: 3 * time.Hour, Step: 10 * time.Minute}
		})
		defer r.stop()
		for i := range 5 {
			r.writeFile(fmt.Sprintf("/d/f%d", i), 10)
			r.advanceTime(20 * time.Minute)
		}
		_, err := r.Delete(ctx, asUser("root"), "/d", true)
		require.NoError(t, err)
		require.Equal(t, []string{"f0", "f1", "f2", "f3", "f4"}, r.listNames("/.points/@1s/d"), "from just before the delete")
		require.Equal(t, []string{"f0", "f1"}, r.listNames("/.points/@65m/d"))
		r.mustRollback(control.RollbackRequest{Time: time.Now().Add(-65 * time.Minute).UnixMilli()})
		require.Equal(t, []string{"f0", "f1"}, r.listNames("/d"))
		points, err := r.ListRestorePoints(asUser("root"))
		require.NoError(t, err)
		require.Less(t, len(points), 9, "%v", points)
		for _, p := range points {
			if !p.Auto {
				require.NoError(t, r.DeleteRestorePoint(ctx, asUser("root"), p.Name))
			}
		}
		r.advanceTime(4 * time.Hour)
		points, err = r.ListRestorePoints(asUser("root"))
		require.NoError(t, err)
		require.Len(t, points, 1, "%v", points)
		require.EqualValues(t, 2, r.NamespaceCounts().Blocks, "the rest is freed")
	})
}

// A file is written and deleted between two periodic restore points. The namespace can still be
// read at, and rolled back to, a transaction at which the file existed.
func TestRollbackToAnyTransaction(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r := newTestCluster(t, 3, func(c *Config) { c.Files.History = RestorePointConfig{Window: 3 * time.Hour, Step: time.Hour} })
		defer r.stop()
		r.mkdir("root", "/d", 0o755)
		r.advanceTime(2 * time.Second)
		blocks := r.writeFile("/d/f", 1<<20, 100)
		there := r.LastTxID()
		began := time.Now()
		r.advanceTime(3 * time.Second)
		_, err := r.Delete(ctx, asUser("root"), "/d/f", false)
		require.NoError(t, err)
		r.writeFile("/d/g", 5)
		path := fmt.Sprintf("/.points/@%d/d", there)
		require.Equal(t, []string{"f"}, r.listNames(path))
		require.Equal(t, []int{3, 3}, r.replicaCounts(path+"/f"))
		require.Empty(t, r.listNames(fmt.Sprintf("/.points/@%d/d", there-dfs.TxID(len(blocks))-2)), "before it was made")

		_, err = r.journal.Checkpoint(ctx)
		require.NoError(t, err)
		r.restartAndVerifyState()
		for _, d := range r.nodes {
			d.sendBlockReport(blocks...)
		}
		r.advanceTime(time.Minute)
		require.Equal(t, []string{"f"}, r.listNames("/.points/@"+began.Add(time.Second).In(time.Local).Format("2006-01-02T15.04.05")+"/d"))
		_, err = r.Rollback(ctx, asUser("root"), &control.RollbackRequest{TxID: 1 << 40})
		require.ErrorContains(t, err, "The last transaction is")
		undo := r.mustRollback(control.RollbackRequest{TxID: there}).Undo
		require.Equal(t, []string{"f"}, r.listNames("/d"))
		require.Equal(t, []int{3, 3}, r.replicaCounts("/d/f"))
		r.advanceTime(time.Second)
		r.mustRollback(control.RollbackRequest{Name: undo})
		require.Equal(t, []string{"g"}, r.listNames("/d"))
		r.readNamespace(func(ns *namespace.State) { require.NoError(t, ns.CheckInvariants()) })
	})
}

// Requests for a past state fail if the transaction is outside the history window or in the future,
// or if the NameNode is not accepting mutations.
func TestUnavailableTransactionsAreRejected(t *testing.T) {
	long.SkipIfSampling(t)
	synctest.Test(t, func(t *testing.T) {
		r := newTestCluster(t, 3, func(c *Config) { c.Files.History = RestorePointConfig{Window: time.Hour, Step: 10 * time.Minute} })
		defer r.stop()
		root := asUser("root")
		r.mkdir("root", "/a", 0o755)
		r.advanceTime(2 * time.Second)
		old := r.LastTxID()
		r.mkdir("root", "/b", 0o755)
		held := r.LastTxID()
		r.mkdir("root", "/c", 0o755)
		refused := func(txid dfs.TxID, want string) {
			t.Helper()
			_, err := r.Listing(root, fmt.Sprintf("/.points/@%d/", txid), "", false)
			require.ErrorContains(t, err, want)
			_, err = r.Rollback(ctx, root, &control.RollbackRequest{TxID: txid})
			require.ErrorContains(t, err, want)
		}
		require.Equal(t, []string{"a", "b"}, r.listNames(fmt.Sprintf("/.points/@%d", held)))
		_, err := r.SetSafeMode(ctx, root, dfs.SafeModeEnter)
		require.NoError(t, err)
		last := r.LastTxID()
		refused(held+1, fmt.Sprintf("Cannot look up transaction %d. Name node is in safe mode.", held+1))
		require.Equal(t, []string{"a", "b"}, r.listNames(fmt.Sprintf("/.points/@%d", held)), "it was looked up before")
		require.Equal(t, last, r.LastTxID())
		_, err = r.SetSafeMode(ctx, root, dfs.SafeModeLeave)
		require.NoError(t, err)
		refused(1<<40, "The last transaction is ")
		for range 4 {
			r.advanceTime(30 * time.Minute)
			r.mkdir("root", fmt.Sprint("/later", r.LastTxID()), 0o755)
		}
		refused(old, "There is no restore point that old")
	})
}

// Rollbacks in the same millisecond run one after another, and each can be undone.
func TestRollbacksInSameMillisecond(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r := newTestCluster(t, 3)
		defer r.stop()
		r.mkdir("root", "/a", 0o755)
		require.NoError(t, r.CreateRestorePoint(ctx, asUser("root"), "p"))
		r.mkdir("root", "/b", 0o755)
		const n = 5
		undo := make(chan string, n)
		for range n {
			go func() {
				reply, err := r.Rollback(ctx, asUser("root"), &control.RollbackRequest{Name: "p"})
				if !assert.NoError(t, err) {
					reply = &control.RollbackReply{}
				}
				undo <- reply.Undo
			}()
		}
		names := map[string]int{}
		for range n {
			names[fmt.Sprint(r.listNames("/.points/"+<-undo))]++
		}
		require.Equal(t, map[string]int{"[a b]": 1, "[a]": n - 1}, names)
		require.Equal(t, []string{"a"}, r.listNames("/"))
	})
}

// When restore points exceed their space limit, the oldest ones are dropped.
func TestRestorePointsRespectSpaceLimit(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r := newTestCluster(t, 0, func(c *Config) {
			c.Files.History = RestorePointConfig{Window: 3 * time.Hour, Step: time.Minute, Space: 1}
		})
		defer r.stop()
		// Set the capacity before any DataNode joins, because the restore points' space limit is
		// based on the highest capacity that the cluster has had.
		r.nodeCapacity = 500 << 20
		for range 3 {
			r.addDataNode()
		}
		heldBytes := func() (held int64) {
			r.readNamespace(func(ns *namespace.State) { _, held = ns.RestorePointUsage() })
			return held
		}
		for i := range 6 {
			r.writeFile("/f", 1<<20, 1<<20)
			r.advanceTime(2 * time.Minute)
			_, err := r.Delete(ctx, asUser("root"), "/f", false)
			require.NoError(t, err)
			require.LessOrEqual(t, heldBytes(), int64(6*(i+1))<<20)
		}
		r.advanceTime(2 * time.Minute)
		held := heldBytes()
		require.LessOrEqual(t, held, int64(15<<20))
		require.Positive(t, held)
	})
}

// TestRollbackIsAtomicAcrossCrashes simulates a power failure at every I/O of a rollback. The
// namespace is either unchanged or fully rolled back, and an acknowledged rollback is durable.
func TestRollbackIsAtomicAcrossCrashes(t *testing.T) {
	open := func(fs vfs.FS) (*journal.Journal, *namespace.State, error) {
		ns := namespace.New(namespace.Options{})
		j, err := journal.Open(
			ctx,
			journal.Options{FS: fs, Dirs: []string{"/name"}, Machine: newStateMachineWithoutServices(ns), NoFinalCheckpoint: true, FillChunk: -1},
		)
		if errors.Is(err, vfs.ErrPowerOff) {
			err = vfs.ErrPowerOff
		}
		return j, ns, err
	}
	do := func(j *journal.Journal, o op.Op) error {
		_, _, err := j.Propose(ctx, op.Encode(nil, o))
		if errors.Is(err, vfs.ErrPowerOff) {
			err = vfs.ErrPowerOff
		}
		return err
	}
	mkdir := func(name string) op.Op {
		return &op.Mkdirs{Parent: dfs.RootInodeID, Names: []string{name}, Mode: 0o755, Owner: "u"}
	}
	point := op.DirSnapshot{Action: op.SnapshotCreate, Dir: dfs.RootInodeID, Name: "p", Flags: op.SnapshotPoint}
	powercut.ForEachCrashPoint(t, func() powercut.Scenario {
		acknowledged := false
		return powercut.Scenario{
			Setup: func(fs vfs.FS) error {
				if _, err := Format(fs, []string{"/name"}, "", false); err != nil {
					return err
				}
				j, _, err := open(fs)
				if err != nil {
					return err
				}
				for _, o := range []op.Op{mkdir("a"), &point, &op.Delete{Parent: dfs.RootInodeID, Name: "a"}, mkdir("b")} {
					if err := do(j, o); err != nil {
						return err
					}
				}
				return j.Close()
			},
			Run: func(fs vfs.FS) error {
				j, _, err := open(fs)
				if err != nil {
					return err
				}
				back := point
				back.Action, back.NewName = op.SnapshotRollback, "undo"
				err = do(j, &back)
				acknowledged = err == nil
				if cerr := j.Close(); err == nil && errors.Is(cerr, vfs.ErrPowerOff) {
					err = vfs.ErrPowerOff
				}
				return err
			},
			Check: func(fs vfs.FS) error {
				j, ns, err := open(fs)
				if err != nil {
					return err
				}
				if err := errors.Join(ns.CheckInvariants(), j.Close()); err != nil {
					return err
				}
				page, _ := ns.ListDir(nil, dfs.RootInodeID, "", 10)
				if len(page) != 1 || page[0].Name != "a" && (acknowledged || page[0].Name != "b") {
					return fmt.Errorf("acknowledged: %v, and there is %v", acknowledged, page)
				}
				return nil
			},
		}
	})
}

func TestRollbackHandsCommittedBlockToBlockManager(t *testing.T) {
	runClusterTest(t, func(t *testing.T, r *testCluster) {
		lb := r.beginWrite(-1)
		lb.Length = 10
		next := r.addBlock("/f", "w", &lb.Block)
		require.NoError(t, r.AbandonBlock(ctx, asUser("root"), next.Block, "/f", "w", 0))
		require.NoError(t, r.CreateRestorePoint(ctx, asUser("root"), "p"))
		r.reportFinalizedReplicas(lb, 10)
		r.addBlock("/f", "w", &lb.Block)
		r.mustRollback(control.RollbackRequest{Name: "p"})
		require.EqualValues(t, 1, r.BlockStats().Blocks.Safe)
	})
}

// Release 0.8.0 reopened a block that a concat had taken from a file in a restore point, and so does
// an append that races with the concat. If the target is deleted, nothing completes that block.
func TestRollbackCopiesFromBlockThatStaysCommitted(t *testing.T) {
	runClusterTest(t, func(t *testing.T, r *testCluster) {
		shared := r.writeFile("/source", 10)[0]
		require.NoError(t, r.CreateRestorePoint(ctx, asUser("root"), "p"))
		r.writeFile("/target", 1<<20)
		require.NoError(t, r.Concat(ctx, asUser("root"), "/target", []string{"/source"}))

		_, err := r.Propose(ctx, &op.Append{File: r.stat("/target").ID, Holder: "w"})
		require.NoError(t, err)
		shared.Length = 1 << 20
		for _, d := range r.nodes {
			d.sendIncrementalReport(protocol.EventReceived, shared)
		}
		r.addBlock("/target", "w", &shared)
		_, err = r.Delete(ctx, asUser("root"), "/target", false)
		require.NoError(t, err)

		r.mustRollback(control.RollbackRequest{Name: "p"})
		require.Equal(t, []int{3}, r.replicaCounts("/source"), "readers use the source of the copy")

		r.advanceTime(10 * time.Second)
		require.Positive(t, r.countCommands(protocol.CmdRecover))
	})
}
