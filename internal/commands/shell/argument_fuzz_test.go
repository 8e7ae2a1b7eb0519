package shell

import (
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"redoubt/dfs"
	"redoubt/internal/fileops"
)

// FuzzMode checks that applying a chmod argument changes only permission bits and is idempotent.
func FuzzMode(f *testing.F) {
	f.Add("u+x,go-w", uint16(0o644), true)
	f.Add("1777", uint16(0), false)
	f.Add("0", uint16(0), false)
	f.Add("a=X,+t", uint16(0o1111), false)
	f.Fuzz(func(t *testing.T, change string, from uint16, dir bool) {
		if _, err := parseUmask(change); err != nil {
			require.NotEmpty(t, err.Error())
		}
		m, err := fileops.ParseModeChange(change)
		if err != nil {
			require.ErrorContains(t, err, change)
			return
		}
		once := m.Apply(dfs.Mode(from)&dfs.ModeMask, dir)
		require.Equal(t, once&dfs.ModeMask, once)
		if !strings.Contains(change, "X") {
			require.Equal(t, once, m.Apply(once, dir))
		}
	})
}

// FuzzFind checks that parsing an arbitrary expression of the -find command does not panic.
func FuzzFind(f *testing.F) {
	f.Add("/a\x00-name\x00*.x\x00-a\x00-print")
	f.Add("-iname\x00[a\x00-and\x00-print0")
	f.Add("-name\x00a\xff")
	f.Fuzz(func(t *testing.T, line string) {
		_, _, _, err := (&shell{}).parseFindExpression(strings.Split(line, "\x00"))
		if err != nil {
			require.NotEmpty(t, err.Error())
		}
	})
}
