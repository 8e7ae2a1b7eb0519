package blockstore_test

import (
	"context"
	"encoding/binary"
	"fmt"
	"hash/crc32"
	"log"

	"redoubt/blockstore"
	"redoubt/dfs"
	"redoubt/vfs"
)

// A finalized replica survives a power failure.
func Example() {
	disk := vfs.NewMem() // use vfs.OS() for real disks
	cfg := blockstore.Config{
		FS:      disk,
		Volumes: []blockstore.VolumeConfig{{Dir: "/data"}},
		Cluster: dfs.ClusterInfo{ClusterID: "CID-example", PoolID: "BP-example", NamespaceID: 1},
	}
	store, err := blockstore.Open(cfg)
	if err != nil {
		log.Fatal(err)
	}
	defer store.Close()

	block := dfs.Block{ID: dfs.FirstBlockID, GenStamp: dfs.FirstGenStamp}
	w, err := store.Create(blockstore.CreateOptions{Block: block})
	if err != nil {
		log.Fatal(err)
	}
	data := []byte("hello") // one chunk, so it has one checksum
	sum := crc32.Checksum(data, crc32.MakeTable(crc32.Castagnoli))
	if err := w.Write(0, data, binary.BigEndian.AppendUint32(nil, sum), false); err != nil {
		log.Fatal(err)
	}
	if _, err := w.Finalize(); err != nil {
		log.Fatal(err)
	}

	cfg.FS = disk.CrashClone(vfs.Choice{}) // loses everything that was not synced
	restarted, err := blockstore.Open(cfg)
	if err != nil {
		log.Fatal(err)
	}
	defer restarted.Close()
	r, err := restarted.OpenReader(context.Background(), blockstore.ReadOptions{Block: block, Length: 5})
	if err != nil {
		log.Fatal(err)
	}
	defer r.Close()
	chunk, sums := make([]byte, dfs.BytesPerChecksum), make([]byte, 4)
	n, err := r.Read(chunk, sums)
	if err != nil {
		log.Fatal(err)
	}
	fmt.Println(string(chunk[:n]))
	// Output: hello
}
