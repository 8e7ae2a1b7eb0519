package simulate

import (
	"fmt"
	"slices"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"redoubt/dfs"
	"redoubt/internal/protocol"
	"redoubt/internal/test/deterministic"
	"redoubt/internal/test/simnet"
	"redoubt/internal/wire/datatransfer"
)

var threeMachines = Config{NameNodes: 3, Datanodes: 3, DefaultTimers: true}

// cutOffMachine lets only clients reach a machine, until the cluster is closed.
func (f *recoveryFixture) cutOffMachine(i int) {
	in := f.newInjection(Fault{})
	partitionFromOtherMachines(in, f.NameNodes[i])
	partitionFromOtherMachines(in, f.DataNodes[i])
}

func TestCutOffMachineDelaysOperationsOnlyBriefly(t *testing.T) {
	deterministic.SkipUnlessEnabled(t)
	for victim := range 3 {
		runRecoveryTest(t, fmt.Sprint(victim), threeMachines, func(s *recoveryFixture) {
			ops, checkFiles := s.prepareDelayedOps("replicas-3")
			idle := slices.IndexFunc(ops, func(op delayedOp) bool { return op.name == "idle" })
			s.cutOffMachine(victim)
			runDelayedOps(s.t, slices.Concat(ops[:idle], ops[idle+1:]), 15*time.Second)
			runDelayedOps(s.t, ops[idle:idle+1], 35*time.Second) // it begins after 20 s
			checkFiles()
		})
	}
}

// With block tokens, a DataNode asks the NameNode before it finalizes or creates a replica.
func TestWriterLeavesDataNodeThatCannotAuthorize(t *testing.T) {
	deterministic.SkipUnlessEnabled(t)
	cfg := threeMachines
	cfg.BlockTokens = true
	runRecoveryTest(t, "close", cfg, func(s *recoveryFixture) {
		s.createOrAppendFile()
		s.writeAndSync(1000, false)
		s.cutOffMachine(s.findMachine(s.pipeline()[0]))
		runDelayedOps(s.t, []delayedOp{{"close", s.writer.Close}}, 25*time.Second)
	})
	cfg.Datanodes = 5
	runRecoveryTest(t, "striped", cfg, func(s *recoveryFixture) {
		ops, checkFiles := s.prepareDelayedOps("rs-3-2")
		s.cutOffMachine(0)
		runDelayedOps(s.t, ops, 25*time.Second)
		checkFiles()
	})
}

// The writer first drops the DataNode that has restarted, and then needs it to replace a silent one.
func TestRestartedDataNodeReplacesSilentOne(t *testing.T) {
	deterministic.SkipUnlessEnabled(t)
	for _, c := range []struct {
		silent int
		closes bool
	}{{1, false}, {2, false}, {1, true}, {2, true}} {
		runRecoveryTest(t, fmt.Sprint(c), withDefaultTimers(3, 3), func(s *recoveryFixture) {
			s.createOrAppendFile()
			s.writeAndSync(1000, false)
			pipeline := s.pipeline()
			s.killNodes(pipeline[0])
			s.restartNodes(pipeline[0])
			s.Kill(pipeline[c.silent], simnet.Silent)
			began := time.Now()
			if c.closes {
				require.NoError(s.t, s.writer.Close())
			} else {
				s.writeAndSync(1000, false)
				require.Len(s.t, s.pipeline(), 2)
			}
			require.Less(s.t, time.Since(began), 15*time.Second)
		})
	}
}

// Hadoop's client drops the DataNode that the first of the pipeline names.
func TestOnlyCutOffDataNodeBlamesItself(t *testing.T) {
	for name, c := range map[string]struct {
		inject func(s *recoveryFixture)
		blamed int
	}{
		"cut off":        {func(s *recoveryFixture) { s.cutOffMachine(0) }, 0},
		"mirror cut off": {func(s *recoveryFixture) { s.cutOffMachine(1) }, 1},
		"mirror killed while no NameNode runs": {func(s *recoveryFixture) {
			s.killNodes(s.NameNodes...)
			time.Sleep(10 * time.Second)
			s.Kill(s.DataNodes[1], simnet.Reset)
		}, 1},
	} {
		runRecoveryTest(t, name, threeMachines, func(s *recoveryFixture) {
			s.createOrAppendFile()
			s.writeAndSync(1, false)
			ids := []dfs.DataNodeID{s.DataNodes[0].DataNode().ID(), s.DataNodes[1].DataNode().ID()}
			req := &datatransfer.WriteRequest{
				Client: "writer", Stage: datatransfer.StageSetupCreate,
				StorageType: dfs.StorageDisk, Targets: []protocol.Target{{Node: ids[1], Type: dfs.StorageDisk}},
			}
			last := s.lastBlock()
			req.Block.PoolID, req.Block.Block = last.PoolID, dfs.Block{ID: last.ID + 1, GenStamp: last.GenStamp}
			req.Checksum.Type, req.Checksum.BytesPer = dfs.ChecksumCRC32C, 512
			require.NoError(s.t, s.writer.Close())
			c.inject(s)

			conn, err := s.writerHost.Dial(s.ctx, ids[0].TransferAddr())
			require.NoError(s.t, err)
			defer conn.Close()
			resp, err := datatransfer.NewConn(conn).Call(req)
			require.NoError(s.t, err)
			require.Equal(s.t, ids[c.blamed].TransferAddr(), resp.FirstBadLink, resp.Message)
		})
	}
}
