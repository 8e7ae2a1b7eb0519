package permissions

import (
	"errors"
	"fmt"
	"io"
	"maps"
	"net/http"
	"os"
	"slices"
	"strings"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
	"google.golang.org/protobuf/encoding/prototext"
	"google.golang.org/protobuf/proto"

	"redoubt/dfs"
	"redoubt/internal/minicluster"
	"redoubt/internal/protocol"
	_ "redoubt/internal/test/hermetic"
	"redoubt/internal/web/webhdfs"
	"redoubt/internal/wire/hadooprpc"
	"redoubt/internal/wire/hdfspb"
)

// The test users. Alice owns all test files and directories, Bob is a member of the group that owns
// them, and Eve is unrelated.
const (
	alice     = "alice"
	bob       = "bob"
	eve       = "eve"
	carol     = "carol" // makes calls only to set up a test case
	superuser = "admin"
	nobody    = "nobody" // a user that never makes a call
)

// modeShift maps each test user to the bit offset of the rwx bits that apply to that user.
var modeShift = map[string]int{alice: 6, bob: 3, eve: 0}

// The RPC methods are enumerated in TestEveryRegisteredMethodEnforcesItsPermission.
func TestPermissionTableCoversEveryWebHDFSOperation(t *testing.T) {
	webOps := map[string]bool{}
	for _, op := range operations {
		if op.web != "" {
			words := strings.Fields(op.web)
			name, _, _ := strings.Cut(words[2], "&")
			webOps[words[0]+" "+name] = true
		}
	}
	assert.Equal(t, webhdfs.OperationNames(), slices.Sorted(maps.Keys(webOps)))
}

func TestOperationsRequireHDFSPermissions(t *testing.T) {
	c := startCluster(t)
	for _, op := range operations {
		if op.rpc != "" {
			t.Run(strings.Fields(op.rpc)[0], func(t *testing.T) { c.checkOperationPermissions(t, op, op.rpc, c.callRPC) })
		}
		if op.web != "" {
			t.Run(strings.Fields(op.web)[2], func(t *testing.T) { c.checkOperationPermissions(t, op, op.web, c.callWebHDFS) })
		}
	}
}

// HDFS lets every user list corrupt files. Under Kerberos that would reveal names in private
// directories.
func TestKerberosRestrictsListCorruptFileBlocks(t *testing.T) {
	c := minicluster.Start(t, minicluster.Config{Datanodes: -1})
	_, _, err := c.NameNode().CorruptFiles(&protocol.Caller{User: eve, Auth: &protocol.AuthInfo{Method: protocol.AuthKerberos}}, "/", "")
	require.True(t, dfs.Is(err, dfs.Permission), "%v", err)
}

// checkOperationPermissions tests one operation with each required permission withheld, then with
// all granted. Denied calls change nothing, so each user's calls share one fixture.
func (c *testCluster) checkOperationPermissions(t *testing.T, op operation, request string, send func(t *testing.T, user, request string) error) {
	var f *fixture
	call := func(user string) error {
		return send(t, user, os.Expand(request, f.requestVariableValue))
	}
	denied := func(user, reason string) {
		assert.ErrorContains(t, call(user), "AccessControlException", "%s: %s %s", request, user, reason)
	}
	allowed := func(user string) {
		err := call(user)
		if op.wantErr == "" {
			assert.NoError(t, err, "%s: %s", request, user)
		} else {
			assert.ErrorContains(t, err, op.wantErr, "%s: %s", request, user)
		}
	}

	if op.onlyUser != "" {
		f = c.newFixture(t, request, op.setup)
		for _, user := range []string{alice, bob, eve, superuser} {
			if user != op.onlyUser {
				denied(user, "is not "+op.onlyUser)
			}
		}
		if op.onlyUser != nobody {
			allowed(op.onlyUser)
		}
		return
	}

	needs := parseRequiredPermissions(op.needs)
	for user, shift := range modeShift {
		f = c.newFixture(t, request, op.setup)
		if op.owner != "" && user != alice {
			denied(user, "does not own "+op.owner)
			continue
		}
		required := needs
		if op.ownerExempt && user == alice {
			required = nil
		}
		for inode, bits := range required {
			for _, bit := range []dfs.Mode{4, 2, 1} {
				if bits&bit != 0 {
					f.chmod(inode, 0o777&^(bit<<shift))
					denied(user, fmt.Sprintf("lacks the permission %d on %s", bit, inode))
				}
			}
			f.chmod(inode, 0o777)
		}
		if op.sticky != "" && user != alice {
			f.chmod(op.sticky, 0o777|dfs.Sticky)
			denied(user, "meets the sticky bit of "+op.sticky)
		}
		for _, inode := range f.inodes {
			mode := required[inode] << shift
			if inode == op.sticky && user == alice {
				mode |= dfs.Sticky
			}
			f.chmod(inode, mode)
		}
		allowed(user)
	}

	f = c.newFixture(t, request, op.setup)
	for _, inode := range f.inodes {
		f.chmod(inode, 0)
	}
	allowed(superuser)
}

