package datanode

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io/fs"
	"path"
	"slices"
	"strings"
	"sync"
	"syscall"
	"time"

	"redoubt/blockstore"
	"redoubt/dfs"
	"redoubt/internal/namecopy"
	"redoubt/internal/protocol"
	"redoubt/internal/wire/control"
	"redoubt/vfs"
)

// nameCopyStallTimeout is how long a disk may block the I/O of a copy of the namespace. It leaves
// a RAID-5 array the time to bypass one of its disks.
const nameCopyStallTimeout = time.Minute

// nameCopyStalls watches the I/O of the copies apart from that of the replicas, so that a stall
// fails only the copy. The zero value is ready to use.
type nameCopyStalls struct {
	mu sync.Mutex
	// detectors is keyed by the volume's name, because a blocked write must also keep the copy from
	// being opened after its volume has been added again.
	detectors map[string]*vfs.StallDetector
}

// watch returns a file system whose operations fail when they have been blocked for too long. All
// later ones on that volume fail too, until the blocked ones have returned.
func (s *nameCopyStalls) watch(volume string, disk vfs.FS) vfs.FS {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.detectors == nil {
		s.detectors = map[string]*vfs.StallDetector{}
	}

	detector := s.detectors[volume]
	if detector == nil {
		detector = vfs.NewStallDetector(vfs.StallOptions{Timeout: nameCopyStallTimeout})
		detector.SetInterruptible(true)
		s.detectors[volume] = detector
	}
	detector.Reset()
	return detector.Watch(disk)
}

// servedVolume is a volume whose copies of the namespace can be read, unless err is set.
type servedVolume struct {
	name string
	fs   vfs.FS
	dir  string
	err  error
}

// listServedVolumes returns all volumes. Before the store is open, it reads the plain volumes by
// their paths, and opens the arrays that exist.
func (dn *DataNode) listServedVolumes() (volumes []servedVolume) {
	select {
	case <-dn.state.opened:
		for _, v := range dn.state.store.ListGuestVolumes() {
			volumes = append(volumes, servedVolume{v.Name(), v.FS(), v.Dir(), v.Err()})
		}
		return volumes
	default:
	}

	for _, v := range slices.Concat(dn.cfg.Volumes, dn.openExistingRAIDArrays()) {
		volumes = append(volumes, servedVolume{v.Label(), cmp.Or(v.FS, dn.cfg.FS), v.Dir, v.Err})
	}
	return volumes
}

// listNameCopyDirs returns the directories of the copies of all block pools on a volume.
func (dn *DataNode) listNameCopyDirs(volume servedVolume) ([]namecopy.Dir, error) {
	if volume.err != nil {
		return nil, volume.err
	}
	return namecopy.ListDirsOfVolume(dn.nameCopyStalls.watch(volume.name, volume.fs), volume.dir)
}

// formatNameCopyID returns the name of a copy in RPCs and messages. The path alone would be the
// same on all arrays.
func formatNameCopyID(volume string, dir namecopy.Dir) string {
	pool := path.Base(path.Dir(dir.Path))
	return strings.TrimSuffix(volume, "/") + "/" + path.Join("current", pool, path.Base(dir.Path))
}

// ListNameCopies handles the RPC that lists the copies of namespaces on all volumes. Unlike other
// RPCs, it may be called before the Opened channel is closed.
func (dn *DataNode) ListNameCopies(
	context.Context, *control.ListNameCopiesRequest,
) (*control.ListNameCopiesReply, error) {
	reply := new(control.ListNameCopiesReply)
	for _, volume := range dn.listServedVolumes() {
		dirs, err := dn.listNameCopyDirs(volume)
		if err != nil {
			reply.Problems = append(reply.Problems, fmt.Sprintf("volume %s: %v", volume.name, err))
		}

		for _, dir := range dirs {
			id := formatNameCopyID(volume.name, dir)
			described, err := dir.Describe()
			switch {
			case errors.Is(err, fs.ErrNotExist):
				reply.Problems = append(reply.Problems, id+": the copy is unfinished")
			case err != nil:
				reply.Problems = append(reply.Problems, fmt.Sprintf("%s: %v", id, err))
			default:
				described.ID = id
				reply.Copies = append(reply.Copies, *described)
			}
		}
	}
	return reply, nil
}

