package vfs

import (
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"
)

func TestPausedProcessDoesNotBlameItsDisk(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		d := NewStallDetector(StallOptions{Timeout: DefaultStallTimeout})
		d.ticking = true // no timer fires in a paused process
		require.NoError(t, d.run(opSync, func() error {
			time.Sleep(time.Hour)
			d.tick() // the timer may fire before the operation returns
			return nil
		}))
		require.NoError(t, d.Err())
		require.False(t, d.IsSuspect())
	})
}
