package permissions

import (
	"encoding/json"
	"fmt"
	"net/http"
	"os"
	"path"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"redoubt/client"
	"redoubt/dfs"
	"redoubt/internal/minicluster"
	"redoubt/internal/namenode"
	"redoubt/internal/protocol"
	"redoubt/internal/security/token"
	"redoubt/internal/wire/hadooprpc"
	"redoubt/internal/wire/hdfspb"
)

type testCluster struct {
	*minicluster.Cluster
	conns    map[string]*hadooprpc.Conn // RPC connections, keyed by user
	http     *http.Client
	fixtures int
}

func startCluster(t *testing.T) *testCluster {
	c := &testCluster{conns: map[string]*hadooprpc.Conn{}, http: &http.Client{Transport: new(http.Transport)}}
	c.Cluster = minicluster.Start(t, minicluster.Config{Datanodes: 1, KMS: true, Settings: []string{
		"dfs.block.access.token.enable=true",
		"dfs.namenode.delegation.token.always-use=true",
		"hadoop.user.group.static.mapping.overrides=alice=staff;bob=staff;eve=;admin=supergroup",
	}})
	t.Cleanup(c.http.CloseIdleConnections)
	for _, user := range []string{alice, bob, carol, eve, superuser} {
		conn, err := hadooprpc.Dial(t.Context(), c.RPCAddr(), hadooprpc.Options{User: user, Protocol: hdfspb.ClientProtocol})
		require.NoError(t, err)
		t.Cleanup(func() { conn.Close() })
		c.conns[user] = conn
	}
	keys := strings.Replace(c.KeyProvider(), "kms://http@", "http://", 1) + "/v1/keys?user.name=" + c.User()
	status, body := c.sendHTTPRequest(t, http.MethodPost, keys, `{"name": "key"}`)
	require.Equal(t, http.StatusCreated, status, "%s", body)
	require.NoError(t, c.Client().SetPermission(t.Context(), "/", 0o777))
	require.NoError(t, c.Client().SetOwner(t.Context(), "/", "", "staff")) // all test files inherit the group of the root directory
	return c
}

// layout lists the files and directories that every test fixture creates, parents first.
var layout = []struct {
	name, path string
	isDir      bool
}{
	{"top", "top", true},
	{"parent", "top/parent", true},
	{"file", "top/parent/file", false},
	{"source", "top/parent/source", false},
	{"zone", "top/parent/zone", true},
	{"dir", "top/parent/dir", true},
	{"sub", "top/parent/dir/sub", true},
	{"leaf", "top/parent/dir/sub/leaf", false},
	{"dstTop", "dstTop", true},
	{"dstParent", "dstTop/dstParent", true},
	{"victim", "dstTop/dstParent/victim", false},
}

// fixture is a directory tree for one test case. It is owned by alice:staff, with initial mode
// 0777.
type fixture struct {
	*testCluster
	t      *testing.T
	nn     *namenode.NameNode
	inodes []string          // names of the test tree's files and directories
	values map[string]string // values of the $variables in requests
}

var (
	asAlice     = &protocol.Caller{User: alice}
	asSuperuser = &protocol.Caller{User: superuser}
)

func (c *testCluster) newFixture(t *testing.T, request string, setup func(*fixture)) *fixture {
	c.fixtures++
	root := fmt.Sprint("/", c.fixtures)
	f := &fixture{testCluster: c, t: t, nn: c.NameNode(), values: map[string]string{
		"pool": c.NameNode().ClusterInfo().PoolID, "writer": "writer" + root, "client": "client" + root}}
	if !strings.Contains(request, "$") {
		return f
	}
	f.mkdir(root)
	for _, inode := range layout {
		p := path.Join(root, inode.path)
		f.values[inode.name] = p
		f.inodes = append(f.inodes, inode.name)
		if inode.isDir {
			f.mkdir(p)
			continue
		}
		id := f.create(p)
		_, err := f.nn.Complete(t.Context(), asAlice, p, f.values["writer"], nil, id)
		require.NoError(t, err)
		f.values[inode.name+"ID"] = fmt.Sprint(uint64(id))
	}
	if setup != nil {
		setup(f)
	}
	return f
}

func (f *fixture) requestVariableValue(variable string) string {
	require.Contains(f.t, f.values, variable)
	return f.values[variable]
}

func (f *fixture) mkdir(p string) {
	_, err := f.nn.Mkdirs(f.t.Context(), asAlice, &protocol.MkdirsRequest{Path: p, Mode: 0o777})
	require.NoError(f.t, err)
}

func (f *fixture) create(p string) dfs.InodeID {
	status, err := f.nn.Create(f.t.Context(), asAlice, &protocol.CreateRequest{Path: p, Mode: 0o777,
		Holder: f.values["writer"], Flags: protocol.CreateFlagCreate, Replication: 1, BlockSize: 1 << 20})
	require.NoError(f.t, err)
	return status.ID
}

