// Package raidgroup decides which blocks form a RAID-5 parity group, and when a group is changed
// or dissolved. The block manager tracks the replicas, and this package reads them through an
// interface. Repair is decided by package planner, as for every other redundancy scheme.
//
// Under the policy RAID5-k, a block has two replicas until it joins a group, and then one. The
// group's parity block, the XOR of its data blocks, replaces the second replica. All blocks stay
// readable if any one DataNode dies at any time. That depends on five rules, which are checked on
// execution as well as during planning:
//
//   - A group is logged only if each data block has a live replica on a distinct DataNode other
//     than the parity's. The parity must be on disk with the right checksum, and each block that
//     leaves must have enough replicas without the group.
//   - A replica of a grouped block is invalidated only if every block of the group keeps a replica
//     on a distinct DataNode that is not stale. If the cluster has a rack for each block, they must
//     also keep replicas on distinct racks. This is checked when the command is sent.
//   - Parity and data blocks are immutable. A new parity replaces the old one, which is invalidated
//     after the new group is logged.
//   - A deleted data block's replica is kept until a parity without it is logged.
//   - Blocks that a plan removes from a group keep their replicas until the plan is logged or
//     abandoned.
//
// A group that loses two blocks protects none of the others, so the planner replicates them. The
// group is kept while a lost block belongs to a file, because its DataNode may return.
//
// docs/contributing/parity-groups.md describes a block's states and why each transition is safe.
//
// # Terms
//
//   - Encoding computes a parity block from its data blocks, on the DataNode that will store it:
//     the group's parity node.
//   - A candidate is a replicated block that waits for a group. One of its replicas is on its
//     future parity node, and the other, which stays, is on its data node.
//   - A data block is deleted if its file is gone but the parity still covers it.
//   - A group is healthy if each of its blocks has a good replica on a distinct DataNode.
//
// # Concurrency
//
// This package has no lock, reads no clock and starts no goroutine. The block manager calls it
// under its own write lock, or under its read lock where a method says so.
//
// # Cost
//
// Candidates wait in one queue for each pair of parity node and data node, and take eight bytes
// each. A group takes no memory here unless it needs work; each decision uses a view that is built
// on demand.
package raidgroup
