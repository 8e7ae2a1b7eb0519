package control

import (
	"testing"

	"github.com/stretchr/testify/require"
)

func TestUnhealthyRaftGroupCausesWarnings(t *testing.T) {
	group := func(change ...func(list []Member)) []Member {
		list := []Member{
			{Name: "nn1", Votes: true, IsLeader: true, Applied: 50_000},
			{Name: "nn2", Votes: true, Applied: 50_000},
			{Name: "nn3", Votes: true, Applied: 49_999},
		}
		for _, c := range change {
			c(list)
		}
		return list
	}
	require.Empty(t, RaftGroupWarnings(group()))
	markUnreachable := func(i int) func([]Member) {
		return func(l []Member) { l[i] = Member{Name: l[i].Name, Votes: true, Problem: "refused"} }
	}
	for _, c := range []struct {
		list []Member
		want []string
	}{
		{group(func(l []Member) { l[1].ClockMs = -90_000 }), []string{"the clock of NameNode nn2 is off by -1m30s"}},
		{group(func(l []Member) { l[2].Applied = 9 }), []string{"NameNode nn3 is 49991 transactions behind"}},
		{group(markUnreachable(1)), []string{"NameNode nn2 is unreachable: refused"}},
		{group(markUnreachable(0), markUnreachable(1)), []string{"NameNode nn1 is unreachable: refused", "NameNode nn2 is unreachable: refused",
			"2 of 3 voting NameNodes are unreachable: reads and writes fail until a quorum is restored"}},
		{group(func(l []Member) { l[0].IsLeader = false }), []string{"no NameNode is active"}},
		{group()[:2], []string{"the Raft group has 2 voters, which tolerate no more failures than 1"}},
	} {
		require.Equal(t, c.want, RaftGroupWarnings(c.list))
	}
}
