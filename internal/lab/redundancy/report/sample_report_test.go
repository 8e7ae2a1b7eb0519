package report

import (
	"bytes"
	"encoding/csv"
	"encoding/json"
	"encoding/xml"
	"errors"
	"io"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"redoubt/internal/lab/redundancy/result"
)

// sampleValues holds what differs between the schemes of sampleRun.
var sampleValues = map[result.Scheme]struct {
	space, rebuildTraffic float64
	strength              int     // the worst fault that it survives
	disk, node, twoNodes  float64 // expected loss
}{
	result.None:         {1, 0, 0, 1. / 60, 1. / 12, 2. / 12},
	result.RAIDNode:     {1.25, 0, 1, 0, 1. / 12, 2. / 12},
	result.RAIDReplicas: {2.5, 0, 2, 0, 0, 1. / 66},
	result.Two:          {2, 1, 2, 0, 0, 1. / 66},
	result.Three:        {3, 1, 4, 0, 0, 0},
	result.RAIDCluster:  {1.25, 4, 2, 0, 0, 0.06},
	result.RS32:         {5. / 3, 3, 4, 0, 0, 0},
	result.RS63:         {1.5, 6, 4, 0, 0, 0},
	result.RS104:        {1.4, 10, 4, 0, 0, 0},
	result.RAIDBoth:     {1.5625, 0, 2, 0, 0, 0.06},
}

// sampleRun returns plausible benchmark results that contain every kind of outcome.
func sampleRun() *result.Run {
	r := &result.Run{Begun: time.Date(2026, 11, 22, 12, 0, 0, 0, time.UTC), Seconds: 245,
		Setup: result.Setup{Datanodes: 12, Racks: 6, DisksPerNode: 5, Clients: 24, DiskRate: 8e6, DiskLatency: 0.001, LinkRate: 12e6, LinkLatency: 0.0002,
			DataBytes: 128 << 20, FileBytes: 2 << 20, BlockBytes: 1 << 20, Parity: 4, Seed: 1, CPUs: 2, Full: true}}
	load := func(rate, net, write float64) result.Workload {
		return result.Workload{
			Measured:         true,
			Rate:             rate * 1e6,
			Bytes:            128 << 20,
			Seconds:          134 / rate,
			NetPerByte:       net,
			DiskWritePerByte: write,
			DiskReadPerByte:  0.2,
			CPUPerByte:       4e-9,
			P50:              0.02,
			P90:              0.08,
			P99:              0.31,
			Max:              1.9,
		}
	}
	for _, s := range result.Schemes() {
		v := sampleValues[s]
		x := result.SchemeResult{Scheme: s, Title: s.Title(), Guaranteed: r.Setup.GuaranteedFaultTolerance(s), Seconds: 40, CPU: 0.7,
			Space:         result.Space{UserBytes: 128 << 20, StoredBytes: int64(v.space * (128 << 20)), Ratio: v.space, EncodeSeconds: 3},
			MixedOverhead: 1.1 * v.space,
			Write:         load(108/v.space, v.space, v.space),
			Small:         result.SmallFileCost{Ratio: 3, Replicas: 3, NetPerByte: 3.1}, Logs: result.SmallFileCost{Ratio: 3, Replicas: 12, NetPerByte: 3.1},
			Read: load(80+v.space, 1, 0)}
		if s == result.RAIDNode {
			x.Array = &result.Array{WriteRate: 31e6, ReadRate: 38e6, Degraded: 30e6, SumRate: 40e6}
		}
		survives := map[result.Fault]int{
			result.SlowNode:   0,
			result.Corruption: 1,
			result.Disk:       1,
			result.TwoDisks:   2,
			result.Node:       2,
			result.Rack:       2,
			result.TwoNodes:   4,
			result.FourNodes:  5,
		}
		x.Rebuild = result.Repair{Needed: s != result.None, Complete: true, Seconds: 1.2, NetPerByte: v.rebuildTraffic}
		x.ExpectedLoss = result.ExpectedLoss{Disks: []float64{v.disk}, Nodes: []float64{v.node, v.twoNodes}, Racks: []float64{2 * v.node}}
		for _, f := range result.Faults() {
			y := result.FaultResult{
				Fault:    f,
				Title:    f.Title(),
				Read:     load(70, 1.4, 0),
				Survived: result.ReadBack{Files: 64, Bytes: 128 << 20},
				Victims:  []string{"node3"},
				AtRisk:   11 << 20,
			}
			if f == result.SlowNode {
				y.Hedged = load(76, 1.5, 0)
			}
			if survives[f] > v.strength {
				y.Survived.LostFiles, y.Survived.LostBytes = 5, 7<<20
				y.PredictedBytes = y.Survived.LostBytes
				y.Read.Failed = 5
			} else if f != result.SlowNode {
				y.Repair = result.Repair{
					Needed:       true,
					Complete:     f != result.Rack,
					Detect:       1.2,
					Seconds:      9,
					Rebuilt:      11 << 20,
					Rate:         1.2e6,
					NetBytes:     44 << 20,
					DiskRead:     44 << 20,
					MovedPerByte: 8,
					NetPerByte:   4,
					ReadPerByte:  4,
					Limit:        2e6,
					CPUPerByte:   9e-9,
				}
				y.Rebuilding = load(55, 1.6, 0)
			}
			if f == result.Corruption {
				y.Note = "8 of 8 corrupt locations repaired by reads and a scrub"
			}
			x.Faults = append(x.Faults, y)
		}
		r.Schemes = append(r.Schemes, x)
	}
	return r
}

