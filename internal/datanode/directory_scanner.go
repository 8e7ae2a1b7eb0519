package datanode

import (
	"time"

	"redoubt/internal/backoff"
)

// After a directory scan, a volume rests for scanPauseFactor times as long, within these limits. A
// disk that keeps corrupting replicas would otherwise be scanned all the time.
const (
	scanPauseFactor = 10
	minScanPause    = 10 * time.Second
	maxScanPause    = 10 * time.Minute
)

// requestDirectoryScan has all volumes scanned soon, because files are rarely lost alone.
func (dn *DataNode) requestDirectoryScan() { signalWithoutBlocking(dn.state.scanNow) }

// scanDirectories looks for replicas whose files have vanished, periodically and on request, until
// the DataNode stops. Block reports come from memory, so only a reader or the scrub would notice
// otherwise. It is the counterpart of HDFS's DirectoryScanner.
func (dn *DataNode) scanDirectories() {
	interval := dn.cfg.Limits.DirectoryScanInterval
	if interval <= 0 {
		return
	}

	scanners := map[string]chan struct{}{} // by storage ID, so that a stalled volume delays no other
	for {
		select {
		case <-dn.ctx.Done():
			return
		case <-time.After(interval):
		case <-dn.state.scanNow:
		}

		for _, volume := range dn.Volumes() {
			requests := scanners[volume.Storage]
			if requests == nil {
				requests = make(chan struct{}, 1)
				scanners[volume.Storage] = requests
				dn.tasks.trySpawn(func() { dn.scanVolumeOnRequest(volume.Storage, requests) })
			}
			signalWithoutBlocking(requests)
		}
	}
}

// scanVolumeOnRequest scans a volume's directories after each request, until the DataNode stops.
func (dn *DataNode) scanVolumeOnRequest(storage string, requests <-chan struct{}) {
	for {
		select {
		case <-dn.ctx.Done():
			return
		case <-requests:
		}

		began := time.Now()
		if volume := dn.state.store.Scrubber(storage); volume != nil {
			volume.ScanDirectories(dn.ctx)
		}

		pause := max(minScanPause, scanPauseFactor*time.Since(began))
		if backoff.Sleep(dn.ctx, min(pause, maxScanPause, dn.cfg.Limits.DirectoryScanInterval)) != nil {
			return
		}
	}
}
