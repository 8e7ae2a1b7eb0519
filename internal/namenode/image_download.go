package namenode

import (
	"cmp"
	"errors"
	"path"
	"slices"

	"redoubt/dfs"
	"redoubt/fsimage"
	"redoubt/vfs"
)

// OpenImage opens the fsimage of transaction txid, or the newest intact one if txid is nil, from
// any name directory. It verifies the whole file first, because a corrupt image would make a bad
// backup. The file stays readable until it is closed, even if a later checkpoint deletes it.
func (n *NameNode) OpenImage(txid *dfs.TxID) (name string, f vfs.File, err error) {
	type imageFile struct {
		dir string
		fsimage.Image
	}

	var candidates []imageFile
	var errs []error
	for _, nameDir := range n.cfg.NameDirs {
		dir := path.Join(nameDir, "current")
		images, err := fsimage.ListImages(n.cfg.FS, dir)
		errs = append(errs, err)
		for _, image := range images {
			if txid == nil || image.TxID == *txid {
				candidates = append(candidates, imageFile{dir, image})
			}
		}
	}

	slices.SortStableFunc(candidates, func(a, b imageFile) int { return cmp.Compare(b.TxID, a.TxID) })
	for _, candidate := range candidates {
		f, err := n.openVerifiedImage(candidate.dir, candidate.Name)
		if err == nil {
			return candidate.Name, f, nil
		}
		n.log.Warn("this image cannot be downloaded", "dir", candidate.dir, "image", candidate.Name, "err", err)
		errs = append(errs, err)
	}

	if err := errors.Join(errs...); err != nil {
		return "", nil, err
	}
	return "", nil, dfs.Errorf(dfs.NotFound, "there is no such image")
}

func (n *NameNode) openVerifiedImage(dir, name string) (vfs.File, error) {
	r, err := fsimage.Open(n.cfg.FS, dir, name, &n.cluster)
	if err != nil {
		return nil, err
	}
	if err := errors.Join(r.Verify(), r.Close()); err != nil {
		return nil, err
	}
	return n.cfg.FS.Open(path.Join(dir, name))
}
