package array

import (
	"testing"

	"github.com/stretchr/testify/require"
)

func TestBadUnitCountsOnceAgainstItsDisk(t *testing.T) {
	disk := newFSWithArrayAndOneFile(t, 4)
	cfg, events := withEventRecorder(configWithDisksOnOneFS(disk, 4))
	a := mustOpen(t, cfg)
	listCounts := func() (counts []int64) {
		for _, m := range a.Status().Members {
			counts = append(counts, m.BadUnits)
		}
		return counts
	}

	for _, want := range []int64{1, 2} {
		corruptByte(t, disk, "/m1/o/0/1", 100)
		mustReadFile(t, a, "/a")
		mustReadFile(t, a, "/a")
		require.Equal(t, []int64{0, want, 0, 0}, listCounts())
		require.Contains(t, events.kinds(), UnitCorrupt)

		_, err := a.Verify(t.Context())
		require.NoError(t, err)
		require.Equal(t, []int64{0, want, 0, 0}, listCounts())
	}
	require.NoError(t, a.Close())
}
