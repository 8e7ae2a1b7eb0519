package batchsize

import (
	"testing"

	"github.com/stretchr/testify/require"
)

func TestShrinkLowersLimitsUntilRestored(t *testing.T) {
	restore := Shrink(3)
	require.Equal(t, 3, Limit(1000))
	require.Equal(t, 2, Limit(2))
	restore()
	require.Equal(t, 1000, Limit(1000))
}
