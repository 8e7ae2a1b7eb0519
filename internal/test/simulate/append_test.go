package simulate

import (
	"fmt"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"redoubt/client"
	"redoubt/dfs"
	"redoubt/internal/namenode"
	"redoubt/internal/test/long"
)

func (f *recoveryFixture) requireBlockCount(want int) {
	f.t.Helper()
	located, err := f.client.BlockLocations(f.ctx, "/f", 0, dfs.MaxFileLength)
	require.NoError(f.t, err)
	require.Len(f.t, located.Blocks, want)
}

// concatShortBlocks creates /f with two blocks of 100 bytes.
func (f *recoveryFixture) concatShortBlocks() {
	f.appendRecord()
	var err error
	f.writer, err = f.client.Create(f.ctx, "/part", client.CreateOptions{})
	require.NoError(f.t, err)
	f.write(100)
	require.NoError(f.t, f.writer.Close())
	require.NoError(f.t, f.client.Concat(f.ctx, "/f", []string{"/part"}))
}

// truncateToFirstBlock undoes the concat of concatShortBlocks.
func (f *recoveryFixture) truncateToFirstBlock() {
	done, err := f.client.Truncate(f.ctx, "/f", 100)
	require.NoError(f.t, err)
	require.True(f.t, done)
	f.data = f.data[:100:100]
}

func TestAppendsAfterShortBlockShareOneBlock(t *testing.T) {
	withHistory := func(nn *namenode.Config) { nn.Files.History.Window = time.Hour }
	for name, c := range map[string]struct {
		configure func(*namenode.Config)
		prepare   func(*recoveryFixture)
	}{
		"concat": {nil, (*recoveryFixture).concatShortBlocks},
		"upgrade": {nil, func(s *recoveryFixture) {
			s.appendRecord()
			require.NoError(s.t, prepareUpgrade(s.ctx, s.NameNode()))
		}},
		"restore point": {nil, func(s *recoveryFixture) {
			s.concatShortBlocks()
			require.NoError(s.t, s.NameNode().CreateRestorePoint(s.ctx, fsckCaller, "p"))
			s.truncateToFirstBlock()
		}},
		"history window": {withHistory, func(s *recoveryFixture) {
			time.Sleep(2 * time.Minute)
			s.concatShortBlocks()
			s.truncateToFirstBlock()
			s.restartFromCheckpoint()
		}},
	} {
		runWithBothClients(t, name, Config{Datanodes: 3, NameNode: c.configure}, func(s *recoveryFixture) {
			c.prepare(s)
			for range 12 {
				s.appendRecord()
			}
			s.requireBlockCount(2)
			s.requireNothingLost()
		})
	}
}

func TestPaddedAppendSurvivesFaults(t *testing.T) {
	long.SkipIfSampling(t)
	for name, fault := range map[string]func(*recoveryFixture){
		"none":     func(*recoveryFixture) {},
		"DataNode": func(s *recoveryFixture) { s.killNodes(s.pipeline()[1]) },
		"NameNode": (*recoveryFixture).restartFromCheckpoint,
	} {
		for _, cfg := range []Config{{}, {NameNodes: 3, BlockTokens: true}} {
			runWithBothClients(t, name, cfg, func(s *recoveryFixture) {
				s.concatShortBlocks()
				s.createOrAppendFile()
				s.writeAndFlush(350)
				fault(s)
				s.writeAndSync(700, true)
				require.EqualValues(s.t, len(s.data), s.fileLength())
				require.EqualValues(s.t, len(s.data), s.writer.Size())
				s.requireWrittenDataReadable()
				st, err := s.client.Stat(s.ctx, "/f")
				require.NoError(s.t, err)
				s.write(int(st.BlockSize))
				require.NoError(s.t, s.writer.Close())
				s.requireNothingLost()
				s.requireBlockCount(3)
				if s.holderPrefix != "" {
					require.Equal(s.t, st.BlockSize, s.lastBlock().Offset, "the next block needs no padding")
				}
			})
		}
	}
}

func TestLeaseRecoveryKeepsPaddedAppend(t *testing.T) {
	runWithBothClients(t, "", Config{Datanodes: 3}, func(s *recoveryFixture) {
		s.concatShortBlocks()
		s.createOrAppendFile()
		s.writeAndSync(700, true)
		s.killWriter()
		s.cyclePower(s.DataNodes...)
		s.requireNothingLost()
		s.requireBlockCount(2)
	})
}

func TestAppendsUnderRAID5CopyNothing(t *testing.T) {
	long.SkipIfSampling(t)
	runWithBothClients(t, "", withDefaultTimers(5, 3), func(s *recoveryFixture) {
		require.NoError(s.t, s.client.SetStoragePolicy(s.ctx, "/", "RAID5-2"))
		var holders []*Node
		for i := range 6 {
			s.appendRecord()
			if i > 2 {
				require.ElementsMatch(s.t, holders, s.pipeline())
			}
			for k := range 3 { // partners for a parity group
				path := fmt.Sprint("/partner", i, "-", k)
				require.NoError(s.t, s.client.WriteFile(s.ctx, path, make([]byte, 100), client.CreateOptions{}))
			}
			time.Sleep(3 * time.Minute)
			holders = s.pipeline()
		}
		s.requireBlockCount(2)
		s.requireNothingLost()
	})
}
