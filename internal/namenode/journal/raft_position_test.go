package journal

import (
	"testing"

	"github.com/stretchr/testify/require"

	"redoubt/dfs"
	"redoubt/editlog"
)

// A peer that catches up may apply several changes of membership before it saves a rollback image.
func TestPositionRemembersTheMembershipOfEachTransaction(t *testing.T) {
	p := RaftPosition{TxID: 5, Index: 7, Members: []byte("a"), MembersAt: 2}
	p.advanceToEntry(&Entry{Entry: editlog.Entry{Index: 8, Kind: KindRecords}}, 9)
	p.advanceToEntry(&Entry{Entry: editlog.Entry{Index: 9, Kind: KindMembers}, Data: []byte("ab")}, 9)
	p.advanceToEntry(&Entry{Entry: editlog.Entry{Index: 10, Kind: KindMembers}, Data: []byte("abc")}, 9)
	p.advanceToEntry(&Entry{Entry: editlog.Entry{Index: 11, Kind: KindRecords}}, 10)
	for txid, want := range map[dfs.TxID]string{4: "a", 9: "a", 10: "abc"} {
		require.Equal(t, want, string(p.WithMembersAt(txid).Members), "transaction %d", txid)
	}
}
