package op

import "redoubt/internal/protocol/feature"

// recordLevels holds the feature level of each record version of each kind, starting with version
// 1. Records from before feature.Base count as part of that level. A record that is not listed can
// be neither logged nor decoded.
var recordLevels = [KindCount][]feature.Level{
	KindMkdirs:        {feature.Base},
	KindCreate:        {feature.Base, feature.Base, feature.Base},
	KindAddBlock:      {feature.Base, feature.Base, feature.Base, feature.MemberVolumes},
	KindAbandonBlock:  {feature.Base},
	KindUpdateBlocks:  {feature.Base, feature.Base, feature.Base, feature.MemberVolumes},
	KindClose:         {feature.Base},
	KindAppend:        {feature.Base, feature.Base},
	KindDelete:        {feature.Base},
	KindRename:        {feature.Base, feature.Base},
	KindConcat:        {feature.Base},
	KindTruncate:      {feature.Base, feature.Base},
	KindSetAttr:       {feature.Base, feature.Base, feature.Base},
	KindSetACL:        {feature.Base},
	KindSetXAttr:      {feature.Base, feature.Base, feature.Base},
	KindNextStamp:     {feature.Base},
	KindReassignLease: {feature.Base},
	KindCommitSync:    {feature.Base, feature.Base, feature.Base},
	KindDirSnapshot:   {feature.Base, feature.Base, feature.Base},
	KindParityGroup:   {feature.Base, feature.Base},
	KindECPolicy:      {feature.Base},
	KindEpoch:         {0, feature.Base, feature.InodeGaps}, // no supported release writes version 1
	KindCluster:       {feature.Base},
	KindRecall:        {feature.Base},
	KindUpgrade:       {feature.Base},
	KindReserveBlocks: {feature.Base},
	KindCreateClosed:  {feature.Base},
	KindBeginRecovery: {feature.Base},
	KindAcceptLength:  {feature.Base, feature.Base},
}

// RecordLevel returns the feature level that introduced a record version of a kind, or 0 if there
// is no such record.
func RecordLevel(kind Kind, version uint8) feature.Level {
	if kind >= KindCount || version == 0 || int(version) > len(recordLevels[kind]) {
		return 0
	}
	return recordLevels[kind][version-1]
}

// RequiredLevel returns the feature level that a cluster must have to log o.
func RequiredLevel(o Op) feature.Level { return recordLevels[o.Kind()][RecordVersion(o)-1] }
