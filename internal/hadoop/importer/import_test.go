package importer

import (
	"context"
	"crypto/md5"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"math/rand/v2"
	"os"
	"path"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"redoubt/dfs"
	"redoubt/internal/hadoop/format"
	"redoubt/internal/namenode"
	"redoubt/internal/namenode/journal"
	"redoubt/internal/namenode/namespace"
	"redoubt/internal/namenode/namespace/op"
	"redoubt/internal/namenode/tokens"
	"redoubt/internal/protocol"
	"redoubt/internal/security/token"
	"redoubt/internal/test/imagegen"
	"redoubt/internal/test/long"
	"redoubt/internal/test/powercut"
	"redoubt/vfs"
)

const (
	sourceDir  = "/hadoop"
	emptyImage = "fsimage_0000000000000000000"
)

var samples = []string{"all-2.10.2", "all-3.4.3", "random-3.4.3"}

// files holds the contents of a Hadoop name directory by file name.
type files map[string][]byte

// readSample returns the files of a sample. With onlyEdits, its only image is the empty one.
func readSample(t testing.TB, sample string, onlyEdits bool) files {
	names, err := filepath.Glob(filepath.Join("../format/testdata", sample, "current/*"))
	require.NoError(t, err)
	require.NotEmpty(t, names)
	f := files{}
	for _, name := range names {
		base := filepath.Base(name)
		if !onlyEdits || !strings.HasPrefix(base, "fsimage") || strings.HasPrefix(base, emptyImage) {
			f[base], err = os.ReadFile(name)
			require.NoError(t, err)
		}
	}
	return f
}

func (f files) writeTo(fs vfs.FS) error {
	errs := []error{fs.MkdirAll(sourceDir + "/current")}
	for name, data := range f {
		errs = append(errs, fs.Publish(path.Join(sourceDir, "current", name), func(w io.Writer) error {
			_, err := w.Write(data)
			return err
		}))
	}
	return errors.Join(errs...)
}

func convert(fs vfs.FS) (*Result, error) {
	return Convert(context.Background(), Options{FS: fs, NameDirs: []string{sourceDir}})
}

func convertSample(t *testing.T, sample string, onlyEdits bool) *Result {
	fs := vfs.NewMem()
	require.NoError(t, readSample(t, sample, onlyEdits).writeTo(fs))
	r, err := convert(fs)
	require.NoError(t, err)
	require.NoError(t, r.State.CheckInvariants())
	return r
}

// forEachRoute runs a test on a sample's newest image, and on its whole edit log.
func forEachRoute(t *testing.T, sample string, test func(*testing.T, *Result)) {
	t.Run(sample+"/image", func(t *testing.T) { test(t, convertSample(t, sample, false)) })
	t.Run(sample+"/edits", func(t *testing.T) { test(t, convertSample(t, sample, true)) })
}

func startNameNode(target *Target) (*namenode.NameNode, error) {
	cfg := namenode.Config{FS: target.fs, NameDirs: target.NameDirs, Superuser: "root",
		Log: slog.New(slog.DiscardHandler)}
	cfg.Durable.FillChunk = 4096
	return namenode.Start(context.Background(), cfg)
}

func requireLoadable(t *testing.T, r *Result) {
	target := ResolveTarget(vfs.NewMem(), []string{"/name"}, nil)
	require.NoError(t, r.Save(target))
	nn, err := startNameNode(target)
	require.NoError(t, err)
	require.Greater(t, nn.LastTxID(), r.Source.LastTxID)
	require.True(t, nn.UpgradeState().Imported)
	require.NoError(t, nn.Close())
}

func TestClientsSeeWhatHadoopShowed(t *testing.T) {
	for _, sample := range samples {
		forEachRoute(t, sample, func(t *testing.T, r *Result) {
			want, got := readHadoopListing(t, sample), listNamespace(t, r.State)
			if r.Source.ImageTxID == 0 { // the edits of Hadoop 2 lack the times of snapshots
				isRoot := regexp.MustCompile(`^/old/s/(b|./\.snapshot/[^/]*)\tdir`).MatchString
				want, got = slices.DeleteFunc(want, isRoot), slices.DeleteFunc(got, isRoot)
			}
			assertSameLines(t, want, got)
			requireLoadable(t, r)
		})
	}
}