func (f *fixture) chmod(inode string, mode dfs.Mode) {
	require.NoError(f.t, f.nn.SetPermission(f.t.Context(), asSuperuser, f.requestVariableValue(inode), mode))
}

func (f *fixture) openFileForAppend() {
	_, _, err := f.nn.Append(f.t.Context(), asAlice, f.values["file"], f.values["writer"], 0)
	require.NoError(f.t, err)
}

func (f *fixture) addBlockToOpenFile() {
	f.openFileForAppend()
	b, err := f.nn.AddBlock(f.t.Context(), asAlice, &protocol.AddBlockRequest{Path: f.values["file"], Holder: f.values["writer"]})
	require.NoError(f.t, err)
	next, err := f.nn.UpdateBlockForPipeline(f.t.Context(), asAlice, b.Block, f.values["writer"])
	require.NoError(f.t, err)
	f.values["blockID"] = fmt.Sprint(uint64(b.ID))
	f.values["member"] = b.Locs[0].Node.UUID
	f.values["genStamp"] = fmt.Sprint(uint64(b.GenStamp))
	f.values["nextGenStamp"] = fmt.Sprint(uint64(next.GenStamp))
}

func (f *fixture) reserveSmallFileAsCarol() {
	body, err := f.sendRPC(f.t, carol, os.Expand("reserveSmallFile "+smallFile, f.requestVariableValue))
	require.NoError(f.t, err)
	var response hdfspb.ReserveSmallFileResponse
	require.NoError(f.t, response.UnmarshalVT(body))
	require.NotNil(f.t, response.Block)
	f.values["blockID"] = fmt.Sprint(response.Block.B.GetBlockId())
}

func (f *fixture) appendToFiles() {
	for _, inode := range []string{"file", "source"} {
		w, err := f.Client().Append(f.t.Context(), f.values[inode], client.AppendOptions{})
		require.NoError(f.t, err)
		_, err = w.Write([]byte("data"))
		require.NoError(f.t, err)
		require.NoError(f.t, w.Close())
	}
}

func (f *fixture) setXAttr(inode string, space dfs.XAttrNamespace, name string) {
	x := dfs.XAttr{Space: space, Name: name}
	require.NoError(f.t, f.nn.SetXAttr(f.t.Context(), asSuperuser, f.values[inode], x, dfs.XAttrCreate))
}

func (f *fixture) setUserAndTrustedXAttrs() {
	f.setXAttr("dir", dfs.XAttrUser, "a")
	f.setXAttr("dir", dfs.XAttrTrusted, "a")
}

func (f *fixture) makeUnreadableBySuperuser() {
	f.setXAttr("file", dfs.XAttrSecurity, "hdfs.unreadable.by.superuser")
	f.chmod("file", 0o700)
}

func (f *fixture) createSnapshot() {
	require.NoError(f.t, f.nn.AllowSnapshot(f.t.Context(), asSuperuser, f.values["dir"]))
	_, err := f.nn.CreateSnapshot(f.t.Context(), asAlice, f.values["dir"], "s")
	require.NoError(f.t, err)
}

// createUnreadableDirInSnapshot creates an unreadable directory that exists only in a snapshot.
func (f *fixture) createUnreadableDirInSnapshot() {
	f.chmod("sub", 0)
	f.createSnapshot()
	_, err := f.nn.Delete(f.t.Context(), asSuperuser, f.values["sub"], true)
	require.NoError(f.t, err)
}

func (f *fixture) setECPolicy() {
	require.NoError(f.t, f.Client().SetECPolicy(f.t.Context(), f.values["dir"], "RS-6-3-1024k"))
}

func (f *fixture) createEncryptionZone() {
	require.NoError(f.t, f.Client().Admin().CreateEncryptionZone(f.t.Context(), f.values["zone"], "key"))
}

func (f *fixture) issueDelegationToken() {
	_, body := f.sendHTTPRequest(f.t, http.MethodGet, "http://"+f.HTTPAddr()+"/webhdfs/v1/?op=GETDELEGATIONTOKEN&renewer=alice&user.name=alice", "")
	var response struct{ Token struct{ URLString string } }
	require.NoError(f.t, json.Unmarshal(body, &response))
	issued, err := token.ParseURLString(response.Token.URLString)
	require.NoError(f.t, err, "%s", body)
	f.values["token"] = response.Token.URLString
	f.values["tokenMessage"] = fmt.Sprintf(
		`identifier:"%s" password:"%s" kind:"" service:""`,
		escapeProtoText(issued.Identifier),
		escapeProtoText(issued.Password),
	)
}

// escapeProtoText escapes raw for use in a protobuf text format string.
func escapeProtoText(raw []byte) string {
	var text strings.Builder
	for _, b := range raw {
		fmt.Fprintf(&text, `\x%02x`, b)
	}
	return text.String()
}
