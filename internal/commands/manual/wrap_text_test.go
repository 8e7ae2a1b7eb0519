package manual

import (
	"testing"

	"github.com/stretchr/testify/require"
)

func TestWrapBreaksLinesAt80Columns(t *testing.T) {
	const long = "a line that is longer than eighty columns goes on below where it has begun, and so does the next"
	require.Equal(t, `  a line that is longer than eighty columns goes on below where it has begun,
  and so does the next
`, Wrap(long))
	require.Equal(t, `    -x  a line that is longer than eighty columns goes on below where it has
        begun, and so does the next
`, Wrap("  -x  "+long))
}
