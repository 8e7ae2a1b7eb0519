package datanode

import (
	"errors"
	"fmt"

	"redoubt/internal/security/datasasl"
)

// SecurityConfig configures the protection of the data transfer port. The zero value disables it.
type SecurityConfig struct {
	Tokens   bool // require block tokens (dfs.block.access.token.enable)
	Protobuf bool // value of dfs.block.access.token.protobuf.enable
	Transfer datasasl.Config
	// AnyPort allows a DataNode with Kerberos to use an unprivileged data port without SASL
	// (ignore.secure.ports.for.testing).
	AnyPort bool
}

// Validate returns an error for each setting that is ineffective or insecure on the data port.
func (c *SecurityConfig) Validate(usesKerberos bool, dataPort uint16) error {
	var errs []error
	need := func(ok bool, format string, args ...any) {
		if !ok {
			errs = append(errs, fmt.Errorf("datanode: "+format, args...))
		}
	}
	t := &c.Transfer
	low := dataPort != 0 && datasasl.IsPrivilegedPort(dataPort) // port 0 selects an ephemeral port
	need(c.Tokens || !usesKerberos, "with Kerberos a DataNode needs block tokens, or any client could read any block: set dfs.block.access.token.enable=true")
	need(c.Tokens || !t.Encrypt, "dfs.encrypt.data.transfer takes its keys from block tokens: set dfs.block.access.token.enable=true")
	need(
		t.AESBits == 0 || t.AESBits == 128 || t.AESBits == 192 || t.AESBits == 256,
		"dfs.encrypt.data.transfer.cipher.key.bitlength is %d: want 128, 192 or 256",
		t.AESBits,
	)
	if t.Encrypt {
		return errors.Join(errs...)
	}
	need(
		usesKerberos || t.Levels == 0,
		"Hadoop's clients ignore %s without Kerberos: set hadoop.security.authentication=kerberos, or dfs.encrypt.data.transfer=true",
		t.SettingThatRequiresHandshake(),
	)
	need(
		!low || !t.RequiresSecurityLayer(),
		"clients skip %s on the data port %d: give dfs.datanode.address a port above 1023, or set dfs.encrypt.data.transfer=true",
		t.SettingThatRequiresHandshake(),
		dataPort,
	)
	need(!usesKerberos || t.Levels != 0 || low || c.AnyPort,
		"with Kerberos a DataNode must authenticate itself on its data port: set dfs.data.transfer.protection, or give dfs.datanode.address a port below 1024")
	return errors.Join(errs...)
}
