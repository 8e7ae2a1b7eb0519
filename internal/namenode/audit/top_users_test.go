package audit

import (
	"fmt"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
)

func TestTopCounterRanksOperations(t *testing.T) {
	var x TopCounter
	at := time.Now()
	x.Init(at)
	for i := range 30 {
		x.RecordOperation(at, "open", "ann")
		if i%3 == 0 {
			x.RecordOperation(at, "open", "bob")
			x.RecordOperation(at, "delete", "bob")
		}
	}
	want := []OpCount{
		{"*", []UserCount{{"ann", 30}, {"bob", 20}}, 50},
		{"open", []UserCount{{"ann", 30}, {"bob", 10}}, 40},
		{"delete", []UserCount{{"bob", 10}}, 10},
	}
	for _, w := range x.CountsByTimeWindow(at) {
		require.Equal(t, want, w.Ops)
	}
	at = at.Add(2 * time.Minute)
	x.RecordOperation(at, "open", "ann")
	w := x.CountsByTimeWindow(at)
	require.Equal(t, []OpCount{{"*", []UserCount{{"ann", 1}}, 1}, {"open", []UserCount{{"ann", 1}}, 1}}, w[0].Ops)
	require.EqualValues(t, 51, w[1].Ops[0].Total)
	require.EqualValues(t, 41, w[2].Ops[1].Total)
	w = x.CountsByTimeWindow(at.Add(time.Hour))
	require.Empty(t, w[2].Ops)
	require.Empty(t, *x.counts.Load(), "idle users are dropped")

	for i := range 2 * maxTopCounters {
		x.RecordOperation(at, "open", fmt.Sprint("made-up-", i))
	}
	require.LessOrEqual(t, len(*x.counts.Load()), maxTopCounters+1)
	w = x.CountsByTimeWindow(at)
	require.EqualValues(t, 2*maxTopCounters, w[0].Ops[0].Total)
	require.Equal(t, UserCount{"(others)", maxTopCounters}, w[0].Ops[0].Users[0])
	require.Len(t, w[0].Ops[0].Users, maxTopUsers)
}
