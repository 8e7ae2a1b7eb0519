package blockstore

import (
	"cmp"

	"redoubt/dfs"
	"redoubt/vfs"
)

// GuestVolume provides access to a volume for files that the store does not manage, such as a
// DataNode's copy of the namespace. They belong in a subdirectory of current/POOL other than
// current and tmp, and count as non-DFS use. Their errors and stalls never fail the volume.
//
// Two values are equal if they stand for the same volume, and it has not been added again in
// between. The methods are safe for concurrent use. Only AvailableSpace does I/O.
type GuestVolume struct{ vol *volume }

// ListGuestVolumes returns all volumes, including failed ones, in configuration order.
func (s *Store) ListGuestVolumes() (list []GuestVolume) {
	for _, vol := range s.configuredVolumes() {
		if vol.lifecycle.Load() != volumeLoading {
			list = append(list, GuestVolume{vol})
		}
	}
	return list
}

// Name returns the volume's name in reports and messages.
func (g GuestVolume) Name() string { return g.vol.name }

// Dir returns the volume's directory in FS.
func (g GuestVolume) Dir() string { return g.vol.dir }

// Type returns the volume's storage type.
func (g GuestVolume) Type() dfs.StorageType { return g.vol.storageType }

// FS returns the volume's file system, whose operations may block for as long as the disk does. The
// caller must close its files and stop using it once Err returns an error.
func (g GuestVolume) FS() vfs.FS { return g.vol.stalls.Unwatch(g.vol.fs) }

// Err returns why the volume has failed or was removed, or nil while it is in service.
func (g GuestVolume) Err() error { return cmp.Or(g.vol.failureCause(), g.vol.stalls.Err()) }

// IsSuspect reports whether the volume seems to be stalling.
func (g GuestVolume) IsSuspect() bool { return g.vol.stalls.IsSuspect() }

// AvailableSpace returns the free bytes beyond the volume's reserves. If the disk takes more than a
// second to respond, it returns the previous result.
func (g GuestVolume) AvailableSpace() (int64, error) {
	state := g.vol.state()
	return state.Free, state.Err
}
