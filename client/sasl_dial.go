package client

import (
	"context"
	"errors"
	"net"
	"time"

	"redoubt/dfs"
	"redoubt/internal/security/datasasl"
	"redoubt/internal/security/token"
	"redoubt/internal/wire/datatransfer"
	"redoubt/internal/wire/hdfspb"
)

// dialDatanode opens a new connection to a DataNode, with the SASL protection or encryption that
// the NameNode and the configuration require. The handshake uses blockToken; later operations on
// the connection carry their own tokens.
func (c *Client) dialDatanode(
	ctx context.Context, node *dfs.DataNodeID, blockToken *dfs.Token,
) (*datatransfer.Conn, error) {
	want := datasasl.Config{Levels: c.cfg.Security.Data, Encrypt: c.cfg.Security.EncryptData}
	if blockToken == nil && (want.Encrypt || want.Levels != 0) {
		return nil, dfs.Errorf(
			dfs.Authentication,
			"this client has %s, but the NameNode issues no block tokens (dfs.block.access.token.enable)",
			want.SettingThatRequiresHandshake(),
		)
	}
	if blockToken == nil { // without block tokens, data transfer is unprotected
		return c.peers.dial(ctx, node, nil)
	}

	defaults, err := c.ServerDefaults(ctx)
	switch {
	case err != nil:
		return nil, err
	case defaults.EncryptTransfer:
		conn, err := c.dialEncrypted(ctx, node)
		if errors.Is(err, datasasl.ErrUnknownKey) {
			c.dataKey.Store(nil)
			return c.dialEncrypted(ctx, node)
		}
		return conn, err
	case want.Encrypt:
		return nil, dfs.Errorf(dfs.Authentication,
			"this client has dfs.encrypt.data.transfer=true, but the NameNode does not")
	case want.RequiresHandshake(node.XferPort) || want.RequiresSecurityLayer():
		return c.peers.dial(ctx, node, func(conn net.Conn) (net.Conn, error) {
			return datasasl.ConnectWithBlockToken(conn, blockToken, want.Levels)
		})
	}
	return c.peers.dial(ctx, node, nil)
}

func (c *Client) dialEncrypted(ctx context.Context, node *dfs.DataNodeID) (*datatransfer.Conn, error) {
	key := c.dataKey.Load()
	if key == nil || key.Expiry < time.Now().UnixMilli() {
		var resp hdfspb.GetDataEncryptionKeyResponse
		if err := c.names.callClientProtocol(ctx, "getDataEncryptionKey", emptyRequest, &resp); err != nil {
			return nil, err
		}
		wireKey := resp.DataEncryptionKey
		if wireKey == nil {
			return nil, dfs.Errorf(dfs.Authentication,
				"the NameNode has dfs.encrypt.data.transfer=true, but returned no encryption key")
		}

		key = &token.DataKey{
			KeyID:  int32(wireKey.GetKeyId()),
			Pool:   wireKey.GetBlockPoolId(),
			Nonce:  wireKey.Nonce,
			Secret: wireKey.EncryptionKey,
			Expiry: int64(wireKey.GetExpiryDate()),
		}
		c.dataKey.Store(key)
	}

	return c.peers.dial(ctx, node, func(conn net.Conn) (net.Conn, error) {
		return datasasl.ConnectWithEncryptionKey(conn, key)
	})
}
