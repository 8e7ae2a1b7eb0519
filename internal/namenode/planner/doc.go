// Package planner decides how to restore the redundancy of a block, under any redundancy scheme. It
// corresponds to the decisions of HDFS's RedundancyMonitor, without its queues and commands.
//
// The unit of planning is a [Stripe], a set of blocks that protect each other:
//
//	scheme            blocks                         replicas per block   may lose
//	replication       one                            any number           no block
//	RAID-5            a parity and k data blocks     one                  one block
//	erasure coding    k+m internal blocks            one                  m blocks
//
// A stripe has full redundancy if each block has its required number of live replicas, and one of
// them, its home, is on a DataNode that is home to no other block of the stripe. If its
// parity can no longer protect them, its readable blocks are replicated; see [Stripe.Unprotected].
//
// [Stripe.Plan] returns the next actions for a block, or the reason why it must wait.
// [Stripe.CheckDeletion] decides whether a replica may be deleted. Both are pure functions: they
// change nothing, read no clock, and take their randomness as an argument. The block manager builds
// their input and executes their output, and must not modify the [Cluster] during a call.
package planner
