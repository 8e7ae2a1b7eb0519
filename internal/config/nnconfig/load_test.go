package nnconfig_test

import (
	"log/slog"
	"testing"

	"github.com/stretchr/testify/require"

	"redoubt/internal/config"
	"redoubt/internal/site"
)

var log = slog.New(slog.DiscardHandler)

func emptyEnvLookup(string) (string, bool) { return "", false }

// mustLoadConf loads the given KEY=VALUE settings, without reading any file.
func mustLoadConf(t *testing.T, overrides ...string) *config.Conf {
	conf, err := config.Load(site.Sources{Set: overrides, LookupEnv: emptyEnvLookup},
		config.NameNode, config.DataNode)
	require.NoError(t, err)
	return conf
}
