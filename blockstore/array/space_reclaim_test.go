package array

import (
	"errors"
	"fmt"
	"testing"

	"github.com/stretchr/testify/require"

	"redoubt/vfs"
)

func TestLogAndReserveShrinkWithTheTree(t *testing.T) {
	disk := vfs.NewMem()
	a := mustOpen(t, configWithSmallUnits(disk))
	a.checkpointAfter = 10_000
	for i := range 500 {
		a.needCheckpoint = i == 499
		mustWriteFile(t, a, fmt.Sprintf("/%01000d", i), nil)
	}
	for i := range 500 {
		require.NoError(t, errors.Join(a.Remove(fmt.Sprintf("/%01000d", i)), a.SyncDir("/")))
	}
	require.Less(t, countUsedBytes(t, disk), int64(3*15_000))
}
