package protocol

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"
)

func TestParseTime(t *testing.T) {
	zone := time.FixedZone("here", 3600)
	now := time.Date(2026, 12, 24, 18, 30, 0, 0, zone)
	for text, want := range map[string]string{
		"2026-12-24T16:00:00Z": "24 17:00:00", "2026-12-23T18:00": "23 18:00:00", "2026-12-23 18:00:01": "23 18:00:01", "2026-12-22": "22 00:00:00",
		"18:00": "24 18:00:00", "17:59:58": "24 17:59:58", "90m": "24 17:00:00", "0s": "24 18:30:00",
	} {
		got, ok := ParseTime(text, now)
		require.True(t, ok, text)
		require.Equal(t, want, got.In(zone).Format("02 15:04:05"), text)
	}
	for _, text := range []string{"", "yesterday", "25:00", "2026-13-01", "4711"} {
		_, ok := ParseTime(text, now)
		require.False(t, ok, text)
	}
}
