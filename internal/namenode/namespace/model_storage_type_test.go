package namespace

import (
	"redoubt/dfs"
	"redoubt/internal/namenode/namespace/inode"
	"redoubt/internal/namenode/namespace/op"

	"github.com/stretchr/testify/require"
	"pgregory.net/rapid"
)

// modelReplicasByType maps a storage policy ID to the number of replicas on SSD and on DISK. The
// reference model has only these storage types, and two replicas per block.
var modelReplicasByType = map[uint8][2]int64{0: {0, 0}, 7: {0, 2}, 10: {1, 1}, 12: {2, 0}, 15: {0, 2}, 36: {0, 2}}

// replicasByType returns how many of the file's replicas are on SSD and on DISK. A striped file is
// entirely on SSD under ALL_SSD, and on DISK under any other policy.
func (n *modelNode) replicasByType(policy uint8) [2]int64 {
	switch {
	case !n.striped || policy == 0:
		return modelReplicasByType[policy]
	case policy == 12:
		return [2]int64{1, 0}
	}
	return [2]int64{0, 1}
}

// effectivePolicy returns the storage policy set on a path or its nearest ancestor, or 0 for none.
func (m model) effectivePolicy(path string) uint8 {
	for p := path; ; p, _ = dfs.SplitPath(p) {
		if n := m[p]; n != nil && n.policy != 0 || p == "/" {
			return m[p].policy
		}
	}
}

// storageTypeUsage returns the SSD and DISK usage of the given number of bytes of a file.
func (m model) storageTypeUsage(path string, bytes int64) []int64 {
	share := m[path].replicasByType(m.effectivePolicy(path))
	return []int64{share[0] * bytes, share[1] * bytes}
}

// subtreeStorageTypeUsage returns the SSD and DISK usage of a subtree under the inherited policy.
func (m model) subtreeStorageTypeUsage(root string, inheritedPolicy uint8) (use [2]int64) {
	for _, path := range append(m.descendants(root), root) {
		n := m[path]
		if n.dir {
			continue
		}
		policy := inheritedPolicy
		for p := path; len(p) >= len(root); p, _ = dfs.SplitPath(p) {
			if m[p].policy != 0 {
				policy = m[p].policy
				break
			}
			if p == root {
				break
			}
		}
		share := n.replicasByType(policy)
		use[0] += share[0] * n.spaceConsumed() / n.replicationFactor()
		use[1] += share[1] * n.spaceConsumed() / n.replicationFactor()
	}
	return use
}

// truncateQuotaDelta returns the change in quota usage, per replica, when a closed file is
// truncated. A block that is cut in the middle is charged as a full block.
func (n *modelNode) truncateQuotaDelta(newLength int64) (deltaBytes int64) {
	end := int64(0)
	for _, s := range n.sizes {
		switch {
		case end+s <= newLength:
		case end < newLength:
			deltaBytes += modelBlock - s
		default:
			deltaBytes -= s
		}
		end += s
	}
	return deltaBytes
}

func (mt *modelTest) setRandomStoragePolicyOrQuota(path string, n *modelNode) {
	id := mt.inodeID(path)
	if !n.dir || rapid.Bool().Draw(mt.rt, "policy") {
		n.policy = rapid.SampledFrom([]uint8{0, 7, 10, 12, 15, 36}).Draw(mt.rt, "id")
		_, err := mt.apply(&op.SetAttr{Target: id, Mask: op.AttrPolicy, Policy: n.policy})
		mt.requireSuccessMatchesModel(err, true, "policy of %s", path)
		return
	}
	k := rapid.IntRange(0, 1).Draw(mt.rt, "medium")
	limit := rapid.SampledFrom([]int64{-1, 0, 150, 400, 1000, 8000}).Draw(mt.rt, "limit")
	_, err := mt.apply(&op.SetAttr{Target: id, Mask: op.AttrTypeQuota, DSQuota: limit, QuotaType: uint8(dfs.QuotaTypes[k])})
	mt.requireSuccessMatchesModel(err, true, "quota by storage type of %s", path)
	if n.types == nil {
		n.types = &[2]int64{-1, -1}
	}
	n.types[k] = limit
	if *n.types == [2]int64{-1, -1} {
		n.types = nil
	}
}

func (mt *modelTest) compareStorageTypeQuotas(path string, n *modelNode, id dfs.InodeID) {
	q, ok := mt.s.storageTypeQuota(id)
	require.Equal(mt.rt, n.types != nil, ok, path)
	use := mt.m.subtreeStorageTypeUsage(path, mt.m.effectivePolicy(path))
	if ok {
		require.Equal(mt.rt, inode.TypeQuota{Limit: dfs.TypeSpace{n.types[0], n.types[1], -1, -1, -1}, Used: dfs.TypeSpace{use[0], use[1]}}, q, path)
	}
}
