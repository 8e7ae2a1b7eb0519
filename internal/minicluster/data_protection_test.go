package minicluster_test

import (
	"bytes"
	"io"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"redoubt/client"
	"redoubt/dfs"
	"redoubt/internal/minicluster"
	"redoubt/internal/wire/hadooprpc"
	"redoubt/internal/wire/hdfsconv"
	"redoubt/internal/wire/hdfspb"
)

const withAES = "dfs.encrypt.data.transfer.cipher.suites=AES/CTR/NoPadding"

func tryReadFile(t testing.TB, cl *client.Client, path string) ([]byte, error) {
	f, err := cl.Open(t.Context(), path)
	if err != nil {
		return nil, err
	}
	defer f.Close()
	return io.ReadAll(f)
}

// The test uses real sockets and a large file, to catch any use of sendfile that would bypass data
// transfer protection.
func TestReadWriteAtEveryProtectionLevel(t *testing.T) {
	t.Parallel()
	c := startCluster(
		t,
		minicluster.Config{Secure: true, Datanodes: 2, Settings: []string{"dfs.data.transfer.protection=authentication,integrity,privacy", withAES}},
	)
	with := func(change func(*client.SecurityConfig)) *client.Client {
		cfg, err := c.ClientConfig(c.User())
		require.NoError(t, err)
		cfg.Read.Attempts, cfg.Write.Retries = 1, 1
		change(&cfg.Security)
		cl, err := client.Open(cfg)
		require.NoError(t, err)
		t.Cleanup(func() { assert.NoError(t, cl.Close()) })
		return cl
	}
	for _, level := range []dfs.Protection{dfs.ProtectAuthentication, dfs.ProtectIntegrity, dfs.ProtectPrivacy} {
		cl := with(func(s *client.SecurityConfig) { s.Data = level })
		for name, data := range map[string][]byte{"/short": randomBytes(100), "/short2": randomBytes(200), "/long": randomBytes(600 << 10)} {
			writeFile(t, cl, name+level.String(), data)
			got, err := tryReadFile(t, cl, name+level.String())
			require.NoError(t, err)
			require.True(t, bytes.Equal(data, got))
		}
	}
	assert.Empty(t, c.DataNode(0).DataNode().TokenChecker().Rejections())
	_, err := tryReadFile(t, with(func(s *client.SecurityConfig) { s.Data = 0 }), "/shortprivacy")
	assert.ErrorContains(t, err, "This DataNode has dfs.data.transfer.protection=")
	_, err = tryReadFile(t, with(func(s *client.SecurityConfig) { s.EncryptData = true }), "/shortprivacy")
	assert.ErrorContains(t, err, "this client has dfs.encrypt.data.transfer=true, but the NameNode does not")
}

// A block token, even the superuser's, authorizes only a few calls on a DataNode's RPC port.
func TestBlockTokenAllowsOnlyLimitedRPCs(t *testing.T) {
	t.Parallel()
	c := startCluster(t, minicluster.Config{Secure: true, Datanodes: 1})
	cl, addr := c.Client(), c.DataNode(0).RPCAddr().String()
	w, err := cl.Create(t.Context(), "/open", client.CreateOptions{})
	require.NoError(t, err)
	_, err = w.Write([]byte("abc"))
	require.NoError(t, err)
	require.NoError(t, w.Flush())
	got, err := tryReadFile(t, cl, "/open")
	require.NoError(t, err)
	assert.Equal(t, "abc", string(got))
	located, err := cl.BlockLocations(t.Context(), "/open", 0, 1)
	require.NoError(t, err)
	b := located.Last
	login, err := c.Login("alice")
	require.NoError(t, err)
	defer login.Close()

	call := func(auth hadooprpc.Credentials, protocol, method string, id dfs.BlockID) error {
		conn, err := hadooprpc.Dial(t.Context(), addr, hadooprpc.Options{User: "anybody", Auth: &auth, Protocol: hdfspb.ClientDatanodeProtocol})
		if err != nil {
			return err
		}
		defer conn.Close()
		return conn.Call(t.Context(), hadooprpc.Target{Protocol: protocol, Version: 1, Method: method},
			&hdfspb.GetReplicaVisibleLengthRequest{Block: hdfsconv.ExtendedBlockToProto(b.PoolID, dfs.Block{ID: id, GenStamp: b.GenStamp})}, nil)
	}
	const clients, length = hdfspb.ClientDatanodeProtocol, "getReplicaVisibleLength"
	byToken := hadooprpc.Credentials{Token: b.Token}
	assert.NoError(t, call(byToken, clients, length, b.ID))
	assert.ErrorContains(t, call(byToken, clients, length, b.ID+1), "doesn't apply to block")
	assert.ErrorContains(t, call(hadooprpc.Credentials{Login: login}, clients, length, b.ID), "No block token was sent")
	assert.ErrorContains(t, call(hadooprpc.Credentials{Token: &dfs.Token{Identifier: b.Token.Identifier}}, clients, length, b.ID), "Mismatched response")
	for method, protocol := range map[string]string{"shutdownDatanode": clients, "getDatanodeInfo": clients, "startReconfiguration": clients,
		"initReplicaRecovery": hdfspb.InterDatanodeProtocol} {
		assert.ErrorContains(t, call(byToken, protocol, method, b.ID), "A block token allows only", method)
	}
	require.NoError(t, w.Close())
}

// A located file status includes a block token only on request, and only if the caller may read the
// file. WebHDFS returns the token too.
func TestLocatedStatusIncludesTokensOnlyIfAllowed(t *testing.T) {
	t.Parallel()
	c := startCluster(t, minicluster.Config{Datanodes: 1, Settings: []string{"dfs.block.access.token.enable=true"}})
	writeFile(t, c.Client(), "/f", []byte("x"))
	require.NoError(t, c.Client().SetPermission(t.Context(), "/f", 0o600))
	status := func(user string, need bool) (identifier []byte, err error) {
		conn, err := hadooprpc.Dial(t.Context(), c.RPCAddr(), hadooprpc.Options{User: user, Protocol: hdfspb.ClientProtocol})
		require.NoError(t, err)
		defer conn.Close()
		var resp hdfspb.FileStatusResponse
		err = conn.Call(t.Context(), hadooprpc.Target{Protocol: hdfspb.ClientProtocol, Version: 1, Method: "getLocatedFileInfo"},
			&hdfspb.GetLocatedFileInfoRequest{Src: new("/f"), NeedBlockToken: &need}, &resp)
		return resp.GetFs().GetLocations().GetLastBlock().GetBlockToken().GetIdentifier(), err
	}
	identifier, err := status(c.User(), true)
	require.NoError(t, err)
	assert.NotEmpty(t, identifier)
	identifier, err = status("mallory", false)
	require.NoError(t, err)
	assert.Empty(t, identifier)
	_, err = status("mallory", true)
	assert.ErrorContains(t, err, "Permission denied")
	assert.Regexp(t, `"blockToken":\{"urlString":"[-\w]{100,}"`, getHTTPPage(t, c, "/webhdfs/v1/f?op=GET_BLOCK_LOCATIONS&user.name="+c.User()))
}

func TestKerberosRequiresDataProtection(t *testing.T) {
	for setting, want := range map[string]string{
		"dfs.block.access.token.enable=false": "set dfs.block.access.token.enable=true",
		"dfs.data.transfer.protection=":       "set dfs.data.transfer.protection",
	} {
		_, err := minicluster.New(t.Context(), minicluster.Config{Secure: true, Datanodes: 1, Settings: []string{setting}})
		assert.ErrorContains(t, err, want)
	}
}
