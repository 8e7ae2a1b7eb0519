package lease

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"redoubt/dfs"
)

func TestOnlyTheNewestRecoveryCommits(t *testing.T) {
	var r BlockRecoveries
	require.False(t, r.BeginCommit(1, 5), "none is scheduled")
	require.True(t, r.RecordScheduled(1, Recovery{GenStamp: 5}, 0))
	require.True(t, r.RecordScheduled(1, Recovery{GenStamp: 7}, 0))
	require.False(t, r.RecordScheduled(1, Recovery{GenStamp: 6}, 0))
	for _, genStamp := range []dfs.GenStamp{5, 6, 8} {
		require.False(t, r.BeginCommit(1, genStamp))
	}
	require.True(t, r.BeginCommit(1, 7))
	r.Reset()
	require.False(t, r.BeginCommit(1, 7), "another leader may have scheduled a newer one")
}

func TestRecoveryWaitsForEveryCommitOfThePreviousOne(t *testing.T) {
	var r BlockRecoveries
	require.True(t, r.RecordScheduled(1, Recovery{GenStamp: 5}, 0))
	for range 2 { // the DataNode retries its call
		require.True(t, r.BeginCommit(1, 5))
	}
	for range 2 {
		require.False(t, r.RecordScheduled(1, Recovery{GenStamp: 6}, 0))
		r.EndCommit(1, 5)
	}
	require.True(t, r.RecordScheduled(1, Recovery{GenStamp: 6}, 0))
}

func TestRecoveryBacksOffUntilADataNodeReturns(t *testing.T) {
	var r BlockRecoveries
	now := time.Unix(1, 0)
	for _, minutes := range []time.Duration{20, 40, 60} {
		require.True(t, r.RecordScheduled(1, Recovery{StartTime: now}, 20*time.Minute))
		now = now.Add(minutes * time.Minute)
		require.True(t, r.IsBackingOff(1, now.Add(-1)))
		require.False(t, r.IsBackingOff(1, now))
	}
	r.ResetBackoffs()
	require.False(t, r.IsBackingOff(1, now.Add(-time.Hour)))
}

func TestEachRecoveryIsPostponedAnew(t *testing.T) {
	var r BlockRecoveries
	now := time.Unix(1, 0)
	require.Zero(t, r.PostponeRecovery(1, now))
	for _, forget := range []func(){r.Reset, func() { r.Remove(1) }} {
		now = now.Add(time.Minute)
		require.Equal(t, time.Minute, r.PostponeRecovery(1, now))
		forget()
		require.Zero(t, r.PostponeRecovery(1, now))
	}
}

// A client that polls recoverLease and then gives up must not leave the file open for an hour.
func TestEarlyAttemptsDoNotRaiseTheBackoff(t *testing.T) {
	var r BlockRecoveries
	now := time.Unix(1e9, 0)
	for range 20 {
		now = now.Add(time.Second)
		require.True(t, r.RecordScheduled(1, Recovery{StartTime: now}, time.Second))
	}
	require.False(t, r.IsBackingOff(1, now.Add(2*time.Second)))
}
