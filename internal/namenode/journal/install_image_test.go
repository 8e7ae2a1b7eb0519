package journal

import (
	"errors"
	"strings"
	"sync/atomic"
	"testing"

	"redoubt/internal/test/faultfs"

	"github.com/stretchr/testify/require"
)

// An incoming image is synced in pieces. A failed sync may lose data even if a later one succeeds,
// so the image is rejected without a retry.
func TestReceivedImageIsRejectedAfterFailedSync(t *testing.T) {
	faults := faultfs.New(newFormattedFS(t, "/x"))
	r := mustOpenReplicatedLog(t, faults, newListMachine(), "/x")
	lost, syncs := errors.New("the disk has lost it"), new(atomic.Int64)
	faults.SetHook(func(op faultfs.Op) (f faultfs.Fault) {
		if op.Kind == faultfs.Sync && strings.Contains(op.Name, "fsimage_") && syncs.Add(1) == 1 {
			f.Err = lost
		}
		return f
	})
	in, err := r.ReceiveImage()
	require.NoError(t, err)
	piece := make([]byte, imageSyncBytes/4)
	for range 5 {
		_, err := in.Write(piece)
		require.NoError(t, err)
	}
	require.ErrorIs(t, in.Install(1, 1), lost)
	require.EqualValues(t, 1, syncs.Load())
	require.NoError(t, r.Close())
}