func TestReplayYieldsTheIDsAndBlocksOfHadoopsImage(t *testing.T) {
	for _, sample := range samples {
		loaded, replayed := convertSample(t, sample, false), convertSample(t, sample, true)
		assertSameLines(t, listIDs(t, loaded.State), listIDs(t, replayed.State))
		require.Equal(t, loaded.Losses, replayed.Losses)
		a, b := loaded.State.Counts(), replayed.State.Counts()
		require.Equal(t, []any{a.Blocks, a.NextBlock, a.NextStamp}, []any{b.Blocks, b.NextBlock, b.NextStamp})
	}
}

func TestImageWithManyBatchesOfSparseIDs(t *testing.T) {
	const count = 4 * inodeBatches * inodesPerBatch
	fs := vfs.NewMem()
	require.NoError(t, imagegen.WriteNameDir(fs, sourceDir, count))
	r, err := convert(fs)
	require.NoError(t, err)
	require.EqualValues(t, count, r.State.Counts().Files)
	require.NoError(t, r.State.CheckInvariants())
	requireLoadable(t, r)

	ctx, cancel := context.WithCancel(t.Context())
	defer cancel()
	_, err = Convert(ctx, Options{FS: fs, NameDirs: []string{sourceDir},
		Progress: func(string, int64, int64) { cancel() }})
	require.ErrorIs(t, err, context.Canceled)
}

func applyAndCleanUp(t *testing.T, s *namespace.State, o op.Op) {
	for more := true; more; more = s.HasPendingDeletes() {
		_, err := s.Apply(s.LastAppliedTxID()+1, op.Encode(nil, o))
		require.NoError(t, err)
		o = &op.Delete{Reap: 1000}
	}
	require.NoError(t, s.CheckInvariants())
}

// Imported snapshots must not only read correctly, but also be freed correctly.
func TestDeletingImportedSnapshotsKeepsTheOthersAndLeaksNothing(t *testing.T) {
	for _, sample := range samples {
		forEachRoute(t, sample, func(t *testing.T, r *Result) {
			s := r.State
			applyAndCleanUp(t, s, &op.Upgrade{Action: op.UpgradeFinalize})
			var all []dfs.DirSnapshot
			for _, dir := range s.SnapshottableDirs("") {
				all = append(all, s.Snapshots(dir.Status.ID)...)
			}
			want := listIDs(t, s)
			for _, i := range rand.New(rand.NewPCG(1, 1)).Perm(len(all)) {
				m := all[i].Status
				applyAndCleanUp(t, s, &op.DirSnapshot{Action: op.SnapshotDelete, Dir: m.ID, Name: m.Name})
				dir, _ := s.Path(m.ID)
				want = slices.DeleteFunc(want, func(line string) bool {
					return strings.HasPrefix(line, path.Join(dir, ".snapshot", m.Name)+"/")
				})
				require.Equal(t, want, listIDs(t, s))
			}
			require.EqualValues(t, len(want), s.Counts().Files+s.Counts().Directories)
		})
	}
}

func TestSnapshotMayListBlockThatHadoopDeleted(t *testing.T) {
	r := convertSample(t, "deleted-block-3.4.3", false)
	for name, length := range map[string]int64{"/b/.snapshot/s1/é": 14288, "/c/.snapshot/s3/é": 475879} {
		last, _ := r.State.LastBlock(lookUp(t, r.State, name).ID)
		require.Equal(t, dfs.Block{ID: 1073741839, GenStamp: 1019, Length: length}, last.Block)
	}
	requireLoadable(t, r)
}

func TestSnapshotRootWithoutDiffKeepsItsAttributes(t *testing.T) {
	r := convertSample(t, "missing-diff-3.4.3", false)
	require.EqualValues(t, 1798380246556, lookUp(t, r.State, "/.snapshot/s1").ModTime)
	require.EqualValues(t, 1798380246895, lookUp(t, r.State, "/.snapshot/s2").ModTime)
	requireLoadable(t, r)
}

func TestImagesOfOtherVersionsYieldTheSameNamespace(t *testing.T) {
	for _, version := range []string{"2.7.7", "3.0.3", "3.2.4"} {
		r := convertSample(t, "saved-by-"+version, false)
		assertSameLines(t, readHadoopListing(t, "all-2.10.2"), listNamespace(t, r.State))
	}
}