// sampleRunWithRounds returns a run of three differing rounds. One round had an overloaded host,
// one had a fault that hit no data, and one value was measured only under overload.
func sampleRunWithRounds() *result.Run {
	r := sampleRun()
	r.Setup.Repeat = 3
	for i, by := range []float64{1, 0.9, 1.25} {
		one := sampleRun()
		for j := range one.Schemes {
			s := &one.Schemes[j]
			s.Write.Rate *= by
			s.Read.Rate *= by
			s.Read.Strain.Busy = s.Scheme == result.Two
			s.Write.Strain.Busy = i == 1
			for k := range s.Faults {
				f := &s.Faults[k]
				f.Read.Rate *= by
				f.Repair.Seconds *= by
				f.Survived.LostBytes = int64(float64(f.Survived.LostBytes) * (by - 0.9))
				f.PredictedBytes = f.Survived.LostBytes
				if i == 2 && s.Scheme == result.None && f.Fault == result.Disk {
					f.Untested = "no disk holds data of the run"
				}
			}
		}
		r.Rounds = append(r.Rounds, result.Round{Schemes: one.Schemes})
	}
	r.Schemes = result.SummarizeRounds(r.Rounds)
	return r
}

func sampleReport() *Report { return New(sampleRunWithRounds()) }

func requireWellFormedXML(t *testing.T, data []byte) {
	d := xml.NewDecoder(bytes.NewReader(data))
	for {
		_, err := d.Token()
		if errors.Is(err, io.EOF) {
			return
		}
		require.NoError(t, err)
	}
}

func TestJSONRoundTrip(t *testing.T) {
	r := sampleReport()
	var a, b bytes.Buffer
	require.NoError(t, r.WriteJSON(&a))
	text := a.String()
	var again Report
	require.NoError(t, json.Unmarshal(a.Bytes(), &again))
	require.NoError(t, again.WriteJSON(&b))
	require.Equal(t, text, b.String())
}

func TestCSVIsWellFormed(t *testing.T) {
	var b bytes.Buffer
	require.NoError(t, sampleReport().WriteCSV(&b))
	all, err := csv.NewReader(&b).ReadAll() // ReadAll fails if rows differ in length
	require.NoError(t, err)
	require.Greater(t, len(all), 300)
	seen := map[string]bool{}
	for _, row := range all {
		key := strings.Join(row[:4], "|")
		require.False(t, seen[key], "twice: %s", key)
		seen[key] = true
	}
}
