package namespace

import (
	"redoubt/dfs"
	"redoubt/internal/namenode/namespace/inode"
	"redoubt/internal/namenode/namespace/op"
	"redoubt/internal/protocol"
)

// An inode's path is reliable only at the time of the change, because the next op may rename an
// ancestor. Ops therefore record their own events during Apply, both live and on replay. An op that
// fails, is a retry, or changes nothing has no events.

// eventLog holds the inotify events of the last operation. It replaces HDFS's
// InotifyFSEditLogOpTranslator.
type eventLog struct {
	tree    *inode.Tree
	enabled bool
	events  []protocol.Event
	// rolledBack is set if the last op was a rollback, which changes too much to report as events.
	rolledBack bool
}

// EnableEvents turns on the recording of inotify events, which costs a path lookup per changed
// inode.
func (s *State) EnableEvents() { s.events.enabled = true }

func (l *eventLog) isEnabled() bool { return l.enabled }

// resetEvents discards the last op's inotify events but keeps their buffer for reuse.
func (l *eventLog) resetEvents() {
	clear(l.events)
	l.events, l.rolledBack = l.events[:0], false
}

// recordRollback records that the current operation is a rollback.
func (l *eventLog) recordRollback() { l.rolledBack = true }

// AppendEvents appends the encoded inotify events of the last applied op, if any, to dst. The
// events point into that op's edit record, so call it before the record's buffer is reused.
func (s *State) AppendEvents(dst []byte) []byte {
	if len(s.events.events) == 0 {
		return dst
	}
	c := op.Coder{Data: dst}
	encodeOrDecodeEvents(&c, &s.events.events)
	return c.Data
}

// LastOpWasRollback reports whether the last applied op rolled the namespace back to a restore
// point. That produces no inotify events, so subscribers must read the tree again.
func (s *State) LastOpWasRollback() bool { return s.events.rolledBack }

// DecodeEvents decodes the inotify events that AppendEvents encoded. They share no memory with rec.
func DecodeEvents(rec []byte) ([]protocol.Event, error) {
	if len(rec) == 0 {
		return nil, nil
	}

	c := op.Coder{Data: append([]byte(nil), rec...), Decoding: true}
	var events []protocol.Event
	encodeOrDecodeEvents(&c, &events)
	if c.Failed || c.Remaining() > 0 {
		return nil, dfs.Errorf(dfs.Corrupt, "namespace: corrupt inotify event record")
	}
	return events, nil
}

// recordEvent records an inotify event. Callers check isEnabled first, to avoid computing the path.
func (l *eventLog) recordEvent(e protocol.Event) {
	if e.Path != "" { // a deleted file that is retained for a snapshot has no path
		l.events = append(l.events, e)
	}
}

// pathForEvent returns an inode's current path, or "" if inotify events are disabled.
func (l *eventLog) pathForEvent(slot uint32) string {
	if !l.enabled {
		return ""
	}
	return l.tree.FullPath(slot)
}

// recordCreateEvent records an inotify create event. The inode's attributes must already be set.
func (l *eventLog) recordCreateEvent(slot uint32, overwrite bool) {
	if !l.enabled {
		return
	}

	node := l.tree.InodeAt(slot)
	event := protocol.Event{
		Kind:      protocol.EventCreate,
		Path:      l.tree.FullPath(slot),
		Time:      node.ModTime(),
		Type:      node.Type(),
		Mode:      node.Perm(),
		Owner:     l.tree.OwnerName(node),
		Group:     l.tree.GroupName(node),
		Overwrite: overwrite,
	}
	if node.IsFile() {
		event.Replication = node.Replication()
		event.BlockSize = node.BlockSize()
		event.ErasureCoded = node.IsStriped()
	}
	l.recordEvent(event)
}

func (l *eventLog) recordCloseEvent(slot uint32) {
	if l.enabled {
		node := l.tree.InodeAt(slot)
		l.recordEvent(protocol.Event{
			Kind: protocol.EventClose,
			Path: l.tree.FullPath(slot),
			Size: node.Size(),
			Time: node.ModTime(),
		})
	}
}

// recordUnlinkEvent records that a file or subtree is about to be deleted, or consumed by a concat.
func (l *eventLog) recordUnlinkEvent(slot uint32, timeMillis int64) {
	if l.enabled {
		l.recordEvent(protocol.Event{
			Kind: protocol.EventUnlink,
			Path: l.tree.FullPath(slot),
			Time: timeMillis,
		})
	}
}

// recordMetadataEvents records an inotify event for each changed attribute that HDFS reports.
func (l *eventLog) recordMetadataEvents(slot uint32, edit *op.SetAttr, isFile bool) {
	if !l.enabled {
		return
	}

	path := l.tree.FullPath(slot)
	record := func(event protocol.Event) {
		event.Kind, event.Path = protocol.EventMetadata, path
		l.recordEvent(event)
	}

	if edit.Mask&(op.AttrModTime|op.AttrAccessTime) != 0 {
		event := protocol.Event{Meta: protocol.MetaTimes, ModTime: -1, AccessTime: -1}
		if edit.Mask&op.AttrModTime != 0 {
			event.ModTime = edit.ModTime
		}
		if edit.Mask&op.AttrAccessTime != 0 {
			event.AccessTime = edit.AccessTime
		}
		record(event)
	}
	if edit.Mask&op.AttrReplication != 0 && isFile {
		record(protocol.Event{Meta: protocol.MetaReplication, Replication: edit.Replication})
	}
	if edit.Mask&(op.AttrOwner|op.AttrGroup) != 0 {
		event := protocol.Event{Meta: protocol.MetaOwner}
		if edit.Mask&op.AttrOwner != 0 {
			event.Owner = edit.Owner
		}
		if edit.Mask&op.AttrGroup != 0 {
			event.Group = edit.Group
		}
		record(event)
	}
	if edit.Mask&op.AttrMode != 0 {
		record(protocol.Event{Meta: protocol.MetaPermission, Mode: edit.Mode})
	}
}

