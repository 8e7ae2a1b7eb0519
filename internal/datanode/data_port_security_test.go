package datanode

import (
	"bytes"
	"context"
	"io"
	"log/slog"
	"net"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"redoubt/blockstore"
	"redoubt/dfs"
	"redoubt/internal/security/datasasl"
	"redoubt/internal/security/token"
	"redoubt/internal/wire/datatransfer"
	"redoubt/internal/wire/netlimit"
	"redoubt/vfs"
)

func TestValidateSecurityConfig(t *testing.T) {
	with := func(levels dfs.Protection) SecurityConfig {
		return SecurityConfig{Tokens: true, Transfer: datasasl.Config{Levels: levels}}
	}
	encrypt := datasasl.Config{Encrypt: true}
	for _, c := range []struct {
		cfg      SecurityConfig
		kerberos bool
		port     uint16
		want     string
	}{
		{SecurityConfig{}, false, 9866, ""},
		{with(0), false, 9866, ""},
		{with(0), true, 1004, ""},
		{with(dfs.ProtectAuthentication), true, 1004, ""},
		{with(dfs.ProtectPrivacy), true, 0, ""},
		{SecurityConfig{Tokens: true, AnyPort: true}, true, 9866, ""},
		{SecurityConfig{Tokens: true, Transfer: encrypt}, true, 9866, ""},
		{SecurityConfig{AnyPort: true}, true, 1004, "set dfs.block.access.token.enable=true"},
		{SecurityConfig{Transfer: encrypt}, false, 9866, "set dfs.block.access.token.enable=true"},
		{with(0), true, 9866, "set dfs.data.transfer.protection"},
		{with(0), true, 0, "set dfs.data.transfer.protection"},
		{with(dfs.ProtectPrivacy), false, 9866, "ignore dfs.data.transfer.protection=privacy without Kerberos"},
		{with(dfs.ProtectPrivacy), true, 1004, "a port above 1023"},
		{SecurityConfig{Transfer: datasasl.Config{AESBits: 200}}, false, 9866, "want 128, 192 or 256"},
	} {
		if err := c.cfg.Validate(c.kerberos, c.port); c.want == "" {
			assert.NoError(t, err, "%+v", c)
		} else {
			assert.ErrorContains(t, err, c.want, "%+v", c)
		}
	}
}

func newBlockKeys() *token.BlockKeys {
	return token.NewBlockTokenIssuer(token.BlockConfig{Enable: true}, 0, 1, time.Now()).Keys(time.Now())
}

// A DataNode signs block tokens with the active NameNode's keys, because other DataNodes might not
// yet have the keys of a newly started standby.
func TestTokensUseActiveNameNodeKeys(t *testing.T) {
	g := newDataPortSecurity(SecurityConfig{Tokens: true}, "dn", slog.New(slog.DiscardHandler))
	first := newBlockKeys()
	second := newBlockKeys()
	signer := func() int32 {
		b, err := token.ParseBlockIdentifier(g.signBlockToken(1, token.ModeRead).Identifier)
		require.NoError(t, err)
		return b.KeyID
	}
	assert.Nil(t, g.signBlockToken(1, token.ModeRead))
	g.updateBlockKeys("first", "BP", first, true)
	g.updateBlockKeys("second", "BP", second, false)
	assert.Equal(t, first.Current.ID, signer())
	g.updateBlockKeys("second", "BP", nil, true)
	assert.Equal(t, second.Current.ID, signer())
	assert.Equal(t, first.Current.ID, g.currentBlockKeyID("first"))
}

func TestUnauthenticatedPeersAreRejected(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var log bytes.Buffer
		g := newDataPortSecurity(
			SecurityConfig{Tokens: true, Transfer: datasasl.Config{Levels: dfs.ProtectPrivacy}},
			"dn",
			slog.New(slog.NewTextHandler(&log, nil)),
		)
		g.updateBlockKeys("nn", "BP", newBlockKeys(), true)
		connect := func() net.Conn {
			near, far := net.Pipe()
			go func() {
				_, err := g.Accept(far, 9866)
				assert.Error(t, err)
				_ = far.Close()
			}()
			return near
		}
		began := time.Now()
		_, err := connect().Read(make([]byte, 1))
		assert.Equal(t, io.EOF, err)
		assert.Equal(t, saslHandshakeTimeout, time.Since(began), "a silent peer")

		for range 100 {
			resp, err := datatransfer.NewConn(connect()).Call(&datatransfer.ReadRequest{})
			require.NoError(t, err)
			require.ErrorContains(t, resp.Err(), "dfs.data.transfer.protection=privacy")
		}
		require.NoError(t, connect().Close())
		synctest.Wait()
		assert.Equal(t, map[string]int64{"handshake": 101}, g.Rejections())
		assert.Equal(t, netlimit.LinesPerSecond, strings.Count(log.String(), "access denied"))

		// The handshake must fail if a client names a rogue server on a privileged port as the next
		// DataNode.
		near, _ := net.Pipe()
		ctx, cancel := context.WithTimeout(t.Context(), time.Second)
		defer cancel()
		_, err = g.clientSASLHandshake(ctx, near, "10.0.0.9:1004")
		assert.Error(t, err)
	})
}

func TestDataNodeMayRequestATransferWithBlockTokens(t *testing.T) {
	nn := startFakeNameNode(t, "127.0.0.1:0")
	nn.updateStateAndWakeWaiters(func() { nn.blockKeys = newBlockKeys() })
	start := func() *testDataNode {
		cfg := newTestDataNodeConfig(vfs.NewMem(), nn.addr)
		cfg.Data = SecurityConfig{Tokens: true, Transfer: datasasl.Config{Levels: dfs.ProtectPrivacy}}
		return startTestDataNode(t, cfg)
	}
	source, primary := start(), start()
	replica, err := source.state.store.WriteReplica(
		blockstore.CreateOptions{Block: newBlockWithUniqueID()}, randomBytes(1000, 1), nil)
	require.NoError(t, err)

	from := source.ID()
	require.NoError(t, primary.requestTransfer(t.Context(), transferAddr(&from), replica.Block, primary.asCommandTarget()))
	copied, err := primary.state.store.Lookup(replica.Block.ID)
	require.NoError(t, err)
	require.Equal(t, replica.Block, copied.Block)
}

// A token for one internal block, or for another group, must not grant access to the DataNode's
// local internal blocks.
func TestBlockGroupChecksumNeedsAllTokens(t *testing.T) {
	g := newDataPortSecurity(SecurityConfig{Tokens: true}, "dn", slog.New(slog.DiscardHandler))
	g.updateBlockKeys("nn", "BP", newBlockKeys(), true)
	const id = dfs.StripedBit + 32
	q := &datatransfer.GroupChecksumRequest{
		Group: datatransfer.BlockRef{PoolID: "BP", Block: dfs.Block{ID: id}, Token: g.signBlockToken(id, token.ModeRead)},
		Locations: []datatransfer.InternalBlockLocation{
			{Index: 0, Token: g.signBlockToken(id, token.ModeRead)},
			{Index: 4, Token: g.signBlockToken(id+4, token.ModeRead)},
		},
	}
	require.NoError(t, g.authorizeRequest(q))
	for _, wrong := range []*dfs.Token{nil, g.signBlockToken(id, token.ModeRead), g.signBlockToken(id+4, token.ModeWrite)} {
		q.Locations[1].Token = wrong
		require.Error(t, g.authorizeRequest(q))
	}
	q.Locations, q.Group.Token = q.Locations[:1], nil
	require.Error(t, g.authorizeRequest(q))
}
