package web

import (
	"errors"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
)

func TestLogTruncatesLongValues(t *testing.T) {
	var out strings.Builder
	log, err := NewLog(&out, "text")
	require.NoError(t, err)
	long := strings.Repeat("x", 1<<20)
	log.Info("failed", "client", long, "err", errors.New(long), "path", "/f")
	require.Less(t, out.Len(), 3*maxLogValueBytes)
	require.Contains(t, out.String(), `... (1048576 bytes)" path=/f`)
}
