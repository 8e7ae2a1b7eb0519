package namenode

import (
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"redoubt/internal/protocol/health"
	"redoubt/internal/test/faultfs"
	"redoubt/vfs"
)

func TestStalledCommitIsReported(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		faults := faultfs.New(vfs.NewMem())
		r := newTestCluster(t, 0, func(c *Config) { c.FS = faults })
		defer r.stop()
		r.advanceTime(2 * maxCommitStall)

		resume, done := make(chan struct{}), make(chan error)
		faults.SetHook(faultfs.FailOn(nil, func(op faultfs.Op) bool {
			if op.IsMutation() {
				<-resume
			}
			return false
		}))
		go func() {
			_, err := r.Mkdirs(ctx, asUser("root"), "/d", 0o755, true)
			done <- err
		}()
		r.advanceTime(maxCommitStall - time.Second)
		early := r.problemCodes()
		r.advanceTime(time.Second)
		late := r.problemCodes()
		close(resume)
		require.NoError(t, <-done)
		require.NotContains(t, early, health.NameNodeCommitStalled)
		require.Contains(t, late, health.NameNodeCommitStalled)
		require.NotContains(t, r.problemCodes(), health.NameNodeCommitStalled)
	})
}
