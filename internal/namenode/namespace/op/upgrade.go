package op

import "redoubt/internal/protocol/feature"

// Values of Upgrade.Action, which select the step of a rolling upgrade.
const (
	UpgradePrepare uint8 = 1 // start an upgrade
	// UpgradePrepareImport starts the upgrade of a namespace that was just imported, and raises the
	// feature level. The way back from it is the software that the namespace came from.
	UpgradePrepareImport uint8 = 2
	UpgradeFinalize      uint8 = 3 // end the upgrade, and raise the feature level
	// UpgradeRollback ends the upgrade in its rollback image. It is applied, but never logged.
	UpgradeRollback uint8 = 5
	// UpgradeNextImportedStamp is NextStamp for an imported block. Its result is a dfs.GenStamp.
	UpgradeNextImportedStamp uint8 = 6
)

// Upgrade performs one step of a rolling upgrade. The result is a *SnapshotResult. The op fails
// with dfs.Conflict if the upgrade's state does not allow the step.
//
// Its format must never change: old software learns from it that it is too old.
type Upgrade struct {
	Head
	Action uint8
	Level  feature.Level // the new feature level, for the actions that raise it
	Undo   string        // unused
}

// Kind returns KindUpgrade, the op's type in the edit log.
func (*Upgrade) Kind() Kind { return KindUpgrade }

func (u *Upgrade) encodeOrDecodeFields(c *Coder) {
	EncodeOrDecodeUint(c, &u.Action)
	EncodeOrDecodeUint(c, &u.Level)
	c.String(&u.Undo)
}
