package journal

import (
	"context"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"redoubt/dfs"
	"redoubt/editlog"
	"redoubt/internal/test/faultfs"
	"redoubt/vfs"
)

func appendAndApply(t testing.TB, r *ReplicatedLog, entries ...Entry) {
	t.Helper()
	require.NoError(t, r.Append(entries...))
	for _, e := range entries {
		r.Apply(e)
	}
}

// proposeInBackground proposes a number, and returns a channel that receives the outcome.
func proposeInBackground(r *ReplicatedLog, n uint64) <-chan []any {
	outcome := make(chan []any, 1)
	go func() {
		result, txid, err := r.Propose(background, encodeNumberRecord(n))
		outcome <- []any{result, txid, err}
	}()
	synctest.Wait()
	return outcome
}

// Each proposer gets the outcome of its own record. The leader's next batch carries its digest,
// which a follower with the same state accepts.
func TestProposersGetTheirOwnOutcomes(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		m := newListMachine()
		leader, at := bootstrapReplicatedLog(t, newFormattedFS(t, "/a"), m, "/a")
		follower, _ := bootstrapReplicatedLog(t, newFormattedFS(t, "/a"), newListMachine(), "/a")
		commitNextBatch := func() (recs editlog.Records) {
			at++
			batch := leader.NextBatch()
			e := Entry{Entry: editlog.Entry{Index: at, Term: 1}, Data: batch.Data}
			appendAndApply(t, follower, e)
			require.NoError(t, leader.AppendAsync(e))
			batch.Complete(leader.Apply(e))
			require.NoError(t, recs.SetContents(1, batch.Data))
			return recs
		}
		first, duplicate, second := proposeInBackground(leader, 7), proposeInBackground(leader, 7), proposeInBackground(leader, 8)
		require.Nil(t, commitNextBatch().Mark)
		require.Equal(t, []any{1, dfs.TxID(1), nil}, <-first)
		require.Equal(t, []any{nil, dfs.TxID(2), errDuplicate}, <-duplicate)
		require.Equal(t, []any{2, dfs.TxID(3), nil}, <-second)

		want := &editlog.DigestMark{TxID: 3, Digest: m.Digest()}
		require.NoError(t, leader.Post(encodeNumberRecord(9)))
		require.Equal(t, want, commitNextBatch().Mark)
		require.NoError(t, follower.Close())

		for _, outcome := range []any{nil, &appliedEntry{}} {
			unapplied := proposeInBackground(leader, 10)
			leader.NextBatch().Complete(outcome)
			require.ErrorContains(t, (<-unapplied)[2].(error), "outcome unknown")
		}
		require.NoError(t, leader.Close())
		require.Nil(t, leader.NextBatch())
		require.ErrorIs(t, leader.Append(newRecordsEntry(at+1, 1, 11)), errClosed)
		require.ErrorIs(t, leader.AppendAsync(newRecordsEntry(at+1, 1, 11)), errClosed)
		leader.WaitDurable(at + 1)
	})
}

// The leader's digest arrives some entries late, when the follower has computed newer ones.
func TestLateDigestIsStillCompared(t *testing.T) {
	r, at := bootstrapReplicatedLog(t, newFormattedFS(t, "/a"), newListMachine(), "/a")
	appendAndApply(t, r, newRecordsEntry(at+1, 1, 1, 2, 3), newRecordsEntry(at+2, 1, 4, 5, 6))
	var b editlog.Batch
	b.Reset(1)
	b.SetDigestMark(editlog.DigestMark{TxID: 3})
	require.NoError(t, b.Add(encodeNumberRecord(7)))
	appendAndApply(t, r, Entry{Entry: editlog.Entry{Index: at + 3, Term: 1}, Data: b.AppendContents(nil)})
	require.ErrorAs(t, r.Close(), new(*DivergedError))
}

