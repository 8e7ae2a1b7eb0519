package netlimit

import (
	"io"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"
)

func TestOnlyANewConnectionDelaysItsEviction(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		slots := NewSlots(1)
		require.Zero(t, slots.delayEviction())
		slot := slots.Acquire(io.NopCloser(nil))
		time.Sleep(time.Millisecond)
		require.Equal(t, firstRequestGrace-time.Millisecond, slots.delayEviction())
		slot.MarkIdle()
		require.Zero(t, slots.delayEviction())
		slot.Release()
		require.True(t, slots.Acquire(io.NopCloser(nil)).Admit(false, Forever))
		require.Zero(t, slots.delayEviction())
	})
}
