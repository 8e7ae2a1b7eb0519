package inflate

import (
	"cmp"
	"fmt"
	"net"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"redoubt/client"
	"redoubt/dfs"
	"redoubt/internal/minicluster"
	_ "redoubt/internal/test/hermetic"
	"redoubt/internal/wire/hadooprpc"
	"redoubt/internal/wire/hdfspb"
)

// cluster is a real cluster with raw connections to its RPC ports, as the superuser.
type cluster struct {
	*minicluster.Cluster
	t        *testing.T
	conns    map[[2]string]*hadooprpc.Conn // by address and protocol
	fixtures int
}

func startCluster(t *testing.T, settings ...string) *cluster {
	c := minicluster.Start(t, minicluster.Config{Datanodes: 1, KMS: true, External: true, DeadAfter: time.Hour, Settings: settings})
	return &cluster{Cluster: c, t: t, conns: map[[2]string]*hadooprpc.Conn{}}
}

// endpoint is a method of a server.
type endpoint struct{ addr, protocol, method string }

// call sends a request, on a new connection if the server has closed the last one.
func (c *cluster) call(to endpoint, body []byte) ([]byte, error) {
	key := [2]string{cmp.Or(to.addr, c.RPCAddr()), to.protocol}
	if conn := c.conns[key]; conn == nil || conn.Err() != nil {
		conn, err := hadooprpc.Dial(c.t.Context(), key[0], hadooprpc.Options{User: c.User(), Protocol: to.protocol})
		require.NoError(c.t, err)
		c.t.Cleanup(func() { _ = conn.Close() })
		c.conns[key] = conn
	}
	return c.conns[key].CallBytes(c.t.Context(), hadooprpc.Target{Protocol: to.protocol, Version: 1, Method: to.method}, body)
}

// mustCall calls a method of the NameNode. response may be nil.
func (c *cluster) mustCall(protocol, method string, request any, response hdfspb.Message) {
	c.t.Helper()
	body, err := c.call(endpoint{protocol: protocol, method: method}, encode(c.t, request))
	require.NoError(c.t, err, method)
	if response != nil {
		require.NoError(c.t, response.UnmarshalVT(body))
	}
}

// The kinds of path that a fixture has. A method's sample request is valid for one of them.
var pathKinds = []string{"dir", "file", "open", "new", "empty"}

// newFixture creates a path of the given kind, and returns samples that refer to it. The path has
// large attributes, and a directory has snapshots, so that a response has something to repeat.
func (c *cluster) newFixture(kind string) samples {
	c.fixtures++
	t, ctx, cl, path := c.t, c.t.Context(), c.Client(), fmt.Sprint("/", kind, c.fixtures)
	info, dataNode := c.NameNode().ClusterInfo(), c.DataNode(0).TransferAddr().(*net.TCPAddr)
	s := samples{
		"Src": path, "Path": path, "Paths": path, "Trg": path, "Srcs": path + "-2", "Dst": path + "-3", "SnapshotRoot": path, "Zone": path,
		"ClientName": "writer", "Client": "writer", "Holder": "writer", "User": c.User(), "Username": "alice", "Groupname": "staff",
		"PoolId": info.PoolID, "PoolID": info.PoolID, "BlockPoolId": info.PoolID, "ClusterID": info.ClusterID, "NamespceID": info.NamespaceID,
		"NamespaceID": info.NamespaceID, "SoftwareVersion": "3.4.1", "DatanodeUuid": "stranger", "UUID": "stranger",
		"IpAddr": "127.0.0.1", "IP": "127.0.0.1", "HostName": "localhost", "FavoredNodes": dataNode.String(), "XferPort": 1,
		"StorageUuid": "volume", "Storage": "volume", "StorageReport.UUID": "volume", "StorageType": 1, "Parts": 1,
		"Perm": 0o755, "CreateFlag": 3, "CreateParent": true, "Replication": 1, "BlockSize": 1 << 20, "Flag": 3, "AppendRequest.Flag": 4,
		"NamespaceQuota": 100, "StoragespaceQuota": 1 << 40, "PolicyName": "HOT", "Policies": "RS-6-3-1024k", "KeyName": "key",
		"XAttr.Name": "large", "AclEntry.Name": "alice", "NeedLocation": true, "Length": 1, "Recursive": true, "DryRun": true,
		"CreateSnapshotRequest.SnapshotName": "new", "SnapshotName": "s0", "SnapshotOldName": "s0", "SnapshotNewName": "new",
		"FromSnapshot": "s0", "ToSnapshot": "s1", "Index": -1, "RestorePointRequest.Name": path[1:], "RollbackRequest.Name": "point",
		"SetErasureCodingPolicyRequest.EcPolicyName": "RS-6-3-1024k", "CodecName": "rs", "DataUnits": 3, "ParityUnits": 2, "CellSize": 1 << 20,
		"Options": noElement{}, "NumberOfBlocks": 0, "BytesPerChecksum": 512, "Checksum.Type": 2, "Len": 1, "Stage": 6, "Size": 1 << 20,
	}
	var block dfs.Block
	switch kind {
	case "new":
		return s
	case "dir", "empty":
		require.NoError(t, cl.Mkdirs(ctx, path, client.MkdirsOptions{}))
	case "file":
		for _, name := range []string{path, path + "-2"} {
			require.NoError(t, cl.WriteFile(ctx, name, []byte("data"), client.CreateOptions{}))
		}
		located, err := cl.BlockLocations(ctx, path, 0, 1)
		require.NoError(t, err)
		block = located.Blocks[0].Block
	case "open":
		var added hdfspb.BlockResponse
		c.mustCall(hdfspb.ClientProtocol, "create", s.newFilled(new(hdfspb.CreateRequest)), nil)
		c.mustCall(hdfspb.ClientProtocol, "addBlock", &hdfspb.AddBlockRequest{Src: &path, ClientName: new("writer")}, &added)
		block = dfs.Block{ID: dfs.BlockID(added.Block.B.GetBlockId()), GenStamp: dfs.GenStamp(added.Block.B.GetGenerationStamp())}
	}
	s["Block"], s["BlockId"], s["GenerationStamp"], s["NumBytes"] = block, block.ID, block.GenStamp, block.Length
	require.NoError(t, cl.SetXAttr(ctx, path, "user.large", make([]byte, 16_000), dfs.XAttrCreate))
	if kind == "dir" {
		c.mustCall(hdfspb.ClientProtocol, "allowSnapshot", &hdfspb.PathRequest{Src: &path}, nil)
		for i := range 30 {
			_, err := cl.CreateSnapshot(ctx, path, fmt.Sprint("s", i))
			require.NoError(t, err)
		}
	}
	return s
}
