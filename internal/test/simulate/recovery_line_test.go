package simulate

import (
	"context"
	"flag"
	"fmt"
	"os"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"redoubt/client"
	"redoubt/internal/lab/recoveryline"
	"redoubt/internal/namenode"
	"redoubt/internal/test/deterministic"
	"redoubt/internal/test/faultfs"
	"redoubt/internal/test/simnet"
)

var record = flag.String("simulate.record", "", "write the trace of TestEditLogPreventsRollbackAfterCrash to this file, for fs recoveryline")

// TestEditLogPreventsRollbackAfterCrash traces a simulated cluster to find the latest consistent
// state after a crash (the recovery line). Without the edit log, a NameNode crash forces other
// nodes to roll back. With the edit log, no state is lost.
func TestEditLogPreventsRollbackAfterCrash(t *testing.T) {
	hosts := map[string]string{"10.0.0.1": "data1", "10.0.0.2": "data2", "10.0.0.3": "data3", "10.0.0.100": "name", "10.0.1.1": "client"}
	r, err := recoveryline.NewRecorder("client", "name", "data1", "data2", "data3")
	require.NoError(t, err)
	var trace *recoveryline.Trace
	deterministic.Run(t, 1, func(t *testing.T) {
		c, err := Start(t.Context(), Config{
			Datanodes: 3, Seed: 1,
			NameNode: func(cfg *namenode.Config) { cfg.Durable.CheckpointTxns = 12 },
			Tap: simnet.Tap{
				Sent:     func(from, to string, bytes int) int { return r.RecordSend(hosts[from], hosts[to], bytes) },
				Received: r.RecordReceive,
			},
			Observer: Observer{BeforeDiskOp: func(d *Disk, op faultfs.Op) {
				if op.Kind == faultfs.Rename &&
					(strings.Contains(op.To, "/fsimage_") || strings.Contains(op.To, "/finalized/") && !strings.HasSuffix(op.To, ".meta")) {
					r.RecordCheckpoint(d.Node.Name)
				}
			}},
		})
		require.NoError(t, err)
		require.Equal(t, hosts[c.NameNodes[0].IP], "name")
		cl, err := c.NewClient(c.Net.NewHost("10.0.1.1"))
		require.NoError(t, err)
		for i := range 6 {
			require.NoError(t, writeSmallFile(t.Context(), cl, fmt.Sprintf("/f%d", i)))
		}
		trace = r.Trace()
		require.NoError(t, cl.Close())
		require.NoError(t, c.Close())
	})
	a, err := recoveryline.Analyze(trace, "name")
	require.NoError(t, err)
	require.Positive(t, a.Failures[0].OthersRolledBack, "a NameNode crash rolls no process back")
	for _, p := range a.Protocols {
		if p.Name == "message logging" {
			require.Zero(t, p.MaxLost)
		}
	}
	if *record != "" {
		f, err := os.Create(*record)
		require.NoError(t, err)
		_, err = trace.WriteTo(f)
		require.NoError(t, err)
		require.NoError(t, f.Close())
	}
}

func writeSmallFile(ctx context.Context, cl *client.Client, path string) error {
	w, err := cl.Create(ctx, path, client.CreateOptions{})
	if err != nil {
		return err
	}
	if _, err := w.Write(make([]byte, 1000)); err != nil {
		return err
	}
	return w.Close()
}
