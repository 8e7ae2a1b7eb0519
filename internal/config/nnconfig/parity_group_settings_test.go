package nnconfig_test

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"redoubt/internal/config/nnconfig"
	"redoubt/internal/namenode"
	"redoubt/internal/namenode/raidgroup"
)

// TestParityGroupSettingsAreApplied checks that the redoubt.raid.* settings reach the NameNode's
// configuration.
func TestParityGroupSettingsAreApplied(t *testing.T) {
	read := func(overrides ...string) namenode.Config {
		cfg, err := nnconfig.NameNodeConfig(mustLoadConf(t, overrides...), log)
		cfg = cfg.WithDefaults()
		cfg.Blocks = cfg.Blocks.WithDefaults()
		require.NoError(t, err)
		return cfg
	}
	cfg := read()
	require.Equal(t, raidgroup.Config{Idle: 30 * time.Second, Streams: 2, Retry: 30 * time.Second}, cfg.Blocks.Parity)
	require.Equal(t, 7*24*time.Hour, cfg.Files.Parity.ScrubPeriod)
	cfg = read(
		"redoubt.raid.encode.delay=250ms",
		"redoubt.raid.encode.streams=5",
		"redoubt.raid.encode.retry.interval=1",
		"redoubt.raid.scrub.period=0",
	)
	require.Equal(t, raidgroup.Config{Idle: 250 * time.Millisecond, Streams: 5, Retry: time.Second}, cfg.Blocks.Parity)
	require.Negative(t, cfg.Files.Parity.ScrubPeriod, "never")
}
