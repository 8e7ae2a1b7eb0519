package importer

import "redoubt/dfs"

// When a directory gets a child, Hadoop advances the directory's modification time without saving
// the old one. The new time thus shows in the directory's snapshots too, back to the last other
// change, which did save the attributes. Replay reproduces that, so that the import changes nothing
// that clients see.

// saveDirAttrs records that Hadoop has saved an inode's attributes for all existing snapshots.
func (c *converter) saveDirAttrs(id uint64) {
	if last := c.b.LastSnapshot(); last > 0 && c.b.Type(id) == dfs.TypeDirectory {
		c.savedUntil[id] = last
	}
}

// advanceDirTime must precede an edit that advances a directory's modification time in the usual
// way.
func (c *converter) advanceDirTime(dir uint64, time int64) {
	if c.b.LastSnapshot() > 0 && time > c.b.Attrs(dir).ModTime {
		c.saveDirAttrs(dir)
	}
}

// advanceParentTime calls advanceDirTime for an inode's parent.
func (c *converter) advanceParentTime(id uint64, time int64) {
	parent, _ := c.b.Location(id)
	c.advanceDirTime(parent, time)
}

// adoptChildTime must precede an edit that gives a directory a child with this modification time.
func (c *converter) adoptChildTime(dir uint64, time int64) {
	c.b.AdvanceModTimeRetroactively(dir, time, c.savedUntil[dir])
}
