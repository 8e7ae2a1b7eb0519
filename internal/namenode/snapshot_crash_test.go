package namenode

import (
	"errors"
	"fmt"
	"slices"
	"testing"

	"github.com/stretchr/testify/require"

	"redoubt/dfs"
	"redoubt/internal/namenode/journal"
	"redoubt/internal/namenode/namespace"
	"redoubt/internal/namenode/namespace/op"
	"redoubt/internal/protocol"
	"redoubt/internal/protocol/feature"
	"redoubt/internal/test/powercut"
	"redoubt/vfs"
)

// snapshotScenario writes a fixed sequence of edits that puts every kind of snapshot state into the
// edit log and the fsimage.
type snapshotScenario struct {
	s           *namespace.State
	j           *journal.Journal
	states      []dfs.Digest // namespace digest after each step, acknowledged or not
	sent, acked int          // number of scenario steps sent and acknowledged
}

func openSnapshotScenario(fs vfs.FS) (*snapshotScenario, error) {
	t := &snapshotScenario{s: namespace.New(namespace.Options{})}
	var err error
	t.j, err = journal.Open(ctx, journal.Options{FS: fs, Dirs: []string{"/name"}, Machine: newStateMachineWithoutServices(t.s),
		NoFinalCheckpoint: true, FillChunk: -1, SyncMarkerDelay: -1, DigestEvery: 4, Retain: 1})
	return t, err
}

func (s *snapshotScenario) inodeID(path string) dfs.InodeID {
	names, _ := dfs.PathComponents(path)
	var w namespace.ResolvedPath
	if s.s.ResolvePath(&w, names) != nil || w.Last() == nil {
		return 0
	}
	return w.Last().ID
}

// lastBlock returns the last block of a file, with its length set to length.
func (s *snapshotScenario) lastBlock(path string, length int64) dfs.Block {
	b, _ := s.s.LastBlock(s.inodeID(path))
	b.Block.Length = length
	return b.Block
}

// buildSteps returns the steps of the snapshot crash test. Each returns the next op to apply. A nil
// step means that a checkpoint is saved.
func (s *snapshotScenario) buildSteps() []func() op.Op {
	create := func(name string) func() op.Op {
		return func() op.Op {
			return &op.Create{Parent: s.inodeID("/a/d"), Names: []string{name}, Mode: 0o644, Owner: "u", Holder: "w", Machine: "m",
				Flags: protocol.CreateFlagCreate, Replication: 3, BlockSize: 1 << 20}
		}
	}
	block := func(path string) func() op.Op {
		return func() op.Op { return &op.AddBlock{File: s.inodeID(path), Holder: "w"} }
	}
	snapshot := func(action uint8, name, to string) func() op.Op {
		return func() op.Op {
			return &op.DirSnapshot{Action: action, Dir: s.inodeID("/a"), Name: name, NewName: to, Flags: op.SnapshotCaptureOpenFiles}
		}
	}
	reap := func() op.Op { return &op.Delete{Reap: 2} }
	return []func() op.Op{
		func() op.Op {
			return &op.Mkdirs{Parent: dfs.RootInodeID, Names: []string{"a", "d"}, Mode: 0o755, Owner: "u", CreateParent: true}
		},
		create("cut"), block("/a/d/cut"),
		func() op.Op {
			return &op.Close{File: s.inodeID("/a/d/cut"), Holder: "w", Last: s.lastBlock("/a/d/cut", 1000)}
		},
		snapshot(op.SnapshotAllow, "", ""), snapshot(op.SnapshotCreate, "one", ""),
		func() op.Op {
			return &op.Truncate{File: s.inodeID("/a/d/cut"), Length: 5, Holder: "t", Machine: "m"}
		},
		create("open"), block("/a/d/open"),
		nil,
		func() op.Op {
			b := s.lastBlock("/a/d/cut", 0)
			return &op.CommitSync{Block: b, GenStamp: b.GenStamp + 1, Length: 5, Close: true}
		},
		snapshot(op.SnapshotCreate, "two", ""),
		func() op.Op {
			return &op.Rename{SrcParent: s.inodeID("/a/d"), SrcName: "cut", DstParent: dfs.RootInodeID, DstName: "moved"}
		},
		func() op.Op { return &op.Delete{Parent: s.inodeID("/a"), Name: "d", Recursive: true} },
		nil,
		snapshot(op.SnapshotRename, "one", "first"), snapshot(op.SnapshotDelete, "two", ""), reap, reap,
		nil,
		snapshot(op.SnapshotDelete, "first", ""), reap, reap,
	}
}

// runSteps runs all steps and returns the first error, such as a simulated power failure.
func (s *snapshotScenario) runSteps() error {
	for _, step := range s.buildSteps() {
		s.sent++
		var err error
		if step == nil {
			_, err = s.j.Checkpoint(ctx)
		} else {
			_, _, err = s.j.Propose(ctx, op.Encode(nil, step()))
		}
		if err != nil {
			return err
		}
		s.acked = s.sent
		s.states = append(s.states, s.s.Digest())
	}
	return nil
}

// TestSnapshotsSurviveCrashes simulates a power failure at every I/O while snapshots are created,
// used and deleted. Recovery must yield the state after the last acknowledged step or after the one
// in flight.
func TestSnapshotsSurviveCrashes(t *testing.T) {
	format := func(fs vfs.FS) error {
		root := namespace.New(namespace.Options{Mode: 0o755, Time: 1, FeatureLevel: feature.Latest})
		return journal.FormatWithInitialState(
			fs,
			[]string{"/name"},
			dfs.ClusterInfo{ClusterID: "CID", PoolID: "BP", NamespaceID: 1},
			&privateCheckpointView{root.NewCheckpointView(), root},
			false,
		)
	}
	disk := vfs.NewMem()
	require.NoError(t, format(disk))
	whole, err := openSnapshotScenario(disk)
	require.NoError(t, err)
	states := []dfs.Digest{whole.s.Digest()}
	require.NoError(t, whole.runSteps())
	states = append(states, whole.states...)
	require.NoError(t, whole.s.CheckInvariants())
	require.NoError(t, whole.j.Close())
	require.False(t, whole.s.HasPendingDeletes(), "all deleted inodes must have been freed")

	powercut.ForEachCrashPoint(t, func() powercut.Scenario {
		now := &snapshotScenario{}
		return powercut.Scenario{
			Setup: format,
			Run: func(fs vfs.FS) error {
				var err error
				if now, err = openSnapshotScenario(fs); err != nil {
					return err
				}
				if err = errors.Join(now.runSteps(), now.j.Close()); errors.Is(err, vfs.ErrPowerOff) {
					return vfs.ErrPowerOff
				}
				return err
			},
			Check: func(fs vfs.FS) error {
				found, err := openSnapshotScenario(fs)
				if err != nil {
					return err
				}
				if !slices.Contains(states[now.acked:now.sent+1], found.s.Digest()) {
					err = fmt.Errorf("the state is none between step %d and %d", now.acked, now.sent)
				}
				return errors.Join(err, found.s.CheckInvariants(), found.j.Close())
			},
		}
	})
}
