package cli

import (
	"testing"

	"github.com/stretchr/testify/require"
)

func TestFormatSizes(t *testing.T) {
	for n, want := range map[int64]string{0: "0", 1023: "1023", 1024: "1 K", 1536: "1.5 K", 1 << 20: "1 M", 1<<20 - 1: "1.0 M",
		-2048: "-2 K", 1<<63 - 1: "8.0 E"} {
		require.Equal(t, want, FormatShortSize(n))
	}
	require.Equal(t, "251.97 GB", FormatBinarySize(270553174016, "B", 2))
	require.Equal(t, "0 B", FormatBinarySize(0, "B", 2))
}
