package blockstore

import (
	"errors"
	"fmt"
	"io/fs"
	"path"
	"slices"
	"strings"

	"redoubt/internal/shellquote"
)

// The store does not manage a DataNode's copies of the namespace; see GuestVolume. It only
// recognizes them, so that neither it nor its advice removes the last one unawares.

// These are the names of package namecopy. The directory's name may have a suffix.
const (
	nameCopyDir      = "namespace"
	nameCopyManifest = "manifest"
)

// hasNameCopy reports whether a block pool on the volume has a finished copy of its namespace.
func (v *volume) hasNameCopy(pool string) (bool, error) {
	poolDir := path.Join(v.dir, "current", pool)
	entries, err := v.fs.ReadDir(poolDir)
	for _, e := range entries {
		if !e.Dir || !strings.HasPrefix(e.Name, nameCopyDir) {
			continue
		}
		if _, err := v.fs.Stat(path.Join(poolDir, e.Name, nameCopyManifest)); !errors.Is(err, fs.ErrNotExist) {
			return err == nil, err
		}
	}
	return false, err
}

// AdviseRestore returns sentences, without the last period, on how to restore the namespace of a
// block pool from the volumes. It returns "" if no readable volume has a copy of it.
func (s *Store) AdviseRestore(pool string) string {
	holders := slices.DeleteFunc(s.listHealthyVolumes(), func(vol *volume) bool {
		hasCopy, _ := vol.hasNameCopy(pool) // false after an error
		return !hasCopy
	})
	return s.formatRestoreAdvice(holders)
}

// adviseRestoreOfCluster is like AdviseRestore for all pools of the cluster to which v belongs. The
// copy may be on another of that cluster's volumes, which need not be open.
func (s *Store) adviseRestoreOfCluster(v *volume, clusterID string) string {
	candidates := s.listHealthyVolumes()
	if !slices.Contains(candidates, v) { // it is being added
		candidates = append(candidates, v)
	}

	var holders []*volume
	for _, vol := range candidates {
		// A volume that cannot be read has no copy to offer.
		version, _ := readPropertiesFile(vol.fs, path.Join(vol.dir, "current", versionFile))
		pools, _ := vol.listBlockPools()
		hasCopy := slices.ContainsFunc(pools, func(pool string) bool {
			found, _ := vol.hasNameCopy(pool)
			return found
		})
		if hasCopy && version["clusterID"] == clusterID {
			holders = append(holders, vol)
		}
	}
	return s.formatRestoreAdvice(holders)
}

func (s *Store) formatRestoreAdvice(holders []*volume) string {
	if len(holders) == 0 {
		return ""
	}

	address, addressNote := shellquote.Quote(s.cfg.RPCAddress), ""
	if s.cfg.RPCAddress == "" {
		address = "HOST:PORT"
		addressNote = "HOST:PORT changes with each start of this DataNode: take it from rpc= in the log. "
	}
	advice := "If the NameNode's old directory is lost, restore it from the DataNodes' copies of the namespace: " +
		"stop the NameNode, start the DataNodes that are not running, and run namenode recover --from " + address +
		" on the NameNode's machine, with the NameNode's settings, such as --name-dir. " + addressNote +
		"Other DataNodes may have newer copies, so add their addresses, separated by commas"

	var dirs []string
	for _, vol := range holders {
		if vol.redundant == nil { // only a DataNode can read an array
			dirs = append(dirs, vol.dir)
		}
	}
	if len(dirs) > 0 {
		advice += fmt.Sprintf(". If the NameNode's machine is this one, --from %s needs no running DataNode",
			shellquote.Quote(strings.Join(dirs, ",")))
	}
	return advice
}
