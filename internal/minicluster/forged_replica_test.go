package minicluster_test

import (
	"bytes"
	"encoding/binary"
	"hash/crc32"
	"testing"

	"github.com/stretchr/testify/require"

	"redoubt/internal/protocol"
)

// One user writes different data with the same CRC32C to two replicas of a block. This must not
// corrupt another user's block in the same parity group.
func TestForgedChecksumCannotChangeAnotherUsersFile(t *testing.T) {
	c, alice := startRAIDCluster(t, "", 4)
	bob := newRogueWriter(t, c)
	require.NoError(t, alice.SetStoragePolicy(t.Context(), "/", "RAID5-2"))
	text := append([]byte("pay 1000"), bytes.Repeat([]byte("."), 4088)...)
	writeFile(t, alice, "/alice", text)

	forged := make([]byte, len(text))
	forged[4] = '1' ^ '9'
	binary.LittleEndian.PutUint32(forged[5:], ^crc32.Update(^uint32(0), protocol.Castagnoli, forged[:5]))
	b := bob.allocateBlock("/bob", 2)
	require.NoError(t, bob.sendReplica(b.Locs[0].Node.DataNodeID, newWriteBlockRequest(b), make([]byte, len(text))))
	require.NoError(t, bob.sendReplica(b.Locs[1].Node.DataNodeID, newWriteBlockRequest(b), forged))
	bob.completeFile("/bob", b.Block, len(text))
	eventually(t, "the encoding is refused, or each block is left with one replica", func() bool {
		groups, _, _, replicas := parityGroupCounts(c)
		return c.NameNode().BlockStats().Parity.Failed > 0 || groups == 1 && replicas == 2
	})

	located, err := alice.BlockLocations(t.Context(), "/alice", 0, 1)
	require.NoError(t, err)
	for i := range 4 {
		if c.DataNode(i).DataNode().ID().UUID == located.Last.Locs[0].Node.UUID {
			c.DataNodeHandle(i).Kill()
			break
		}
	}
	require.Equal(t, text, mustReadFile(t, alice, "/alice"))
}
