package datanode

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"
)

// A DataNode much slower than its peers is an outlier. No DataNode is an outlier if all are slow or
// there are too few to compare.
func TestSlowNodeDetection(t *testing.T) {
	var p latencyTracker
	now := time.Now()
	round := func(took map[string]time.Duration) []string {
		now = now.Add(outlierInterval)
		for id, d := range took {
			p.latencyMeterForPeer(id).add(minLatencySamples, minLatencySamples*d)
		}
		return p.slowPeersAndDisks(now).peers
	}
	const ms = time.Millisecond
	require.Empty(t, round(map[string]time.Duration{"a": ms, "b": 500 * ms}))
	require.Equal(t, []string{"b"}, round(map[string]time.Duration{"a": ms, "b": 500 * ms, "c": 2 * ms}))
	require.Equal(t, []string{"b"}, round(nil),
		"a round without packets must keep the previous result")
	require.Empty(t, round(map[string]time.Duration{"a": 400 * ms, "b": 500 * ms, "c": 450 * ms}))
	require.Empty(t, round(map[string]time.Duration{"a": ms / 10, "b": 4 * ms, "c": ms / 10}), "too short to matter")
	require.Equal(t, []string{"c"}, round(map[string]time.Duration{"a": ms, "b": ms, "c": 50 * ms}))
	p.latencyMeterForDisk("d").add(1, time.Hour)
	now = now.Add(latencyExpiry + time.Second)
	require.Empty(t, round(nil))
	require.Empty(t, p.peers)
	(*latencyMeter)(nil).add(1, ms)
}
