package config

import (
	"testing"

	"github.com/stretchr/testify/require"

	"redoubt/internal/site"
)

// An unsupported setting causes no warning if its value asks for what Redoubt does anyway.
func TestNoWarningIfUnsupportedSettingMatchesBehavior(t *testing.T) {
	const key = "dfs.namenode.datanode.registration.ip-hostname-check"
	for value, remarks := range map[string]int{"false": 0, "FALSE": 0, "true": 1} {
		for _, program := range []site.Program{NameNode, DataNode} {
			conf, err := Load(site.Sources{Set: []string{key + "=" + value}}, program)
			require.NoError(t, err)
			require.Len(t, conf.SettingWarnings(), remarks, "%s: %s", program, value)
		}
	}
}
