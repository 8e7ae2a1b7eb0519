package main

import (
	"testing"

	"github.com/stretchr/testify/require"

	"redoubt/internal/test/golden"
	_ "redoubt/internal/test/hermetic"
)

// The published figures must be those of results.json. -update regenerates them.
func TestPerformanceDocIsUpToDate(t *testing.T) {
	t.Chdir("../../..")
	all, err := loadResults()
	require.NoError(t, err)
	files, err := generateDocs(all)
	require.NoError(t, err)
	for name, data := range files {
		require.Equal(t, string(golden.ReadOrUpdateFile(t, name, data)), string(data), name)
	}
}