// parseRequiredPermissions parses text such as "parent:wx file:r" into permission bits by inode
// name.
func parseRequiredPermissions(text string) map[string]dfs.Mode {
	needs := map[string]dfs.Mode{}
	for need := range strings.FieldsSeq(text) {
		inode, letters, _ := strings.Cut(need, ":")
		for _, letter := range letters {
			needs[inode] |= 1 << strings.IndexRune("xwr", letter)
		}
	}
	return needs
}

func (c *testCluster) callRPC(t *testing.T, user, request string) error {
	response, err := c.sendRPC(t, user, request)
	switch name := strings.Fields(request)[0]; {
	case err != nil:
		return err
	case name == "getBatchedListing" && strings.Contains(string(response), "Exception"):
		return fmt.Errorf("%q", response) // getBatchedListing reports errors inside its response
	case name == "reserveSmallFile" && len(response) == 0, name == "commitSmallFile" && string(response) == "\x08\x00":
		return errors.New("declined, which these methods do in place of an AccessControlException")
	}
	return nil
}

// sendRPC calls a method of ClientProtocol as user, and returns the encoded response.
func (c *testCluster) sendRPC(t *testing.T, user, request string) ([]byte, error) {
	name, text, _ := strings.Cut(request, " ")
	var message proto.Message = new(hdfspb.SmallFileRequest)
	for _, method := range hdfspb.ClientMethods() {
		if method.Name == name {
			message = method.Request()
		}
	}
	require.NoError(t, prototext.UnmarshalOptions{AllowPartial: true}.Unmarshal([]byte(text), message))
	body, err := proto.MarshalOptions{AllowPartial: true}.Marshal(message)
	require.NoError(t, err)
	return c.conns[user].CallBytes(t.Context(), hadooprpc.Target{Protocol: hdfspb.ClientProtocol, Version: 1, Method: name}, body)
}

// callWebHDFS sends a WebHDFS request as user, following any redirect to a DataNode.
func (c *testCluster) callWebHDFS(t *testing.T, user, request string) error {
	words := strings.Fields(request)
	url := "http://" + c.HTTPAddr() + webhdfs.Prefix + words[1] + "?op=" + words[2] + "&user.name=" + user
	status, body := c.sendHTTPRequest(t, words[0], url, "")
	if status >= http.StatusBadRequest {
		return fmt.Errorf("status %d: %s", status, body)
	}
	return nil
}

func (c *testCluster) sendHTTPRequest(t *testing.T, method, url, body string) (int, []byte) {
	req, err := http.NewRequestWithContext(t.Context(), method, url, strings.NewReader(body))
	require.NoError(t, err)
	resp, err := c.http.Do(req)
	require.NoError(t, err)
	defer resp.Body.Close()
	response, err := io.ReadAll(resp.Body)
	require.NoError(t, err)
	return resp.StatusCode, response
}
