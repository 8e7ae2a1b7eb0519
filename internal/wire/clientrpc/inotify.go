package clientrpc

import (
	"fmt"

	"redoubt/dfs"
	"redoubt/internal/protocol"
	"redoubt/internal/wire/hadooprpc"
	"redoubt/internal/wire/hdfsconv"
	"redoubt/internal/wire/hdfspb"
	"redoubt/internal/wire/hdfsrpc"
)

func (s *server) inotifyMethods() hadooprpc.Methods {
	return hadooprpc.Methods{"getEditsFromTxid": hdfsrpc.WorkerMethod(hadooprpc.Superuser, s.getEditsFromTxid)}
}

// getEditsFromTxid serves HDFS's inotify. The client asks for the transaction after the last one it
// has seen, and detects a gap if the response starts later.
func (s *server) getEditsFromTxid(c *hadooprpc.Call, r *hdfspb.Int64Request) (hadooprpc.Marshaler, error) {
	list, err := s.nn.EditsFromTxID(&c.Caller, dfs.TxID(max(r.GetId(), 0)))
	if err != nil {
		return nil, err
	}
	out := &hdfspb.EventsList{FirstTxid: new(int64(-1)), LastTxid: new(int64(-1)), SyncTxid: new(int64(list.Newest))}
	if list.Last != 0 {
		*out.FirstTxid, *out.LastTxid = int64(list.First), int64(list.Last)
	}
	for i := range list.Batches {
		b := &list.Batches[i]
		batch := &hdfspb.EventBatch{Txid: new(int64(b.TxID)), Events: make([]*hdfspb.Event, len(b.Events))}
		for k := range b.Events {
			if batch.Events[k], err = eventToProto(&b.Events[k]); err != nil {
				return nil, err
			}
		}
		out.Batch = append(out.Batch, batch)
	}
	return &hdfspb.GetEditsFromTxidResponse{EventsList: out}, nil
}

func eventToProto(e *protocol.Event) (*hdfspb.Event, error) {
	contents, err := eventPayloadToProto(e).MarshalVT()
	if err != nil {
		return nil, fmt.Errorf("clientrpc: event: %w", err)
	}
	return &hdfspb.Event{Type: new(uint32(e.Kind)), Contents: contents}, nil
}

func eventPayloadToProto(e *protocol.Event) interface{ MarshalVT() ([]byte, error) } {
	switch e.Kind {
	case protocol.EventCreate:
		what := uint32(0)
		if e.Type == dfs.TypeDirectory {
			what = 1
		}
		m := &hdfspb.CreateEvent{Type: &what, Path: &e.Path, Ctime: &e.Time, OwnerName: &e.Owner, GroupName: &e.Group, Perms: hdfsconv.ModeToProto(e.Mode),
			Replication: new(int32(e.Replication)), Overwrite: &e.Overwrite, DefaultBlockSize: &e.BlockSize}
		if e.Type == dfs.TypeFile {
			m.ErasureCoded = &e.ErasureCoded
		}
		return m
	case protocol.EventAppend:
		return &hdfspb.AppendEvent{Path: &e.Path, NewBlock: &e.NewBlock}
	case protocol.EventRename:
		return &hdfspb.RenameEvent{SrcPath: &e.Path, DestPath: &e.Dst, Timestamp: &e.Time}
	case protocol.EventMetadata:
		return metadataEventToProto(e)
	case protocol.EventUnlink:
		return &hdfspb.UnlinkEvent{Path: &e.Path, Timestamp: &e.Time}
	}
	return &hdfspb.SizeEvent{Path: &e.Path, FileSize: &e.Size, Timestamp: &e.Time}
}

// metadataEventToProto converts an inotify metadata event. As in HDFS, every field except the
// permission is set even if it did not change.
func metadataEventToProto(e *protocol.Event) *hdfspb.MetadataEvent {
	m := &hdfspb.MetadataEvent{Path: &e.Path, Type: new(uint32(e.Meta)), Mtime: &e.ModTime, Atime: &e.AccessTime, Replication: new(int32(e.Replication)),
		OwnerName: &e.Owner, GroupName: &e.Group, Acls: hdfsconv.ACLToProto(e.ACL), XAttrsRemoved: &e.Removed}
	switch e.Meta {
	case protocol.MetaPermission:
		m.Perms = hdfsconv.ModeToProto(e.Mode)
	case protocol.MetaXAttr:
		m.XAttrs = []*hdfspb.XAttr{hdfsconv.XAttrToProto(e.XAttr)}
	}
	return m
}
