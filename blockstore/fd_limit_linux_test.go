package blockstore

import (
	"syscall"
	"testing"

	"github.com/stretchr/testify/require"

	"redoubt/vfs"
)

func TestCacheBudgetFollowsTheProcessLimitOnOpenFiles(t *testing.T) {
	var original syscall.Rlimit
	require.NoError(t, syscall.Getrlimit(syscall.RLIMIT_NOFILE, &original))
	t.Cleanup(func() { require.NoError(t, syscall.Setrlimit(syscall.RLIMIT_NOFILE, &original)) })

	for limit, wantShards := range map[uint64]int64{256: 4, 512: 8} {
		lowered := syscall.Rlimit{Cur: limit, Max: original.Max}
		require.NoError(t, syscall.Setrlimit(syscall.RLIMIT_NOFILE, &lowered))

		s := openTestStore(t, testConfig(vfs.NewMem(), "/v"))
		require.Equal(t, wantShards, s.cacheBudget.shardsLeft.Load(), "limit %d", limit)
	}
}
