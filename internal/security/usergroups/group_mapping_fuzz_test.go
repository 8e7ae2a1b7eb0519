package usergroups

import (
	"maps"
	"slices"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
)

// Any mapping that ParseStaticGroups accepts must have unique, trimmed user and group names.
// Formatting the mapping and parsing it again must yield the same mapping.
func FuzzParseStaticGroups(f *testing.F) {
	for _, s := range []string{"", ";", "alice=staff,ops;bob=;carol", " a = b , c ; ", "a=b;a=c", "=x", "a=b=c", "a=,,b,", "\n;x=\ty"} {
		f.Add(s)
	}
	f.Fuzz(func(t *testing.T, spec string) {
		table, err := ParseStaticGroups(spec)
		if err != nil {
			require.Nil(t, table)
			require.ErrorContains(t, err, "namenode: group mapping")
			return
		}
		var again []string
		for _, user := range slices.Sorted(maps.Keys(table)) {
			require.NotEmpty(t, user)
			for _, word := range append([]string{user}, table[user]...) {
				require.Equal(t, strings.TrimSpace(word), word)
				require.NotContains(t, word, ";")
				require.NotContains(t, word, "=")
			}
			for _, group := range table[user] {
				require.NotEmpty(t, group)
				require.NotContains(t, group, ",")
			}
			again = append(again, user+"="+strings.Join(table[user], ","))
		}
		same, err := ParseStaticGroups(strings.Join(again, ";"))
		require.NoError(t, err)
		require.Equal(t, table, same)
	})
}
