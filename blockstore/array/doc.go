// Package array implements a software RAID-5 file system over several directories, its member
// disks. Files are striped across the disks with rotating parity. Any one disk may be lost, before
// or after a power failure, without losing synced data. An Array is a vfs.FS, so the block store
// can use it like any other directory.
//
// There is no write hole, because stripes are copy-on-write. A stripe that durable metadata refers
// to is never overwritten; its new data and parity go to a free location. Once all disks have
// synced them, one log record atomically makes them part of the file:
//
//	             disk 0     disk 1     disk 2     disk 3
//	o/0/8        D0         D1         D2         P            stripe 0, home location
//	             D4         D5         P          D3           stripe 1, home location
//	o/0/8.s      D4'        D5'        P'         D3'          stripe 1 rewritten, in slot 0
//	meta/log.3   ... commit: file 8, 400 kB, stripe 1 in slot 0       the same on every disk
//
// Stripe 1 is read from its home location until the commit is durable, and from slot 0 afterwards,
// which frees its home for the next rewrite. A full stripe goes to its home location whenever that
// is free, so a large file that is written once uses no slots.
//
// A small write at the end of a file needs no stripe at all. Once EnableTails has been called, its
// bytes are committed in the log, which every disk has.
//
// The layout, invariants and recovery rules are in docs/contributing/formats/array.md.
//
// The lock order is in docs/concepts/architecture.md. Disk I/O is done under fileState.io (one per
// open file), under Array.logMu (logs and superblocks), and by readers under a read lock of
// fileState.mu. A method whose name ends in Locked requires the lock named in its comment.
package array
