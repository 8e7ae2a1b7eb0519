package datanode

import (
	"bytes"
	"path"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"redoubt/blockstore/array"
	"redoubt/internal/protocol/feature"
	"redoubt/vfs"
)

// Release 0.6.0 reads only superblocks of version 1, and no tails. Until its upgrade is finalized, an
// array must have nothing else.
func TestArrayTailsWaitForFeatureLevel(t *testing.T) {
	for name, tc := range map[string]struct {
		noTails        bool
		onceLevelRises arrayDiskFormat
	}{
		"default": {onceLevelRises: arrayDiskFormat{superblockVersion: 2, logsData: true}},
		"NoTails": {noTails: true, onceLevelRises: arrayDiskFormat{superblockVersion: 1}},
	} {
		t.Run(name, func(t *testing.T) {
			runOnVirtualTime(t, func(t *testing.T) {
				nn, _ := startCluster(t, 0)
				nn.updateStateAndWakeWaiters(func() { nn.level = feature.ArrayTails - 1 })

				disks := vfs.NewMem()
				members := []array.Member{{Dir: "/a"}, {Dir: "/b"}, {Dir: "/c"}}
				cfg := newTestDataNodeConfig(disks, nn.addr)
				cfg.Volumes = nil
				cfg.Arrays = []ArrayConfig{{Members: members, NoTails: tc.noTails}}
				n := startTestDataNode(t, cfg)

				requireSmallBlockWrittenAs := func(want arrayDiskFormat, data []byte) {
					time.Sleep(10 * time.Second) // several heartbeats
					synctest.Wait()
					writeBlock(t, newBlockWithUniqueID(), data, []*testDataNode{n})
					for _, m := range members {
						require.Equal(t, want, readArrayDiskFormat(t, disks, m.Dir, data), m.Dir)
					}
				}

				requireSmallBlockWrittenAs(arrayDiskFormat{superblockVersion: 1}, randomBytes(1000, 1))
				nn.updateStateAndWakeWaiters(func() { nn.level = feature.ArrayTails })
				requireSmallBlockWrittenAs(tc.onceLevelRises, randomBytes(1000, 2))
			})
		})
	}
}

// arrayDiskFormat is what decides whether an earlier release can read a disk of an array.
type arrayDiskFormat struct {
	superblockVersion byte
	logsData          bool // the metadata log holds a block's bytes
}

// readArrayDiskFormat returns the format of the disk in dir, after a block with data was written.
func readArrayDiskFormat(t *testing.T, disks vfs.FS, dir string, data []byte) arrayDiskFormat {
	const versionOffset = len("RAID5\x00\x00")
	superblock, err := vfs.ReadFile(disks, path.Join(dir, "array"), 1<<20)
	require.NoError(t, err)
	format := arrayDiskFormat{superblockVersion: superblock[versionOffset]}

	entries, err := disks.ReadDir(path.Join(dir, "meta"))
	require.NoError(t, err)
	for _, e := range entries {
		if strings.HasPrefix(e.Name, "log.") {
			log, err := vfs.ReadFile(disks, path.Join(dir, "meta", e.Name), 16<<20)
			require.NoError(t, err)
			format.logsData = format.logsData || bytes.Contains(log, data)
		}
	}
	return format
}
