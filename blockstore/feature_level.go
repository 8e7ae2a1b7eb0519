package blockstore

import (
	"strconv"

	"redoubt/internal/feature"
)

// featureLevelProperty, in a volume's VERSION file, is the feature level that is needed to use the
// volume. A release must set it before it writes a format that is not of the base level.
const featureLevelProperty = "featureLevel"

// checkFeatureLevel rejects a volume that holds formats of a newer release.
func (v *volume) checkFeatureLevel(version javaProperties) error {
	text, ok := version[featureLevelProperty]
	if !ok {
		return nil
	}
	level, err := strconv.ParseUint(text, 10, 32)
	if err == nil {
		err = feature.Level(level).CheckSupported(feature.Latest, "this DataNode")
	}
	if err != nil {
		return volumeIdentityErrorf("%s has %s=%s: %v", v.name, featureLevelProperty, text, err)
	}
	return nil
}
