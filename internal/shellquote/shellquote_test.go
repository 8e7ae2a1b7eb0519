package shellquote

import (
	"testing"

	"github.com/stretchr/testify/require"
)

func TestQuote(t *testing.T) {
	for _, word := range []string{"/user/a/part-0_1.csv", "hdfs://host:8020/a", "key=a,b"} {
		require.Equal(t, word, Quote(word))
	}
	for _, c := range " \t\n\r\"\\$`&|;<>()*?#~{}[]!^\u00a0" {
		word := "a" + string(c) + "b"
		require.Equal(t, "'"+word+"'", Quote(word))
	}
	require.Equal(t, "''", Quote(""))
	require.Equal(t, `'a'\'';b'`, Quote("a';b"))
}
