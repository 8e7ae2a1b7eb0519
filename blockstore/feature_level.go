package blockstore

import (
	"path"
	"strconv"

	"redoubt/internal/protocol/feature"
)

// featureLevelProperty, in a volume's VERSION file, is the feature level that is needed to use the
// volume. It is set before the first write-ahead log, and raised before any format of a later
// level.
const featureLevelProperty = "featureLevel"

// checkFeatureLevel rejects a volume that holds formats of a newer release.
func (v *volume) checkFeatureLevel(version javaProperties) error {
	text, ok := version[featureLevelProperty]
	if !ok {
		return nil
	}

	level, err := strconv.ParseUint(text, 10, 32)
	if err != nil {
		name := path.Join(v.dir, "current", versionFile)
		return &corruptFileError{name, "its " + featureLevelProperty + " is not a number"}
	}
	if err := feature.Level(level).CheckSupported(feature.Latest, "this DataNode"); err != nil {
		return volumeIdentityErrorf("%s has %s=%s: %v", v.name, featureLevelProperty, text, err)
	}
	return nil
}

// recordFeatureLevel durably raises the level in the volume's VERSION file to at least level.
func (v *volume) recordFeatureLevel(level feature.Level) error {
	name := path.Join(v.dir, "current", versionFile)
	version, err := readPropertiesFile(v.fs, name)
	if err != nil {
		return err
	}

	recorded, err := strconv.ParseUint(version[featureLevelProperty], 10, 32)
	if err == nil && feature.Level(recorded) >= level {
		return v.fs.SyncDir(path.Dir(name)) // an earlier attempt may have stopped before this
	}

	version[featureLevelProperty] = strconv.FormatUint(uint64(level), 10)
	return v.writeProperties(name, version)
}
