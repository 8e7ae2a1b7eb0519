package config_test

import (
	"testing"

	"github.com/stretchr/testify/require"

	"redoubt/client"
	"redoubt/internal/config"
	"redoubt/internal/config/dnconfig"
	"redoubt/internal/datanode/server"
	"redoubt/internal/site"
)

func TestServerAppliesReplacePolicyAndWarnsOfInvalidValue(t *testing.T) {
	const prefix = "dfs.client.block.write.replace-datanode-on-failure."
	c, err := config.Load(site.Sources{Set: []string{prefix + "policy=ALWAYS", prefix + "enable=never"}}, config.DataNode)
	require.NoError(t, err)
	var cfg server.Config
	require.NoError(t, c.FillServer(dnconfig.Bindings, &cfg))
	require.Equal(t, client.ReplaceAlways, cfg.WebHDFS.Write.Replace)
	warnings := c.SettingWarnings()
	require.Len(t, warnings, 1)
	require.Contains(t, warnings[0].Message, "want true or false")
}
