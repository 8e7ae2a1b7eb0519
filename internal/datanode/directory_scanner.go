package datanode

import (
	"sync"

	"redoubt/internal/backoff"
)

// scanDirectories periodically looks for replicas whose files have vanished, until the DataNode
// stops. Block reports come from memory, so only a reader or the scrub would notice otherwise. It
// is the counterpart of HDFS's DirectoryScanner.
func (dn *DataNode) scanDirectories() {
	interval := dn.cfg.Limits.DirectoryScanInterval
	var scanning sync.Map // the storage IDs of the running scans; a stalled one delays no other
	for interval > 0 && backoff.Sleep(dn.ctx, interval) == nil {
		for _, v := range dn.Volumes() {
			volume := dn.state.store.Scrubber(v.Storage)
			if volume == nil {
				continue
			}
			if _, isRunning := scanning.LoadOrStore(v.Storage, true); !isRunning {
				dn.tasks.trySpawn(func() {
					defer scanning.Delete(v.Storage)
					volume.ScanDirectories(dn.ctx)
				})
			}
		}
	}
}
