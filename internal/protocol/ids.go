package protocol

import (
	"fmt"
	"math"
)

// BlockState is a block's construction state as recorded in the edit log (BlockUCState in HDFS).
// The values are stored in the fsimage.
type BlockState uint8

// Block states, with the same meanings as in HDFS.
const (
	BlockUnderConstruction BlockState = 0 // the block is being written, so its length is not final
	BlockUnderRecovery     BlockState = 1 // a truncate is waiting for block recovery
	BlockCommitted         BlockState = 2 // the length is final, but too few replicas have been reported yet
	BlockCompleted         BlockState = 3 // the length is final, and enough replicas have been reported
)

// String returns the name used in HDFS messages.
func (b BlockState) String() string {
	switch b {
	case BlockUnderConstruction:
		return "UNDER_CONSTRUCTION"
	case BlockUnderRecovery:
		return "UNDER_RECOVERY"
	case BlockCommitted:
		return "COMMITTED"
	}
	return "COMPLETE"
}

// FormatEpoch formats a NameNode epoch, the number that identifies one startup of a NameNode, as
// "COUNTER.RANDOM". An epoch's upper 32 bits are a counter, and its lower 32 bits are random.
func FormatEpoch(epoch uint64) string { return fmt.Sprintf("%d.%08x", epoch>>32, uint32(epoch)) }

// CallID identifies a client RPC in the retry cache by client ID and call number. A zero Client
// disables the retry cache for the call.
type CallID struct {
	Client [16]byte
	Call   int32
}

// IsZero reports whether the call ID is unset, in which case the retry cache is bypassed.
func (c CallID) IsZero() bool { return c.Client == [16]byte{} }

// Precedes reports whether the same client began call c before call later. Call numbers have 31
// bits, and wrap around.
func (c CallID) Precedes(later CallID) bool {
	distance := (later.Call - c.Call) & math.MaxInt32
	return !c.IsZero() && c.Client == later.Client && 0 < distance && distance < 1<<30
}

// The rollback of an upgrade skips this many transaction IDs and epochs. The journal and the
// namespace must agree on both.
const (
	RollbackTxIDJump  = 1 << 40
	RollbackEpochJump = 1 << 48 // 65,536 starts of a NameNode
)
