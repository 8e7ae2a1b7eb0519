package dfs

import (
	"fmt"
	"strconv"
	"strings"
)

// A striped file consists of block groups instead of blocks. The data of a group is distributed
// round-robin over k internal data blocks, one cell at a time. Each row of k cells is a stripe and
// has m parity cells, stored in the internal parity blocks. Any k internal blocks suffice to
// reconstruct the others. A DataNode stores an internal block like any other replica.

// MaxBlocksInGroup is the maximum number of internal blocks, and so of block IDs, per block group.
const MaxBlocksInGroup = 16

// StripedBit is set in the IDs of erasure-coded block groups and their internal blocks. It is the
// sign bit, so HDFS shows these IDs as negative.
const StripedBit BlockID = 1 << 63

// IsStriped reports whether the ID belongs to a block group or an internal block.
func (b BlockID) IsStriped() bool { return b&StripedBit != 0 }

// SequenceNumber returns the block ID without the bit that marks erasure-coded blocks. Blocks that
// were allocated later have higher numbers.
func (b BlockID) SequenceNumber() BlockID { return b &^ StripedBit }

// Group returns the ID of an internal block's block group, which is also the ID of internal block
// 0. For a replicated block it returns b.
func (b BlockID) Group() BlockID { return b - BlockID(b.Index()) }

// Index returns an internal block's index in its block group, or 0 for a replicated block.
func (b BlockID) Index() int {
	if !b.IsStriped() {
		return 0
	}
	return int(b % MaxBlocksInGroup)
}

// ECState says whether an erasure coding policy is enabled, disabled or removed. The values are
// HDFS's wire values.
type ECState uint8

// Erasure coding policy states. Disabling or removing a policy does not affect existing files.
const (
	ECDisabled ECState = 1
	ECEnabled  ECState = 2
	ECRemoved  ECState = 3
)

func (s ECState) String() string {
	switch s {
	case ECDisabled:
		return "DISABLED"
	case ECRemoved:
		return "REMOVED"
	}
	return "ENABLED"
}

// Names of HDFS's erasure codecs.
const (
	CodecRS       = "rs"
	CodecRSLegacy = "rs-legacy"
	CodecXOR      = "xor"
)

// ECCoder returns the name of Redoubt's implementation of an erasure codec, such as "rs_go" for
// "rs".
func ECCoder(codec string) string { return codec + "_go" }

// ECPolicy is an erasure coding policy, which defines the layout of a striped file
// (ErasureCodingPolicy in HDFS). Values are immutable and shared by pointer.
type ECPolicy struct {
	ID           uint8
	Name         string
	Codec        string
	Data, Parity int // k data units and m parity units
	CellSize     int // cell size in bytes
	// State says whether the policy is enabled. It is set only in responses that list erasure
	// coding policies.
	State ECState
}

// FirstUserECPolicy is the ID of the first user-defined erasure coding policy.
const FirstUserECPolicy = 64

// SystemECPolicies lists HDFS's built-in policies. The policy with ID i is at index i-1.
var SystemECPolicies = [...]ECPolicy{
	{ID: 1, Name: "RS-6-3-1024k", Codec: CodecRS, Data: 6, Parity: 3, CellSize: 1 << 20},
	{ID: 2, Name: "RS-3-2-1024k", Codec: CodecRS, Data: 3, Parity: 2, CellSize: 1 << 20},
	{ID: 3, Name: "RS-LEGACY-6-3-1024k", Codec: CodecRSLegacy, Data: 6, Parity: 3, CellSize: 1 << 20},
	{ID: 4, Name: "XOR-2-1-1024k", Codec: CodecXOR, Data: 2, Parity: 1, CellSize: 1 << 20},
	{ID: 5, Name: "RS-10-4-1024k", Codec: CodecRS, Data: 10, Parity: 4, CellSize: 1 << 20},
}

// SystemECPolicy returns the built-in policy with the given ID, or nil.
func SystemECPolicy(id uint8) *ECPolicy {
	if id < 1 || int(id) > len(SystemECPolicies) {
		return nil
	}
	return &SystemECPolicies[id-1]
}

