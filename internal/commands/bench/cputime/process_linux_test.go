package cputime

import (
	"math"
	"os"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
)

// The functions Self and Process measure CPU time with different system calls. A reading from Self
// must lie between two readings from Process, taken before and after it.
func TestSelfAndProcessCPUTimesAgree(t *testing.T) {
	const rounding = 2 * time.Microsecond // getrusage rounds user and system time down to 1 µs each
	first, err := Process(os.Getpid())
	require.NoError(t, err)
	own := Self()
	last, err := Process(os.Getpid())
	require.NoError(t, err)
	require.Positive(t, first)
	require.LessOrEqual(t, first, own+rounding)
	require.LessOrEqual(t, own, last)
}

func TestCPUTimeOfMissingProcessFails(t *testing.T) {
	_, err := Process(math.MaxInt32 >> 4) // this PID exceeds the kernel's limit, so no process has it
	require.Error(t, err)
}
