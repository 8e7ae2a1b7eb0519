package clientrpc

import (
	"google.golang.org/protobuf/reflect/protoreflect"

	"redoubt/dfs"
	"redoubt/internal/protocol"
	"redoubt/internal/wire/hadooprpc"
	"redoubt/internal/wire/hdfsconv"
	"redoubt/internal/wire/hdfspb"
	"redoubt/internal/wire/hdfsrpc"
)

// smallFileMethods returns Redoubt's additions to ClientProtocol. getServerDefaults announces them.
func (s *server) smallFileMethods() hadooprpc.Methods {
	return hadooprpc.Methods{
		"reserveSmallFile": hdfsrpc.WorkerMethod(hadooprpc.CheckedByHandler, s.reserveSmallFile),
		"commitSmallFile":  hdfsrpc.WorkerMethod(hadooprpc.CheckedByHandler, s.commitSmallFile),
	}
}

func (s *server) reserveSmallFile(
	c *hadooprpc.Call, r *smallFileRequest,
) (hadooprpc.Marshaler, error) {
	b, err := s.nn.ReserveSmallFile(c.Context(), &c.Caller, &r.SmallFileRequest)
	return encodeBlockResponse(c, b), err
}

func (s *server) commitSmallFile(
	c *hadooprpc.Call, r *smallFileRequest,
) (hadooprpc.Marshaler, error) {
	ok, err := s.nn.CommitSmallFile(c.Context(), &c.Caller, &r.SmallFileRequest)
	return hdfsrpc.BoolResponse(ok), err
}

// smallFileRequest is the decoded form of hdfspb.SmallFileRequest.
type smallFileRequest struct{ protocol.SmallFileRequest }

// ProtoReflect describes the request's lists to package msgsize.
func (*smallFileRequest) ProtoReflect() protoreflect.Message {
	return (*hdfspb.SmallFileRequest)(nil).ProtoReflect()
}

// UnmarshalVT decodes the request, using the create method's decoder for the part that they share.
func (r *smallFileRequest) UnmarshalVT(b []byte) error {
	var msg hdfspb.SmallFileRequest
	if err := msg.UnmarshalVT(b); err != nil {
		return err
	}

	var encoded []byte
	if err := decodeFields(b, 1, bytesField(1, &encoded)); err != nil {
		return err
	}
	var create createRequest
	if err := create.UnmarshalVT(encoded); err != nil {
		return err
	}

	r.SmallFileRequest = protocol.SmallFileRequest{
		CreateRequest: create.CreateRequest,
		Length:        int64(msg.GetLength()),
		Exclude:       hdfsconv.DatanodeIDsFromProto(msg.ExcludeNodes),
		Favored:       msg.FavoredNodes,
		Block:         dfs.BlockID(msg.GetBlockId()),
	}
	return nil
}
