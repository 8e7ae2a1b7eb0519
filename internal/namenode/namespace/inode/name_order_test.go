package inode

import (
	"slices"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
)

func TestNamesSortAsSignedBytes(t *testing.T) {
	names := []string{"", "a", "\x80"}
	for _, n := range []string{
		"\u0085x", "\u00a0x", "\u00e9", "\u0439", "\u2028y", "\u3000part", "\ue000", "\uffee", "\U0001f600", "\x1f", "%41", "A", "a", "a b",
		"a!b", "a-b", "a.b", "aZ", "part", "z", "~", "\x7f",
	} {
		names = append(names, n, "12345678"+n, "1234567"+n, n+"\x80", n+"\x80\x80", strings.Repeat(n, 9))
	}
	signed := func(a, b string) int {
		return slices.CompareFunc([]byte(a), []byte(b), func(x, y byte) int { return int(int8(x)) - int(int8(y)) })
	}
	for _, a := range names {
		for _, b := range names {
			x, y := []byte(a), []byte(b)
			require.Equal(t, min(1, max(-1, signed(a, b))), compareNames(x, y), "%q %q", a, b)
			if sortKeyForNamePrefix(x) < sortKeyForNamePrefix(y) {
				require.Negative(t, compareNames(x, y), "%q %q", a, b)
			}
		}
	}
}
