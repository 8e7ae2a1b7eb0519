package namenode

import (
	"strings"

	"redoubt/dfs"
)

func reservedDirStatus() dfs.FileStatus {
	return dfs.FileStatus{Type: dfs.TypeDirectory, Mode: dfs.Sticky | 0o770}
}

// listReservedDir returns the entries of /.reserved that sort after the given name.
func (r *request) listReservedDir(after string) *dfs.Listing {
	listing := new(dfs.Listing)
	for _, name := range []string{".inodes", "raw"} {
		if name > after {
			listing.Entries = append(listing.Entries, dfs.ListEntry{FileStatus: dfs.FileStatus{
				Type:    dfs.TypeDirectory,
				Name:    name,
				Mode:    0o770,
				Owner:   r.n.cfg.Superuser,
				ModTime: r.n.started.UnixMilli(),
			}})
		}
	}
	return listing
}

// isReservedRoot reports whether the path components name /.reserved itself.
func isReservedRoot(names []string) bool { return len(names) == 1 && names[0] == reservedName }

// isReservedRawPath reports whether path is at or below /.reserved/raw.
func isReservedRawPath(path string) bool {
	rest, ok := strings.CutPrefix(path, "/.reserved/raw")
	return ok && (rest == "" || rest[0] == '/')
}

// reservedRawDeniedError returns the error for a non-superuser's mutation through /.reserved/raw.
func (r *request) reservedRawDeniedError(call operation) error {
	return &dfs.Error{
		Kind: dfs.Permission,
		Msg: "Access denied for user " + r.who.User +
			". Superuser privilege is required for operation " + call.name,
	}
}
