package control

import "redoubt/dfs"

// DataSecurity holds the data transfer security settings that a NameNode and its DataNodes must
// share.
type DataSecurity struct {
	BlockTokens bool // whether block tokens are on (dfs.block.access.token.enable)
	Encrypt     bool // whether transfers are encrypted (dfs.encrypt.data.transfer)
}

// CheckMatchesDataNode compares the NameNode's settings with a DataNode's. On a mismatch it returns
// dfs.IncorrectVersion, which stops the DataNode.
func (nameNode DataSecurity) CheckMatchesDataNode(dataNode DataSecurity) error {
	const differs = "%s is %v on the NameNode and %v on the DataNode: set the same value on all servers"
	switch {
	case nameNode.BlockTokens != dataNode.BlockTokens:
		return dfs.Errorf(dfs.IncorrectVersion, differs,
			"dfs.block.access.token.enable", nameNode.BlockTokens, dataNode.BlockTokens)
	case nameNode.Encrypt != dataNode.Encrypt:
		return dfs.Errorf(dfs.IncorrectVersion, differs,
			"dfs.encrypt.data.transfer", nameNode.Encrypt, dataNode.Encrypt)
	}
	return nil
}
