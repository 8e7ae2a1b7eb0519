package admin

import (
	"fmt"
	"os"
	"slices"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"redoubt/blockstore"
	"redoubt/blockstore/array"
	"redoubt/internal/datanode"
	"redoubt/internal/minicluster"
	"redoubt/internal/protocol/health"
)

// lateDisks lists disks that are mounted after their DataNode has started. Renames stand in for the
// mounts: NAME.disk is a disk that is not mounted, and NAME.hidden what lies beneath one that is.
type lateDisks []string

// startWithout writes files to every volume, both before and after a restart without the disks.
func (disks lateDisks) startWithout(o *operator) {
	o.fillEveryVolume("/old")
	o.stopDataNode(0)
	for _, name := range disks {
		o.must(os.Rename(o.path(name), o.path(name+".disk")))
	}
	o.startDataNode(0)
	o.see(health.DataNodeVolumeAbsent, "a disk is not mounted")
	o.fillEveryVolume("/beneath")
}

func (disks lateDisks) mount(o *operator) {
	for _, name := range disks {
		o.must(os.Rename(o.path(name), o.path(name+".hidden")))
		o.must(os.Rename(o.path(name+".disk"), o.path(name)))
	}
}

func (disks lateDisks) importHidden(o *operator) {
	_ = o.told("Stop the DataNode").DataNodeHandle(0).Stop() // it may have failed
	var dirs []string
	for _, name := range disks {
		dirs = append(dirs, o.path(name+".hidden"))
	}
	o.told("moved directories in redoubt.datanode.import.dir").imports.Store(&dirs)
	o.startDataNode(0)
	o.imports.Store(nil)
	o.startDataNode(0)
}

func (o *operator) fillEveryVolume(prefix string) {
	isEmpty := func(v blockstore.VolumeState) bool { return v.Replicas == 0 }
	for i := 0; slices.ContainsFunc(o.DataNode(0).DataNode().Volumes(), isEmpty); i++ {
		o.put(fmt.Sprint(prefix, i), 8000, 1)
	}
}

func (o *operator) configureImports(c *datanode.Config) {
	dirs := o.imports.Load()
	if dirs == nil {
		return
	}
	var a datanode.ArrayConfig
	for _, dir := range *dirs {
		a.Members = append(a.Members, array.Member{Dir: dir})
		c.ImportVolumes = append(c.ImportVolumes, blockstore.VolumeConfig{Dir: dir})
	}
	if *o.array.Load() != "" {
		c.ImportVolumes, c.ImportArrays = nil, []datanode.ArrayConfig{a}
	}
}

func listLateMountRemedies() (cases []remedyCase) {
	plain := remedyCluster{Config: minicluster.Config{StorageTypes: twoDisks}}
	for _, c := range []struct {
		name    string
		cluster remedyCluster
		disks   lateDisks
	}{
		{"only disk", remedyCluster{}, lateDisks{"data1"}},
		{"both disks", plain, lateDisks{"data1", "data1-2"}},
		{"one of two disks", plain, lateDisks{"data1-2"}},
		{"array", remedyCluster{array: threeDiskArray}, lateDisks{"a", "b", "c"}},
		{"array beside a disk", remedyCluster{array: threeDiskArray + " DIR/plain"}, lateDisks{"a", "b", "c"}},
	} {
		cases = append(cases, remedyCase{
			code: health.DataNodePathChanged, name: c.name, cluster: c.cluster, follow: c.disks.importHidden,
			cause: func(o *operator) {
				c.disks.startWithout(o)
				c.disks.mount(o)
				for _, name := range c.disks {
					o.unmount(name + ".hidden")
				}
			},
		}, remedyCase{
			code: health.DataNodeVolumeAbsent, name: c.name, cluster: c.cluster, follow: c.disks.importHidden, slow: true,
			cause: func(o *operator) {
				c.disks.startWithout(o)
				o.stopDataNode(0)
				c.disks.mount(o)
				o.startDataNode(0)
			},
		})
	}
	return append(cases, remedyCase{
		code: health.DataNodeVolumeAbsent, name: "open file", slow: true,
		cause: func(o *operator) {
			lateDisks{"data1"}.startWithout(o)
			o.must(o.flush("/open", 1).Abort())
			o.stopDataNode(0)
			lateDisks{"data1"}.mount(o)
			o.startDataNode(0)
		},
		follow: func(o *operator) {
			lateDisks{"data1"}.importHidden(o)
			o.eventually(func(t *assert.CollectT) {
				out, code := o.runCommand("fs debug recoverLease -path /open")
				require.Zero(t, code, out)
			})
		},
	}, remedyCase{
		code: health.DataNodeVolumeAbsent, name: "erased disk",
		cause: func(o *operator) {
			o.put("/f", 8, 1)
			o.stopDataNode(0)
			o.replaceDisk("data1")
			o.startDataNode(0)
		},
		follow: func(o *operator) {
			o.hasLostData, o.files = true, map[string][]byte{}
			o.told("will not return").run("fs dfsadmin -refreshNodes")
			o.see(health.BlocksMissing, "Only if no DataNode or disk can come back")
			o.run("fs fsck")
		},
	})
}
