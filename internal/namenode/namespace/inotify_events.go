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
	in := l.tree.InodeAt(slot)
	e := protocol.Event{Kind: protocol.EventCreate, Path: l.tree.FullPath(slot), Time: in.ModTime(), Type: in.Type(), Mode: in.Perm(),
		Owner: l.tree.OwnerName(in), Group: l.tree.GroupName(in), Overwrite: overwrite}
	if in.IsFile() {
		e.Replication = in.Replication()
		e.BlockSize = in.BlockSize()
		e.ErasureCoded = in.IsStriped()
	}
	l.recordEvent(e)
}

func (l *eventLog) recordCloseEvent(slot uint32) {
	if l.enabled {
		in := l.tree.InodeAt(slot)
		l.recordEvent(protocol.Event{Kind: protocol.EventClose, Path: l.tree.FullPath(slot), Size: in.Size(), Time: in.ModTime()})
	}
}

// recordUnlinkEvent records that a file or subtree is about to be deleted, or consumed by a concat.
func (l *eventLog) recordUnlinkEvent(slot uint32, timeMillis int64) {
	if l.enabled {
		l.recordEvent(protocol.Event{Kind: protocol.EventUnlink, Path: l.tree.FullPath(slot), Time: timeMillis})
	}
}

// recordMetadataEvents records an inotify event for each changed attribute that HDFS reports.
func (l *eventLog) recordMetadataEvents(slot uint32, o *op.SetAttr, isFile bool) {
	if !l.enabled {
		return
	}
	path := l.tree.FullPath(slot)
	record := func(e protocol.Event) {
		e.Kind, e.Path = protocol.EventMetadata, path
		l.recordEvent(e)
	}
	if o.Mask&(op.AttrModTime|op.AttrAccessTime) != 0 {
		e := protocol.Event{Meta: protocol.MetaTimes, ModTime: -1, AccessTime: -1}
		if o.Mask&op.AttrModTime != 0 {
			e.ModTime = o.ModTime
		}
		if o.Mask&op.AttrAccessTime != 0 {
			e.AccessTime = o.AccessTime
		}
		record(e)
	}
	if o.Mask&op.AttrReplication != 0 && isFile {
		record(protocol.Event{Meta: protocol.MetaReplication, Replication: o.Replication})
	}
	if o.Mask&(op.AttrOwner|op.AttrGroup) != 0 {
		e := protocol.Event{Meta: protocol.MetaOwner}
		if o.Mask&op.AttrOwner != 0 {
			e.Owner = o.Owner
		}
		if o.Mask&op.AttrGroup != 0 {
			e.Group = o.Group
		}
		record(e)
	}
	if o.Mask&op.AttrMode != 0 {
		record(protocol.Event{Meta: protocol.MetaPermission, Mode: o.Mode})
	}
}

// recordACLEvent records an inotify event with an inode's full new ACL, empty if it was removed.
func (l *eventLog) recordACLEvent(slot uint32, o *op.SetACL) {
	if !l.enabled {
		return
	}
	e := protocol.Event{Kind: protocol.EventMetadata, Meta: protocol.MetaACL, Path: l.tree.FullPath(slot)}
	if len(o.Entries) > 0 {
		e.ACL = protocol.ExpandACLWithMode(o.Mode, o.Entries)
	}
	l.recordEvent(e)
}

// recordXAttrEvent records that an extended attribute was set or removed.
func (l *eventLog) recordXAttrEvent(slot uint32, o *op.SetXAttr) {
	if l.enabled {
		l.recordEvent(protocol.Event{Kind: protocol.EventMetadata, Meta: protocol.MetaXAttr, Path: l.tree.FullPath(slot), Removed: o.Flags&op.XAttrRemove != 0,
			XAttr: dfs.XAttr{Space: o.Space, Name: o.Name, Value: o.Value}})
	}
}

// encodeOrDecodeEvents encodes or decodes inotify events, each as an array that starts with its
// kind and path. Events are stored on disk, so adding a field requires a new event kind.
func encodeOrDecodeEvents(c *op.Coder, p *[]protocol.Event) {
	n := c.EncodeOrDecodeArrayLen(len(*p))
	if c.Decoding {
		*p = make([]protocol.Event, n)
	}
	for i := 0; i < n && !c.Failed; i++ {
		encodeOrDecodeEvent(c, &(*p)[i])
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

func encodeOrDecodeEvent(c *op.Coder, e *protocol.Event) {
	n := 0
	if !c.Decoding {
		n = 2 + eventFieldCounts[e.Kind]
	}
	n = c.EncodeOrDecodeArrayLen(n)
	op.EncodeOrDecodeUint(c, &e.Kind)
	if int(e.Kind) >= len(eventFieldCounts) || n != 2+eventFieldCounts[e.Kind] {
		c.MarkInputInvalid()
		return
	}
	c.String(&e.Path)
	switch e.Kind {
	case protocol.EventCreate:
		op.EncodeOrDecodeInt(c, &e.Time)
		op.EncodeOrDecodeUint(c, &e.Type)
		c.String(&e.Owner)
		c.String(&e.Group)
		op.EncodeOrDecodeUint(c, &e.Mode)
		r := e.Replication
		if e.ErasureCoded {
			r = inode.Striped
		}
		op.EncodeOrDecodeUint(c, &r)
		e.Replication, e.ErasureCoded = inode.ReplicationFactor(r), r&inode.Striped != 0
		op.EncodeOrDecodeInt(c, &e.BlockSize)
		c.EncodeOrDecodeBool(&e.Overwrite)
	case protocol.EventClose, protocol.EventTruncate:
		op.EncodeOrDecodeInt(c, &e.Size)
		op.EncodeOrDecodeInt(c, &e.Time)
	case protocol.EventAppend:
		c.EncodeOrDecodeBool(&e.NewBlock)
	case protocol.EventRename:
		c.String(&e.Dst)
		op.EncodeOrDecodeInt(c, &e.Time)
	case protocol.EventUnlink:
		op.EncodeOrDecodeInt(c, &e.Time)
	case protocol.EventMetadata:
		encodeOrDecodeMetadataEvent(c, e)
	}
}

func encodeOrDecodeMetadataEvent(c *op.Coder, e *protocol.Event) {
	op.EncodeOrDecodeUint(c, &e.Meta)
	op.EncodeOrDecodeInt(c, &e.ModTime)
	op.EncodeOrDecodeInt(c, &e.AccessTime)
	op.EncodeOrDecodeUint(c, &e.Replication)
	c.String(&e.Owner)
	c.String(&e.Group)
	op.EncodeOrDecodeUint(c, &e.Mode)
	op.EncodeOrDecodeACL(c, &e.ACL)
	list := []dfs.XAttr{e.XAttr}
	if e.Meta != protocol.MetaXAttr {
		list = nil
	}
	op.EncodeOrDecodeXAttrs(c, &list)
	if len(list) == 1 {
		e.XAttr = list[0]
	}
	c.EncodeOrDecodeBool(&e.Removed)
}
