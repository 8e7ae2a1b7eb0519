package simulate

import (
	"errors"
	"fmt"
	"slices"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"redoubt/client"
	"redoubt/internal/test/deterministic"
	"redoubt/internal/test/simnet"
)

// machineFailures are the ways in which a machine fails, with the longest wait for our client.
var machineFailures = []struct {
	name  string
	mode  simnet.FailureMode
	limit time.Duration
}{{"killed", simnet.Reset, 5 * time.Second}, {"silent", simnet.Silent, 15 * time.Second}}

// runMachineFailures runs the prepared operations as the active NameNode fails together with a
// DataNode. It does so for each DataNode and each kind of failure.
func runMachineFailures(t *testing.T, dataNodes int, prepare func(s *recoveryFixture) []delayedOp) {
	deterministic.SkipUnlessEnabled(t)
	for _, failure := range machineFailures {
		for victim := range dataNodes {
			cfg := withDefaultTimers(dataNodes, 3)
			cfg.NameNodes, cfg.BlockTokens = 3, victim%2 == 0
			runRecoveryTest(t, fmt.Sprint(victim, " ", failure.name), cfg, func(s *recoveryFixture) {
				ops := prepare(s)
				time.Sleep(time.Duration(victim) * time.Second) // varies the phase of the timers
				s.Kill(s.Leader(), failure.mode)
				s.Kill(s.DataNodes[victim], failure.mode)
				runDelayedOps(s.t, ops, failure.limit)
			})
		}
	}
}

// prepareShellReads returns reads of a file by new clients, which begin with each of the NameNodes.
func (f *recoveryFixture) prepareShellReads(path string) (ops []delayedOp) {
	addrs := f.nameNodeAddrs()
	for i, addr := range addrs {
		ops = append(ops, delayedOp{"shell at " + addr, func() error {
			cl, err := client.Open(client.Config{
				NameNodes: slices.Concat(addrs[i:], addrs[:i]), User: User, Dial: f.writerHost.Dial, FailFast: true,
			})
			if err != nil {
				return err
			}
			_, err = readFile(f.ctx, cl, path)
			return errors.Join(err, cl.Close())
		}})
	}
	return ops
}

func TestFailedMachineDelaysOperationsOnlyBriefly(t *testing.T) {
	for _, scheme := range []Scheme{"replicas-3", "rs-3-2"} {
		t.Run(string(scheme), func(t *testing.T) {
			info, _ := lookUpScheme(scheme)
			runMachineFailures(t, info.width, func(s *recoveryFixture) []delayedOp {
				ops, _ := s.prepareDelayedOps(scheme)
				s.createOrAppendFile()
				s.writeAndSync(1000, false)
				beginsLate := func(op delayedOp) bool { return op.name == "idle" }
				return append(slices.DeleteFunc(ops, beginsLate), s.prepareShellReads("/f")...)
			})
		})
	}
}

func TestFailedMachineDelaysDegradedReadOnlyBriefly(t *testing.T) {
	runMachineFailures(t, 3, func(s *recoveryFixture) []delayedOp {
		require.NoError(s.t, s.client.SetStoragePolicy(s.ctx, "/", "RAID5-2"))
		s.createOrAppendFile()
		s.write(4 * BlockSize)
		require.NoError(s.t, s.writer.Close())
		time.Sleep(15 * time.Minute)
		require.Len(s.t, s.listHolders(s.lastBlock().Block), 1)
		return append(s.prepareShellReads("/f"), delayedOp{"checksum", func() error {
			_, err := s.client.Checksum(s.ctx, "/f")
			return err
		}})
	})
}

func TestFailedMachineDelaysLeaseRecoveryOnlyBriefly(t *testing.T) {
	runMachineFailures(t, 3, func(s *recoveryFixture) []delayedOp {
		s.createOrAppendFile()
		s.writeAndSync(1000, false)
		s.killWriter()
		return []delayedOp{{"recovery", func() error {
			isClosed, err := s.client.RecoverLease(s.ctx, "/f")
			for err == nil && !isClosed {
				time.Sleep(100 * time.Millisecond)
				isClosed, err = s.client.IsFileClosed(s.ctx, "/f")
			}
			return err
		}}}
	})
}

func TestEveryNameNodeNoticesCrashAndReturnOfDataNode(t *testing.T) {
	cfg := withDefaultTimers(3, 3)
	cfg.NameNodes = 3
	runRecoveryTest(t, "", cfg, func(s *recoveryFixture) {
		victim := s.DataNodes[0]
		uuid := victim.DataNode().ID().UUID
		requireHealthy := func(want bool) {
			time.Sleep(time.Second)
			for _, n := range s.NameNodes {
				require.Equal(s.t, want, n.NameNode().IsDataNodeHealthy(uuid), n.Name)
			}
		}
		time.Sleep(10 * time.Second)
		requireHealthy(true)
		s.killNodes(victim)
		requireHealthy(false)
		require.NoError(s.t, s.Restart(s.ctx, victim, 0))
		requireHealthy(true)
	})
}
