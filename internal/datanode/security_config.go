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
	require := func(ok bool, format string, args ...any) {
		if !ok {
			errs = append(errs, fmt.Errorf("datanode: "+format, args...))
		}
	}

	transfer := &c.Transfer
	isPrivileged := dataPort != 0 && datasasl.IsPrivilegedPort(dataPort) // port 0 selects an ephemeral port
	require(c.Tokens || !usesKerberos,
		"with Kerberos a DataNode needs block tokens, or any client could read any block: "+
			"set dfs.block.access.token.enable=true")
	require(c.Tokens || !transfer.Encrypt,
		"dfs.encrypt.data.transfer takes its keys from block tokens: set dfs.block.access.token.enable=true")
	keyBits := transfer.AESBits
	require(keyBits == 0 || keyBits == 128 || keyBits == 192 || keyBits == 256,
		"dfs.encrypt.data.transfer.cipher.key.bitlength is %d: want 128, 192 or 256", keyBits)
	if transfer.Encrypt {
		return errors.Join(errs...)
	}

	// Without dfs.encrypt.data.transfer, the protection depends on Kerberos and on the port.
	require(usesKerberos || transfer.Levels == 0,
		"Hadoop's clients ignore %s without Kerberos: "+
			"set hadoop.security.authentication=kerberos, or dfs.encrypt.data.transfer=true",
		transfer.SettingThatRequiresHandshake())
	require(!isPrivileged || !transfer.RequiresSecurityLayer(),
		"clients skip %s on the data port %d: "+
			"give dfs.datanode.address a port above 1023, or set dfs.encrypt.data.transfer=true",
		transfer.SettingThatRequiresHandshake(), dataPort)
	require(!usesKerberos || transfer.Levels != 0 || isPrivileged || c.AnyPort,
		"with Kerberos a DataNode must authenticate itself on its data port: "+
			"set dfs.data.transfer.protection, or give dfs.datanode.address a port below 1024")
	return errors.Join(errs...)
}