func TestUnsupportedItemsAreReported(t *testing.T) {
	r := convertSample(t, "all-3.4.3", false)
	require.Subset(t, r.Losses, []Loss{
		{"symbolic link", "/all/links/dangling -> /no/where-ü"},
		{"cache pool", "pool-all"},
		{"cache directive", "/all/f/small (id 2, pool empty)"},
		{"erasure codec option", "k=v of RS-3-1-128k"},
	})
	require.Contains(t, strings.Join(r.Warnings, "\n"), "/all/pol/PROVIDED has the storage policy PROVIDED")
	require.Empty(t, convertSample(t, "random-3.4.3", false).Losses)
}

func TestPoliciesAndZonesAreCarriedOver(t *testing.T) {
	forEachRoute(t, "all-3.4.3", func(t *testing.T, r *Result) {
		states := map[uint8]dfs.ECState{}
		for _, row := range r.State.ECPolicies() {
			states[row.Policy.ID] = r.State.ECPolicyState(row.Policy, "RS-6-3-1024k")
		}
		require.Subset(t, states, map[uint8]dfs.ECState{1: dfs.ECEnabled, 2: dfs.ECEnabled,
			3: dfs.ECEnabled, 4: dfs.ECEnabled, 64: dfs.ECEnabled, 65: dfs.ECRemoved, 66: dfs.ECDisabled})
		var zones []dfs.InodeID
		r.State.ForEachEncryptionZone(0, func(id dfs.InodeID) bool {
			zones = append(zones, id)
			return true
		})
		require.Equal(t, []dfs.InodeID{lookUp(t, r.State, "/all/ez").ID}, zones)
		require.Equal(t, protocol.FileKeyXAttr, r.State.XAttrs(lookUp(t, r.State, "/all/ez/secret").ID)[0].Name)
	})
}

// forEachEdit calls fn for the edits of a sample that have one of the codes. There must be some.
func forEachEdit(t *testing.T, fn func(*format.Edit), codes ...format.OpCode) {
	seen := map[format.OpCode]bool{}
	require.NoError(t, convertSample(t, "all-3.4.3", true).Source.ReadEdits(func(e *format.Edit) error {
		if slices.Contains(codes, e.Code) {
			seen[e.Code] = true
			fn(e)
		}
		return nil
	}))
	require.Len(t, seen, len(codes))
}

func TestNoBlockThatHadoopAllocatedIsForeign(t *testing.T) {
	forEachRoute(t, "all-3.4.3", func(t *testing.T, r *Result) {
		forEachEdit(t, func(e *format.Edit) {
			b := blockFromEnd(e, 1)
			require.Equal(t, b.ID.SequenceNumber(), r.State.NextIssuedBlockID(b.ID.SequenceNumber()))
			require.True(t, r.State.IsGenStampIssued(b.GenStamp))
		}, format.OpAddBlock)
		require.False(t, r.State.IsGenStampIssued(r.State.Counts().NextStamp))
	})
}

func TestCallsInTheEditLogCanBeRetried(t *testing.T) {
	s := convertSample(t, "all-3.4.3", true).State
	forEachEdit(t, func(e *format.Edit) {
		result, ok := s.RetryCacheResult(namespace.ImportedRetryKey(e.Call))
		require.True(t, ok, e.TxID)
		switch e.Code {
		case format.OpAdd:
			require.Equal(t, e.Inode, result.(*op.CreateResult).Status.ID)
		case format.OpDelete:
			require.True(t, result.(*op.DeleteResult).OK)
		case format.OpRename, format.OpRenameOld:
			require.True(t, result.(*op.RenameResult).OK)
		}
	}, format.OpAdd, format.OpDelete, format.OpRename, format.OpRenameOld,
		format.OpAppend, format.OpConcat, format.OpCreateSnapshot)
}

// tokenHost is an active NameNode whose clock stands still.
type tokenHost struct {
	tokens.Host
	state *namespace.State
	now   int64
}

func (h tokenHost) CheckActive() error { return nil }
func (h tokenHost) NowMillis() int64   { return h.now }
func (h tokenHost) ForEachSetting(prefix string, fn func(key, value string) bool) {
	h.state.ForEachSetting(prefix, fn)
}

