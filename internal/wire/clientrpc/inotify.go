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

	out := &hdfspb.EventsList{
		FirstTxid: new(int64(-1)),
		LastTxid:  new(int64(-1)),
		SyncTxid:  new(int64(list.Newest)),
	}
	if list.Last != 0 {
		*out.FirstTxid, *out.LastTxid = int64(list.First), int64(list.Last)
	}

	for i := range list.Batches {
		source := &list.Batches[i]
		batch := &hdfspb.EventBatch{Txid: new(int64(source.TxID)), Events: make([]*hdfspb.Event, len(source.Events))}
		for k := range source.Events {
			batch.Events[k], err = eventToProto(&source.Events[k])
			if err != nil {
				return nil, err
			}
		}
		out.Batch = append(out.Batch, batch)
	}
	return &hdfspb.GetEditsFromTxidResponse{EventsList: out}, nil
}

func eventToProto(event *protocol.Event) (*hdfspb.Event, error) {
	contents, err := eventPayloadToProto(event).MarshalVT()
	if err != nil {
		return nil, fmt.Errorf("clientrpc: event: %w", err)
	}
	return &hdfspb.Event{Type: new(uint32(event.Kind)), Contents: contents}, nil
}

func eventPayloadToProto(event *protocol.Event) interface{ MarshalVT() ([]byte, error) } {
	switch event.Kind {
	case protocol.EventCreate:
		inodeType := uint32(0)
		if event.Type == dfs.TypeDirectory {
			inodeType = 1
		}
		msg := &hdfspb.CreateEvent{
			Type:             &inodeType,
			Path:             &event.Path,
			Ctime:            &event.Time,
			OwnerName:        &event.Owner,
			GroupName:        &event.Group,
			Perms:            hdfsconv.ModeToProto(event.Mode),
			Replication:      new(int32(event.Replication)),
			Overwrite:        &event.Overwrite,
			DefaultBlockSize: &event.BlockSize,
		}
		if event.Type == dfs.TypeFile {
			msg.ErasureCoded = &event.ErasureCoded
		}
		return msg
	case protocol.EventAppend:
		return &hdfspb.AppendEvent{Path: &event.Path, NewBlock: &event.NewBlock}
	case protocol.EventRename:
		return &hdfspb.RenameEvent{SrcPath: &event.Path, DestPath: &event.Dst, Timestamp: &event.Time}
	case protocol.EventMetadata:
		return metadataEventToProto(event)
	case protocol.EventUnlink:
		return &hdfspb.UnlinkEvent{Path: &event.Path, Timestamp: &event.Time}
	}
	return &hdfspb.SizeEvent{Path: &event.Path, FileSize: &event.Size, Timestamp: &event.Time}
}

// metadataEventToProto converts an inotify metadata event. As in HDFS, every field except the
// permission is set even if it did not change.
func metadataEventToProto(event *protocol.Event) *hdfspb.MetadataEvent {
	msg := &hdfspb.MetadataEvent{
		Path:          &event.Path,
		Type:          new(uint32(event.Meta)),
		Mtime:         &event.ModTime,
		Atime:         &event.AccessTime,
		Replication:   new(int32(event.Replication)),
		OwnerName:     &event.Owner,
		GroupName:     &event.Group,
		Acls:          hdfsconv.ACLToProto(event.ACL),
		XAttrsRemoved: &event.Removed,
	}

	switch event.Meta {
	case protocol.MetaPermission:
		msg.Perms = hdfsconv.ModeToProto(event.Mode)
	case protocol.MetaXAttr:
		msg.XAttrs = []*hdfspb.XAttr{hdfsconv.XAttrToProto(event.XAttr)}
	}
	return msg
}
