package simulate

import (
	"bytes"
	"cmp"
	"fmt"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"redoubt/client"
	"redoubt/internal/protocol"
)

// Each scheme has just the DataNodes that it needs, and one of them is down.
func TestSmallestClusterMasksMissingDataNode(t *testing.T) {
	for _, scheme := range []Scheme{"raid5-2", "rs-3-2"} {
		info, _ := lookUpScheme(scheme)
		for state, downtime := range map[string]time.Duration{"killed": 0, "stale": 2 * staleInterval, "dead": 5 * staleInterval} {
			cfg := Config{Datanodes: info.width, NameNode: shortenParityTimers}
			runRecoveryTest(t, fmt.Sprint(scheme, "/", state), cfg, func(s *recoveryFixture) {
				ops, checkFiles := s.prepareDelayedOps(scheme)
				ops = append(ops, s.prepareAppends(info)...)
				s.killNodes(s.findHolderOfFirstBlock("/" + string(scheme) + "/0"))
				time.Sleep(downtime)
				runDelayedOps(s.t, ops, 25*time.Second) // one operation begins after 20 s
				checkFiles()
			})
		}
	}
}

// prepareAppends writes the files 0 to 5 and waits until parity protects them. It returns operations
// that append to them and verify them.
func (f *recoveryFixture) prepareAppends(scheme schemeInfo) (ops []delayedOp) {
	data := pseudoRandomBytes(BlockSize / 3)
	for i := range 6 {
		path := fmt.Sprint("/", scheme.name, "/", i)
		require.NoError(f.t, f.client.WriteFile(f.ctx, path, data, client.CreateOptions{}))
		ops = append(ops, delayedOp{"append to " + path, func() error {
			w, err := f.client.Append(f.ctx, path, client.AppendOptions{NewBlock: scheme.family == familyEC})
			if err != nil {
				return err
			}
			_, err = w.Write(data)
			if err := cmp.Or(err, w.Close()); err != nil {
				return err
			}
			got, err := readFile(f.ctx, f.client, path)
			if err == nil && !bytes.Equal(got, bytes.Repeat(data, 2)) {
				err = fmt.Errorf("%s has wrong data", path)
			}
			return err
		}})
	}
	time.Sleep(5 * parityIdleTime)
	return ops
}

func (f *recoveryFixture) findHolderOfFirstBlock(path string) (holder *Node) {
	require.NoError(f.t, f.NameNode().FsckTree(f.ctx, fsckCaller, path, func(file *protocol.FileHealth) error {
		holder = findNode(f.DataNodes, file.Blocks[0].Replicas[0].Node.IP)
		return nil
	}))
	return holder
}
