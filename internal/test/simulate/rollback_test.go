package simulate

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"math/rand/v2"
	"slices"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"redoubt/client"
	"redoubt/internal/namenode"
	"redoubt/internal/test/long"
	"redoubt/internal/wire/control"
)

// rollbackFixture is a cluster with a history of replicated files and RAID-5 files.
type rollbackFixture struct {
	*recoveryFixture
	files map[string][]byte // expected contents; nil for a file that has been removed
}

// pastState is a state of the namespace to which a test rolls back.
type pastState struct {
	target control.RollbackRequest
	root   string // the directory that shows the state
	files  map[string][]byte
}

// extendFile creates a file or appends to it.
func (f *rollbackFixture) extendFile(name string, n int) {
	var w *client.Writer
	var err error
	if f.files[name] == nil {
		w, err = f.client.Create(f.ctx, name, client.CreateOptions{})
	} else {
		w, err = f.client.Append(f.ctx, name, client.AppendOptions{})
	}
	require.NoError(f.t, err)
	data := pseudoRandomBytes(n)
	_, err = w.Write(data)
	require.NoError(f.t, errors.Join(err, w.Close()))
	f.files[name] = slices.Concat(f.files[name], data)
}

// changeFiles appends to, truncates, deletes and creates a file in dir.
func (f *rollbackFixture) changeFiles(dir string) {
	f.extendFile(dir+"/grown", 5000)
	f.extendFile(dir+"/new", 700)

	_, err := f.client.Delete(f.ctx, dir+"/gone", false)
	require.NoError(f.t, err)
	f.files[dir+"/gone"] = nil

	_, err = f.client.Truncate(f.ctx, dir+"/cut", 2000)
	require.NoError(f.t, err)
	f.files[dir+"/cut"] = f.files[dir+"/cut"][:2000]
	require.NoError(f.t, f.waitUntil(f.ctx, "the truncate does not end", func() bool {
		closed, err := f.client.IsFileClosed(f.ctx, dir+"/cut")
		return err == nil && closed
	}))
}

// retryOnActive repeats a command on the active NameNode until it succeeds.
func (f *rollbackFixture) retryOnActive(command func(context.Context, *namenode.NameNode) error) {
	ctx, cancel := context.WithTimeout(f.ctx, MaxRepairTime)
	defer cancel()
	require.NoError(f.t, f.retryOnLeader(ctx, command))
}

// saveState returns the current state, as a transaction of the history window or a restore point.
func (f *rollbackFixture) saveState(name string, byTxID bool) pastState {
	state := pastState{files: maps.Clone(f.files)}
	if byTxID {
		state.target.TxID = f.NameNode().LastTxID()
		state.root = fmt.Sprint("/.points/@", state.target.TxID)
		return state
	}
	require.NoError(f.t, f.NameNode().CreateRestorePoint(f.ctx, fsckCaller, name))
	state.target.Name = name
	state.root = "/.points/" + name
	return state
}

func (f *rollbackFixture) requireFiles(root string, want map[string][]byte) {
	for _, name := range slices.Sorted(maps.Keys(f.files)) {
		got, err := readFile(f.ctx, f.client, root+name)
		require.NoError(f.t, err)
		require.Equal(f.t, want[name], got, root+name)
	}
}

// rollBack rolls the namespace back while a random crash occurs, and checks the files.
func (f *rollbackFixture) rollBack(rng *rand.Rand, to pastState) {
	f.requireFiles(to.root, to.files)
	kind := randomChoice[FaultKind](rng, "kill-namenode", "power-namenode", "power-cluster",
		"isolate-namenode", "kill-datanode")
	fault := Fault{Kind: kind, Pick: rng.Uint64(), Duration: 2 * time.Second}
	cancel := f.injectAtEvent(1+rng.IntN(1<<(2+rng.IntN(5))), fault)
	f.retryOnActive(func(ctx context.Context, nn *namenode.NameNode) error {
		_, err := nn.Rollback(ctx, fsckCaller, &to.target)
		return err
	})
	time.Sleep(5 * time.Second)
	cancel()
	require.NoError(f.t, f.Heal(f.ctx))
	f.requireFiles("", to.files)
}

// requireOnlyLiveBlocks deletes the restore points, and waits until the disks have exactly the
// replicas that the live files need.
func (f *rollbackFixture) requireOnlyLiveBlocks() {
	in := NewInspector(f.Cluster)
	defer in.Close()
	f.retryOnActive(func(ctx context.Context, nn *namenode.NameNode) error {
		err := deleteRestorePoints(ctx, nn)
		time.Sleep(2 * time.Second)
		if pending := in.DescribePendingRepairs(ctx); len(pending) > 0 {
			return errors.Join(err, fmt.Errorf("not repaired: %q", pending))
		}
		return err
	})
	in.CheckDigests(f.ctx)
	require.Empty(f.t, in.Violations())
}

// TestKillDuringRollback crashes nodes during rollbacks to restore points and to transactions.
func TestKillDuringRollback(t *testing.T) {
	for i := range long.CaseCount(4, 32) {
		byTxID := i%2 == 1
		cfg := Config{NameNodes: 1 + i&2, Datanodes: 5, Seed: uint64(i)}
		cfg.NameNode = func(nn *namenode.Config) {
			shortenParityTimers(nn)
			if byTxID {
				nn.Files.History = namenode.RestorePointConfig{
					Window: time.Hour, Step: 10 * time.Second,
				}
			}
		}
		runRecoveryTest(t, fmt.Sprint("seed=", i), cfg, func(f *recoveryFixture) {
			s := &rollbackFixture{recoveryFixture: f, files: map[string][]byte{}}
			rng := rand.New(rand.NewPCG(cfg.Seed, 0))
			scheme, _ := lookUpScheme("raid5-2")
			raid, err := scheme.createDir(s.ctx, s.client, cfg.Datanodes)
			require.NoError(s.t, err)
			for _, dir := range []string{raid.Path, "/plain"} {
				for _, name := range []string{"/grown", "/cut", "/gone"} {
					s.extendFile(dir+name, BlockSize+rng.IntN(BlockSize))
				}
			}
			// The history window opens, and some or all of the blocks get parity.
			time.Sleep(time.Duration(2+rng.IntN(8)) * time.Second)
			states := []pastState{s.saveState("first", byTxID)}
			s.changeFiles(raid.Path)
			states = append(states, s.saveState("second", byTxID))
			s.changeFiles("/plain")
			if byTxID {
				slices.Reverse(states)
			}
			for _, state := range states {
				s.rollBack(rng, state)
			}
			s.requireOnlyLiveBlocks()
			s.requireFiles("", states[1].files)
		})
	}
}