// recordACLEvent records an inotify event with an inode's full new ACL, empty if it was removed.
func (l *eventLog) recordACLEvent(slot uint32, edit *op.SetACL) {
	if !l.enabled {
		return
	}

	event := protocol.Event{Kind: protocol.EventMetadata, Meta: protocol.MetaACL, Path: l.tree.FullPath(slot)}
	if len(edit.Entries) > 0 {
		event.ACL = protocol.ExpandACLWithMode(edit.Mode, edit.Entries)
	}
	l.recordEvent(event)
}

// recordXAttrEvent records that an extended attribute was set or removed.
func (l *eventLog) recordXAttrEvent(slot uint32, edit *op.SetXAttr) {
	if l.enabled {
		l.recordEvent(protocol.Event{
			Kind:    protocol.EventMetadata,
			Meta:    protocol.MetaXAttr,
			Path:    l.tree.FullPath(slot),
			Removed: edit.Flags&op.XAttrRemove != 0,
			XAttr:   dfs.XAttr{Space: edit.Space, Name: edit.Name, Value: edit.Value},
		})
	}
}

// encodeOrDecodeEvents encodes or decodes inotify events, each as an array that starts with its
// kind and path. Events are stored on disk, so adding a field requires a new event kind.
func encodeOrDecodeEvents(c *op.Coder, events *[]protocol.Event) {
	n := c.EncodeOrDecodeArrayLen(len(*events))
	if c.Decoding {
		*events = make([]protocol.Event, n)
	}
	for i := 0; i < n && !c.Failed; i++ {
		encodeOrDecodeEvent(c, &(*events)[i])
	}
}

// eventFieldCounts holds, for each inotify event kind, the number of fields after its kind and
// path.
var eventFieldCounts = [...]int{
	protocol.EventCreate:   8,
	protocol.EventClose:    2,
	protocol.EventAppend:   1,
	protocol.EventRename:   2,
	protocol.EventMetadata: 10,
	protocol.EventUnlink:   1,
	protocol.EventTruncate: 2,
}

func encodeOrDecodeEvent(c *op.Coder, event *protocol.Event) {
	numFields := 0
	if !c.Decoding {
		numFields = 2 + eventFieldCounts[event.Kind]
	}
	numFields = c.EncodeOrDecodeArrayLen(numFields)
	op.EncodeOrDecodeUint(c, &event.Kind)
	if int(event.Kind) >= len(eventFieldCounts) || numFields != 2+eventFieldCounts[event.Kind] {
		c.MarkInputInvalid()
		return
	}
	c.String(&event.Path)

	switch event.Kind {
	case protocol.EventCreate:
		op.EncodeOrDecodeInt(c, &event.Time)
		op.EncodeOrDecodeUint(c, &event.Type)
		c.String(&event.Owner)
		c.String(&event.Group)
		op.EncodeOrDecodeUint(c, &event.Mode)
		redundancy := event.Replication
		if event.ErasureCoded {
			redundancy = inode.Striped
		}
		op.EncodeOrDecodeUint(c, &redundancy)
		event.Replication = inode.ReplicationFactor(redundancy)
		event.ErasureCoded = redundancy&inode.Striped != 0
		op.EncodeOrDecodeInt(c, &event.BlockSize)
		c.EncodeOrDecodeBool(&event.Overwrite)
	case protocol.EventClose, protocol.EventTruncate:
		op.EncodeOrDecodeInt(c, &event.Size)
		op.EncodeOrDecodeInt(c, &event.Time)
	case protocol.EventAppend:
		c.EncodeOrDecodeBool(&event.NewBlock)
	case protocol.EventRename:
		c.String(&event.Dst)
		op.EncodeOrDecodeInt(c, &event.Time)
	case protocol.EventUnlink:
		op.EncodeOrDecodeInt(c, &event.Time)
	case protocol.EventMetadata:
		encodeOrDecodeMetadataEvent(c, event)
	}
}

func encodeOrDecodeMetadataEvent(c *op.Coder, event *protocol.Event) {
	op.EncodeOrDecodeUint(c, &event.Meta)
	op.EncodeOrDecodeInt(c, &event.ModTime)
	op.EncodeOrDecodeInt(c, &event.AccessTime)
	op.EncodeOrDecodeUint(c, &event.Replication)
	c.String(&event.Owner)
	c.String(&event.Group)
	op.EncodeOrDecodeUint(c, &event.Mode)
	op.EncodeOrDecodeACL(c, &event.ACL)

	// The xattr is stored as a list, which is empty in other kinds of metadata events.
	list := []dfs.XAttr{event.XAttr}
	if event.Meta != protocol.MetaXAttr {
		list = nil
	}
	op.EncodeOrDecodeXAttrs(c, &list)
	if len(list) == 1 {
		event.XAttr = list[0]
	}

	c.EncodeOrDecodeBool(&event.Removed)
}
