package dnconfig_test

import (
	"log/slog"
	"testing"

	"github.com/stretchr/testify/require"

	"redoubt/internal/config"
	"redoubt/internal/config/dnconfig"
	"redoubt/internal/datanode/server"
	"redoubt/internal/site"
)

var log = slog.New(slog.DiscardHandler)

func emptyEnvLookup(string) (string, bool) { return "", false }

// mustLoadConf loads the given KEY=VALUE settings, without reading any file.
func mustLoadConf(t *testing.T, overrides ...string) *config.Conf {
	conf, err := dnconfig.Load(site.Sources{Set: overrides, LookupEnv: emptyEnvLookup})
	require.NoError(t, err)
	return conf
}

func loadDataNodeConfig(t *testing.T, overrides ...string) (server.Config, error) {
	return dnconfig.ServerConfig(mustLoadConf(t, overrides...), log, nil)
}
