// Package blockmanager tracks the replicas of all blocks, like HDFS's BlockManager and
// DatanodeManager. It places new blocks, schedules re-replication, and invalidates excess and
// corrupt replicas. All of its state is soft and is rebuilt from block reports. Durable state is in
// package namespace, which this package reads through Source.
//
// # Concurrency
//
// A Manager has its own lock, the last in the order journal, namespace, Manager. It starts no
// goroutines, reads no clock, does no I/O and never blocks. Events and the current time are passed
// to its methods, and Heartbeat returns the commands for a DataNode.
//
// Every caller holds the namespace lock, at least for reading, so that Source does not change
// during a call. Long work such as Tick and Report is split into batches, so that no lock is held
// for more than about a millisecond.
//
// # Repair
//
// Package planner decides what each block needs, under every redundancy scheme. The Manager plans a
// block whenever its replicas change, and again when it reaches the front of its low-redundancy
// queue. Each resulting command is a pending operation until it has a result or times out.
//
// Each internal block of an erasure-coded block group is tracked as a block with one replica.
// Package raidgroup decides which blocks form a RAID-5 parity group, and when a group changes.
package blockmanager
