package lease

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"redoubt/dfs"
)

func TestOnlyTheNewestRecoveryIsScheduled(t *testing.T) {
	var r BlockRecoveries
	require.True(t, r.RecordScheduled(1, Recovery{GenStamp: 5}, 0))
	require.True(t, r.RecordScheduled(1, Recovery{GenStamp: 7}, 0))
	require.False(t, r.RecordScheduled(1, Recovery{GenStamp: 6}, 0))
	last, _ := r.LastRecovery(1)
	require.Equal(t, dfs.GenStamp(7), last.GenStamp)
	r.Reset()
	_, ok := r.LastRecovery(1)
	require.False(t, ok, "another leader may have scheduled a newer one")
}

func TestRecoveryBacksOffUntilADataNodeReturns(t *testing.T) {
	var r BlockRecoveries
	now := time.Unix(1, 0)
	for _, minutes := range []time.Duration{20, 40, 60} {
		require.True(t, r.RecordScheduled(1, Recovery{StartTime: now}, 20*time.Minute))
		now = now.Add(minutes * time.Minute)
		require.True(t, r.IsBackingOff(1, now.Add(-1), 0, MaxRecoveryBackoff))
		require.False(t, r.IsBackingOff(1, now, 0, MaxRecoveryBackoff))
	}
	r.ResetBackoffs()
	require.False(t, r.IsBackingOff(1, now.Add(-time.Hour), 0, MaxRecoveryBackoff))
}

func TestGivingUpEndsTheBackoffOnce(t *testing.T) {
	var r BlockRecoveries
	now := time.Unix(1e9, 0)
	for _, isFirst := range []bool{true, false} {
		require.True(t, r.RecordScheduled(1, Recovery{StartTime: now}, time.Minute))
		r.GiveUp(1)
		require.Equal(t, !isFirst, r.IsBackingOff(1, now, time.Minute, time.Hour))
	}
	require.True(t, r.IsGivenUp(1))
	r.Remove(1)
	require.False(t, r.IsGivenUp(1), "the decision does not apply to a later recovery")
}

// A client that polls recoverLease and then gives up must not leave the file open for an hour.
func TestEarlyAttemptsDoNotRaiseTheBackoff(t *testing.T) {
	var r BlockRecoveries
	now := time.Unix(1e9, 0)
	for range 20 {
		now = now.Add(time.Second)
		require.True(t, r.RecordScheduled(1, Recovery{StartTime: now}, time.Second))
	}
	require.False(t, r.IsBackingOff(1, now.Add(2*time.Second), 0, MaxRecoveryBackoff))
}
