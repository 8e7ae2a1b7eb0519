package control

import (
	"encoding/binary"

	"redoubt/dfs"
	"redoubt/internal/protocol"
)

// AppendReplica appends one encoded replica to a block report. Block IDs are delta-encoded:
// previous is the preceding replica's block ID, or 0 for the first.
func AppendReplica(dst []byte, previous dfs.BlockID, replica protocol.Replica) []byte {
	dst = binary.AppendVarint(dst, int64(replica.Block.ID-previous))
	dst = binary.AppendUvarint(dst, uint64(replica.Block.GenStamp))
	dst = binary.AppendUvarint(dst, uint64(replica.Block.Length))
	state := uint64(replica.State)
	if replica.Corrupt {
		state |= corruptBit
	}
	return binary.AppendUvarint(dst, state)
}

// corruptBit is added to the state of a corrupt replica.
const corruptBit = 8

// DecodeReplicas calls fn for each replica in the encoded block report b, without allocating. It
// stops at the first error from fn and returns it. If b is malformed or the number of replicas
// differs from count, it returns dfs.IllegalArgument after calling fn for the valid prefix.
func DecodeReplicas(b []byte, count int, fn func(protocol.Replica) error) error {
	if count < 0 || count > len(b)/4 {
		return dfs.Errorf(dfs.IllegalArgument, "block report: %d replicas in %d bytes", count, len(b))
	}

	var id dfs.BlockID
	rest := b
	for i := range count {
		delta, n0 := binary.Varint(rest)
		if n0 <= 0 {
			return malformedReplicaError(i, count, len(b)-len(rest))
		}
		genStamp, n1 := binary.Uvarint(rest[n0:])
		if n1 <= 0 {
			return malformedReplicaError(i, count, len(b)-len(rest))
		}
		length, n2 := binary.Uvarint(rest[n0+n1:])
		if n2 <= 0 || int64(length) < 0 {
			return malformedReplicaError(i, count, len(b)-len(rest))
		}
		state, n3 := binary.Uvarint(rest[n0+n1+n2:])
		if n3 <= 0 || state&^corruptBit > uint64(dfs.ReplicaTemporary) {
			return malformedReplicaError(i, count, len(b)-len(rest))
		}
		rest = rest[n0+n1+n2+n3:]

		id += dfs.BlockID(delta)
		err := fn(protocol.Replica{
			Block:   dfs.Block{ID: id, GenStamp: dfs.GenStamp(genStamp), Length: int64(length)},
			State:   dfs.ReplicaState(state &^ corruptBit),
			Corrupt: state&corruptBit != 0,
		})
		if err != nil {
			return err
		}
	}

	if len(rest) != 0 {
		return dfs.Errorf(dfs.IllegalArgument,
			"block report: %d trailing bytes after %d replicas", len(rest), count)
	}
	return nil
}

func malformedReplicaError(replicaIndex, count, byteOffset int) error {
	return dfs.Errorf(dfs.IllegalArgument,
		"block report: replica %d of %d at byte %d is malformed", replicaIndex, count, byteOffset)
}