// ECPolicyName returns an erasure coding policy name in HDFS's format, such as RS-6-3-1024k.
func ECPolicyName(codec string, dataUnits, parityUnits, cellSize int) string {
	return fmt.Sprintf("%s-%d-%d-%dk", strings.ToUpper(codec), dataUnits, parityUnits, cellSize>>10)
}

// ParseECPolicy parses an erasure coding policy name such as RS-6-3-1024k, and returns nil for "".
// A policy that is not built in gets ID 0. For a name in any other format, only the result's Name
// is set.
func ParseECPolicy(name string) *ECPolicy {
	for i := range SystemECPolicies {
		if SystemECPolicies[i].Name == name {
			return &SystemECPolicies[i]
		}
	}
	if name == "" {
		return nil
	}

	policy := &ECPolicy{Name: name}
	words := strings.Split(strings.TrimSuffix(name, "k"), "-")
	if len(words) < 4 {
		return policy
	}

	// The numbers are counted from the end, because a codec's name may contain a hyphen. An
	// unparsable number yields 0, which makes the policy invalid.
	numberFromEnd := func(i int) int {
		n, _ := strconv.ParseUint(words[len(words)-i], 10, 20)
		return int(n)
	}
	policy.Codec = strings.ToLower(strings.Join(words[:len(words)-3], "-"))
	policy.Data = numberFromEnd(3)
	policy.Parity = numberFromEnd(2)
	policy.CellSize = numberFromEnd(1) << 10
	return policy
}

// String returns the policy's name, or "" if p is nil.
func (p *ECPolicy) String() string {
	if p == nil {
		return ""
	}
	return p.Name
}

// Valid reports whether the policy's cell size and its numbers of data and parity units are in
// range. The other methods require a valid policy, so call Valid on any policy received from the
// network.
func (p *ECPolicy) Valid() bool {
	return p != nil &&
		p.Data > 0 && p.Data < MaxBlocksInGroup &&
		p.Parity > 0 && p.Parity <= MaxBlocksInGroup-p.Data &&
		p.CellSize > 0
}

// TotalUnits returns k+m, the number of internal blocks in a full block group.
func (p *ECPolicy) TotalUnits() int { return p.Data + p.Parity }

// StripeSize returns the number of data bytes in a full stripe.
func (p *ECPolicy) StripeSize() int64 { return int64(p.Data) * int64(p.CellSize) }

// InternalBlockLength returns the length of one internal block, given the block group's data
// length. Parity blocks are as long as the first data block. Empty internal blocks are not stored.
func (p *ECPolicy) InternalBlockLength(groupLength int64, blockIndex int) int64 {
	if blockIndex >= p.Data {
		blockIndex = 0
	}

	// The block has one cell of each full stripe, and up to one cell of the last, partial stripe.
	cellSize := int64(p.CellSize)
	fullStripes := groupLength / p.StripeSize()
	partialStripeLength := groupLength % p.StripeSize()
	lastCellLength := min(cellSize, max(0, partialStripeLength-int64(blockIndex)*cellSize))
	return fullStripes*cellSize + lastCellLength
}

// InternalBlock returns the ID, generation stamp and length of one internal block of a block group.
func (p *ECPolicy) InternalBlock(group Block, index int) Block {
	return Block{
		ID:       group.ID + BlockID(index),
		GenStamp: group.GenStamp,
		Length:   p.InternalBlockLength(group.Length, index),
	}
}

// RequiredBlocks returns how many internal blocks are needed to read a block group of the given
// length. That is p.Data, or fewer if the group is too short to have a cell in every data block.
func (p *ECPolicy) RequiredBlocks(groupLength int64) int {
	if groupLength >= p.StripeSize() {
		return p.Data
	}
	return int((groupLength + int64(p.CellSize) - 1) / int64(p.CellSize))
}

// SpaceConsumed returns the raw size, including parity, of a block group of the given length.
func (p *ECPolicy) SpaceConsumed(groupLength int64) int64 {
	return groupLength + int64(p.Parity)*p.InternalBlockLength(groupLength, 0)
}

// MinRacks returns how many racks a block group must span to survive the loss of any one rack.
func (p *ECPolicy) MinRacks() int { return (p.TotalUnits() + p.Parity - 1) / p.Parity }