// A leader replicates its entries while it syncs them, but applies them only afterwards.
func TestUnsyncedEntryIsReadableButNotApplied(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		faults := faultfs.New(newFormattedFS(t, "/a"))
		r, at := bootstrapReplicatedLog(t, faults, newListMachine(), "/a")
		entries := []Entry{newRecordsEntry(at+1, 1, 1), newRecordsEntry(at+2, 1, 2), newRecordsEntry(at+3, 1, 3)}
		appendAndApply(t, r, entries[0])
		require.Zero(t, r.PendingWriteDuration())
		gate := make(chan struct{})
		faults.SetHook(func(faultfs.Op) faultfs.Fault { return faultfs.Fault{Stall: gate} })
		require.NoError(t, r.AppendAsync(entries[1:]...))
		go r.Apply(entries[1])
		for _, want := range entries {
			got, err := r.Entry(want.Index)
			require.NoError(t, err)
			require.Equal(t, want, got)
		}
		_, err := r.Entry(at + 4)
		require.Equal(t, ErrNoEntry, err)
		ctx, cancel := context.WithTimeout(background, time.Second)
		defer cancel()
		require.ErrorIs(t, r.WaitApplied(ctx, 2), context.DeadlineExceeded)
		require.Equal(t, time.Second, r.PendingWriteDuration())

		time.AfterFunc(time.Second, func() { close(gate) })
		require.NoError(t, r.WaitApplied(background, 2))
		require.NoError(t, r.Close())
		require.ErrorIs(t, r.WaitApplied(background, 3), errClosed)
	})
}

// A restart replays what the peer is known to have applied. The later entries wait for Raft to
// commit them, and no earlier transaction is taken for committed.
func TestRestartResumesAtTheAppliedEntry(t *testing.T) {
	disk := newFormattedFS(t, "/a")
	r, at := bootstrapReplicatedLog(t, disk, newListMachine(), "/a")
	founded := RaftPosition{Index: at, Term: 1, Members: []byte("a"), MembersAt: at, Voters: 1}
	require.Equal(t, founded, r.AppliedPosition())
	entries := []Entry{newRecordsEntry(at+1, 2, 1), newControlEntry(at+2, 3, KindNoop, ""), newRecordsEntry(at+3, 3, 2)}
	appendAndApply(t, r, entries[0])
	require.NoError(t, r.Append(entries[1:]...))
	killed := cloneDiskAfterKill(disk)
	r.Apply(entries[1])
	require.NoError(t, r.Close())

	for i, fs := range []vfs.FS{killed, disk.CrashClone(vfs.Choice{})} {
		m := newListMachine()
		r = mustOpenReplicatedLog(t, fs, m, "/a")
		want := founded
		want.TxID, want.Index, want.Term = dfs.TxID(i+1), entries[i].Index, entries[i].Term
		require.Equal(t, want, r.AppliedPosition())
		require.Equal(t, numbersUpTo(1), m.list)
		for _, e := range entries {
			r.Apply(e)
		}
		require.Equal(t, numbersUpTo(2), m.list)
		require.NoError(t, r.Close())
	}
}

func TestPeerCheckpointsByCountAndOnClose(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		disk := newFormattedFS(t, "/a")
		opt := testOptions(disk, newListMachine(), "/a")
		opt.CheckpointTxns, opt.NoFinalCheckpoint, opt.Retain = 3, false, 1
		r, _ := bootstrapReplicatedLog(t, disk, newListMachine(), "/a")
		require.NoError(t, r.Close())
		r, err := OpenReplicatedLog(background, opt)
		require.NoError(t, err)
		at := r.AppliedPosition().Index
		for n, want := range []string{"fsimage_0000000000000000000", "fsimage_0000000000000000000", "fsimage_0000000000000000003", "fsimage_0000000000000000003"} {
			appendAndApply(t, r, newRecordsEntry(at+1+uint64(n), 1, uint64(n)))
			synctest.Wait()
			images, _ := listImagesAndSegments(t, disk, "/a")
			require.Equal(t, []string{want}, images)
		}
		require.NoError(t, r.Close())
		images, _ := listImagesAndSegments(t, disk, "/a")
		require.Equal(t, []string{"fsimage_0000000000000000004"}, images)
	})
}

func TestRaftPositionSectionIsValidated(t *testing.T) {
	want := RaftPosition{Index: 300, Term: 2, MembersAt: 200, Voters: 3}
	encoded := want.encode()
	var got RaftPosition
	require.NoError(t, got.Decode(encoded))
	require.Equal(t, want, got)
	for n := range encoded {
		require.True(t, dfs.Is(got.Decode(encoded[:n]), dfs.Corrupt), "%d bytes", n)
	}
	encoded[0]++
	require.ErrorContains(t, got.Decode(encoded), "unknown version")
}
