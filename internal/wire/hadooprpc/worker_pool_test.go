package hadooprpc

import (
	"runtime"
	"sync/atomic"
	"testing"

	"github.com/stretchr/testify/require"
)

func TestBurstOfCallsLeavesFewWorkersRunnable(t *testing.T) {
	defer runtime.GOMAXPROCS(runtime.GOMAXPROCS(1))
	var pool workerPool
	defer pool.close()
	var started atomic.Int64
	var backlog int64
	for submitted := range int64(1000) {
		backlog = max(backlog, submitted-started.Load())
		pool.submit(task{run: func() {
			started.Add(1)
			runtime.Goexit() // the task has no call to release
		}})
	}
	require.Less(t, backlog, int64(100))
}
