package datatransfer

import (
	"bytes"
	"testing"

	"github.com/stretchr/testify/require"

	"redoubt/internal/wire/membudget"
)

// The Reader allocates memory for received data only, not for a packet's declared length, and
// charges large packets to the memory budget.
func TestReaderAllocatesOnlyForReceivedData(t *testing.T) {
	const size = 3 << 20
	b, _, _ := AppendPacket(nil, &Header{Length: size}, 0)

	r := NewReader(bytes.NewReader(b[:40]))
	require.Error(t, r.ReadPacket(new(Packet)))
	require.LessOrEqual(t, len(r.buf), initialPacketBuffer)
	r.ReleaseBuffer()

	budget := membudget.New(1 << 20)
	r = NewReader(bytes.NewReader(b))
	r.Budget = budget
	require.ErrorIs(t, r.ReadPacket(new(Packet)), membudget.ErrExhausted)
	r.ReleaseBuffer()
	require.Zero(t, budget.Used())

	budget = membudget.New(8 << 20)
	r = NewReader(bytes.NewReader(b))
	r.Budget = budget
	var p Packet
	require.NoError(t, r.ReadPacket(&p))
	require.Len(t, p.Data, size)
	require.Positive(t, budget.Used())
	r.ReleaseBuffer()
	require.Zero(t, budget.Used())
}
