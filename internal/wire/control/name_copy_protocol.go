package control

import (
	"context"

	"redoubt/internal/protocol"
	"redoubt/internal/wire/hadooprpc"
)

// The same two calls let a DataNode read the NameNode's files, and "namenode recover" the
// DataNode's copies of them. The NameNode serves them as part of NameNodeProtocol, and a DataNode
// as NameCopyProtocol.

// NameCopyProtocol is the protocol by which a DataNode serves its copies of the namespace.
const NameCopyProtocol = "redoubt.NameCopy"

// ListNameCopiesRequest asks for the namespace of a NameNode, or for the copies on a DataNode.
type ListNameCopiesRequest struct {
	Follower string // the UUID of the DataNode that asks a NameNode
}

// ListNameCopiesReply holds a NameNode's namespace as its only element, or a DataNode's copies.
type ListNameCopiesReply struct {
	Copies []protocol.NameManifest
	// Problems describes the volumes and copies that a DataNode could not read.
	Problems []string
}

// ReadNameFileRequest asks for a part of a file that a ListNameCopiesReply has listed.
type ReadNameFileRequest struct {
	Follower string // as in ListNameCopiesRequest
	File     protocol.NameFileRequest
}

// ReadNameFileReply holds the requested bytes, or fewer at the end of the file.
type ReadNameFileReply struct{ Data []byte }

// NameCopies is the service that reads a namespace or its copies.
type NameCopies interface {
	ListNameCopies(ctx context.Context, req *ListNameCopiesRequest) (*ListNameCopiesReply, error)
	ReadNameFile(ctx context.Context, req *ReadNameFileRequest) (*ReadNameFileReply, error)
}

func newNameCopyMethods(permission hadooprpc.Permission, copies NameCopies) hadooprpc.Methods {
	return hadooprpc.Methods{
		"listNameCopies": newMethod(permission, copies.ListNameCopies),
		"readNameFile":   newMethod(permission, copies.ReadNameFile),
	}
}

// HandleNameCopyProtocol makes a DataNode's server offer its copies to the superuser.
func HandleNameCopyProtocol(srv *hadooprpc.Server, copies NameCopies) {
	srv.Handle(NameCopyProtocol, ProtocolVersion, newNameCopyMethods(hadooprpc.Superuser, copies))
}

// NameCopyClient reads a namespace or its copies. It has a connection of its own, so that a large
// file delays no heartbeat, and reconnects after a failure. It is a namecopy.Source.
type NameCopyClient struct {
	*client
	follower string
}

// NewNameCopyClient returns a client of a DataNode's copies. It connects on first use.
func NewNameCopyClient(cfg ClientConfig) *NameCopyClient {
	return &NameCopyClient{client: newClient(cfg, NameCopyProtocol)}
}

// NewFollowerClient returns a client with which the DataNode of the given UUID reads a NameNode's
// files. It connects on first use.
func NewFollowerClient(cfg ClientConfig, uuid string) *NameCopyClient {
	return &NameCopyClient{client: newClient(cfg, NameNodeProtocol), follower: uuid}
}

// ListNameCopies returns the server's namespace, or its copies.
func (c *NameCopyClient) ListNameCopies(ctx context.Context) (*ListNameCopiesReply, error) {
	return callRPC[ListNameCopiesReply](ctx, c.client, "listNameCopies", &ListNameCopiesRequest{c.follower})
}

// ReadNameFile returns a part of a listed file.
func (c *NameCopyClient) ReadNameFile(ctx context.Context, req *protocol.NameFileRequest) ([]byte, error) {
	reply, err := callRPC[ReadNameFileReply](ctx, c.client, "readNameFile", &ReadNameFileRequest{c.follower, *req})
	if err != nil {
		return nil, err
	}
	return reply.Data, nil
}