func TestDelegationTokensStayValidUnlessCanceled(t *testing.T) {
	secrets, valid := map[int32][]byte{}, map[token.Delegation]bool{}
	forEachEdit(t, func(e *format.Edit) { secrets[e.Key.ID] = e.Key.Secret }, format.OpUpdateMasterKey)
	forEachEdit(t, func(e *format.Edit) {
		valid[e.Token.Delegation] = e.Code == format.OpGetDelegationToken
	}, format.OpGetDelegationToken, format.OpCancelDelegationToken)
	forEachRoute(t, "all-3.4.3", func(t *testing.T, r *Result) {
		require.NotZero(t, tokens.CountTokens(r.State.ForEachSetting))
		for d, want := range valid {
			m := tokens.New(tokens.Config{Always: true}, tokenHost{state: r.State, now: d.Issued})
			_, err := m.Verify(&dfs.Token{Identifier: d.Encode(), Password: token.Sign(secrets[d.KeyID], d.Encode())})
			require.Equal(t, want, err == nil, "%v: %v", d, err)
		}
	})
}

// The import is cut off at each I/O, with every outcome for unsynced writes. One of its two targets
// is Hadoop's own directory. For more layouts, see TestCrashDuringCommit.
func TestInterruptedImportIsCompleteOrCanBeRepeated(t *testing.T) {
	source := readSample(t, "all-2.10.2", false)
	r := convertSample(t, "all-2.10.2", false)
	resolve := func(fs vfs.FS) *Target { return ResolveTarget(fs, []string{sourceDir, "/other"}, nil) }
	runImport := func(fs vfs.FS) error {
		target := resolve(fs)
		converted, err := convert(fs)
		if err == nil {
			err = converted.Save(target)
		}
		if err == nil {
			_, err = target.Commit(io.Discard)
		}
		return err
	}
	powercut.ForEachCrashPoint(t, func() powercut.Scenario {
		done := false
		return powercut.Scenario{
			Setup: source.writeTo,
			Run: func(fs vfs.FS) error {
				err := runImport(fs)
				done = err == nil
				return err
			},
			Check: func(fs vfs.FS) error {
				if _, err := resolve(fs).Commit(io.Discard); err != nil {
					return err
				}
				needed, err := resolve(fs).NeedsImport()
				if needed && done {
					return errors.New("a finished import was lost")
				}
				if needed {
					err = runImport(fs)
				}
				for name, want := range source {
					got, err := vfs.ReadFile(fs, path.Join(sourceDir, "hadoop.1", name), 1<<20)
					if err != nil || string(got) != string(want) {
						return fmt.Errorf("the source's %s has changed: %v", name, err)
					}
				}
				return errors.Join(err, checkSavedState(&Target{fs: fs, NameDirs: []string{sourceDir, "/other"}}, r))
			},
		}
	})
}

func checkSavedState(target *Target, r *Result) error {
	cluster, err := journal.ReadClusterInfo(target.fs, target.NameDirs)
	if err != nil {
		return err
	}
	nn, err := startNameNode(target)
	if err != nil {
		return err
	}
	if got := nn.NamespaceCounts(); got.Files != r.State.Counts().Files || cluster != r.Source.Cluster {
		err = fmt.Errorf("cluster %v has %d files", cluster, got.Files)
	}
	return errors.Join(err, nn.Close())
}

// An image that is damaged despite a correct checksum is refused, or yields a consistent namespace.
func FuzzConvertDamagedImage(f *testing.F) {
	const name = "fsimage_0000000000000000738"
	source := readSample(f, "random-3.4.3", false)
	original := source[name]
	rng := rand.New(rand.NewPCG(1, 1))
	for range long.CaseCountForConcurrencyTests(20, 100) {
		f.Add(uint16(rng.Uint32()), byte(1<<rng.IntN(7)))
	}
	f.Fuzz(func(t *testing.T, offset uint16, flip byte) {
		image := slices.Clone(original)
		image[int(offset)%len(image)] ^= flip
		source[name], source[name+".md5"] = image, fmt.Appendf(nil, "%x *%s\n", md5.Sum(image), name)
		fs := vfs.NewMem()
		require.NoError(t, source.writeTo(fs))
		if r, err := convert(fs); err == nil {
			require.NoError(t, r.State.CheckInvariants())
			requireLoadable(t, r)
		}
	})
}
