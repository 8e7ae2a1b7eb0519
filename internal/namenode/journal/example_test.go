package journal_test

import (
	"context"
	"encoding/binary"
	"fmt"

	"redoubt/dfs"
	"redoubt/internal/namenode/journal"
	"redoubt/vfs"
)

// countingMachine is a minimal state machine: each record is a number to add to the sum.
type countingMachine struct{ sum uint64 }

func (c *countingMachine) Apply(_ dfs.TxID, rec []byte) (any, error) {
	c.sum += binary.BigEndian.Uint64(rec)
	return c.sum, nil
}

func (c *countingMachine) encodeSum() []byte { return binary.BigEndian.AppendUint64(nil, c.sum) }

func (c *countingMachine) Digest() (d dfs.Digest) {
	copy(d[:], c.encodeSum())
	return d
}

func (c *countingMachine) Snapshot() journal.Snapshot { return &listMachineSnapshot{*c} }

func (c *countingMachine) Restore(src dfs.SectionSource) error {
	c.sum = 0 // an image without sections is the empty state
	return src.Chunks("sum", func(chunk []byte) error {
		c.sum = binary.BigEndian.Uint64(chunk)
		return nil
	})
}

type listMachineSnapshot struct{ countingMachine }

func (s *listMachineSnapshot) Release() {}
func (s *listMachineSnapshot) Sections() []dfs.Section {
	return []dfs.Section{{Name: "sum", Write: func(emit func([]byte) error) error { return emit(s.encodeSum()) }}}
}

// This example proposes records to a state machine and recovers its state after a restart.
func Example() {
	ctx := context.Background()
	disk := vfs.NewMem()
	dirs := []string{"/disk1/name", "/disk2/name"}
	panicOnError(journal.Format(disk, dirs, dfs.ClusterInfo{ClusterID: "CID-example"}, false))
	for range 2 { // simulate a restart
		c := &countingMachine{}
		j, err := journal.Open(ctx, journal.Options{FS: disk, Dirs: dirs, Machine: c})
		panicOnError(err)
		fmt.Println("started with", c.sum)
		sum, _, err := j.Propose(ctx, binary.BigEndian.AppendUint64(nil, 21))
		panicOnError(err) // the record is now on both disks
		fmt.Println("now", sum)
		panicOnError(j.Close())
	}
	// Output:
	// started with 0
	// now 21
	// started with 21
	// now 42
}

func panicOnError(err error) {
	if err != nil {
		panic(err)
	}
}