// ReadNameFile handles the RPC that reads a file of a copy that ListNameCopies lists. It may also
// be called before the Opened channel is closed.
func (dn *DataNode) ReadNameFile(
	ctx context.Context, req *control.ReadNameFileRequest,
) (*control.ReadNameFileReply, error) {
	dir, err := dn.findNameCopy(&req.File)
	if err != nil {
		return nil, err
	}

	data, err := dir.ReadNameFile(ctx, &req.File)
	return &control.ReadNameFileReply{Data: data}, err
}

// findNameCopy returns the directory of the requested copy. The ID is only compared, and never used
// as a path.
func (dn *DataNode) findNameCopy(req *protocol.NameFileRequest) (namecopy.Dir, error) {
	var err error
	for _, volume := range dn.listServedVolumes() {
		if !strings.HasPrefix(req.Copy, volume.name) {
			continue // another volume may be stalled
		}

		dirs, listErr := dn.listNameCopyDirs(volume)
		for _, dir := range dirs {
			if formatNameCopyID(volume.name, dir) == req.Copy {
				return dir, nil
			}
		}
		err = cmp.Or(err, listErr)
	}

	notFound := dfs.Errorf(dfs.NotFound, "this DataNode has no copy of the namespace at %.200s", req.Copy)
	return namecopy.Dir{}, cmp.Or[error](err, notFound)
}

// localCopy is a directory with a copy of the served block pool's namespace.
type localCopy struct {
	volume    blockstore.GuestVolume
	dir       namecopy.Dir
	described *protocol.NameManifest // nil if the copy is unfinished or unreadable
}

func (c *localCopy) id() string { return formatNameCopyID(c.volume.Name(), c.dir) }

func (c *localCopy) isSetAside() bool { return c.dir.SetAsideAt() != 0 }

// hasExpired reports whether c was set aside long enough ago. Only the time of day survives restarts.
func (c *localCopy) hasExpired() bool {
	expiry := time.UnixMilli(c.dir.SetAsideAt()).Add(protocol.SetAsideRetention)
	return c.isSetAside() && time.Now().After(expiry)
}

// isNewerThan reports whether c is finished, and ends later than other, which may be nil.
func (c *localCopy) isNewerThan(other *localCopy) bool {
	if c.described == nil || other == nil {
		return c.described != nil
	}
	mine, theirs := c.described.Position(), other.described.Position()
	return cmp.Or(cmp.Compare(mine.Epoch, theirs.Epoch), cmp.Compare(mine.TxID, theirs.TxID)) > 0
}

// newLocalCopy returns the place of the copy that is updated on a volume. It does no I/O.
func (dn *DataNode) newLocalCopy(volume blockstore.GuestVolume) localCopy {
	return localCopy{volume: volume, dir: namecopy.Dir{
		FS:   dn.nameCopyStalls.watch(volume.Name(), volume.FS()),
		Path: path.Join(volume.Dir(), "current", dn.state.cluster.PoolID, namecopy.DirName),
	}}
}

// checkSpace returns an error unless the copy can grow without using its volume's reserves.
func (c *localCopy) checkSpace(bytes int64) error {
	available, err := c.volume.AvailableSpace()
	if err == nil && available < bytes {
		err = dfs.Errorf(dfs.NoSpace, "the copy needs %d more bytes, but the volume has only %d free",
			bytes, available)
	}
	return err
}

// isDiskError reports whether an error of a copy speaks against its volume.
func isDiskError(err error) bool {
	_, isPathError := errors.AsType[*fs.PathError](err)
	_, isErrno := errors.AsType[syscall.Errno](err)
	return isPathError || isErrno || errors.Is(err, vfs.ErrStalled) || dfs.Is(err, dfs.NoSpace)
}
