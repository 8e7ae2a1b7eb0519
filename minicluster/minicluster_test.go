package minicluster

import (
	"reflect"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"redoubt/client"
	"redoubt/dfs"
	_ "redoubt/internal/test/hermetic"
)

// Every field of the public Config is copied to the internal cluster configuration.
func TestEveryConfigFieldIsConverted(t *testing.T) {
	var cfg Config
	for i := range reflect.TypeFor[Config]().NumField() {
		field := reflect.ValueOf(&cfg).Elem().Field(i)
		name := reflect.TypeFor[Config]().Field(i).Name
		switch field.Interface().(type) {
		case string:
			field.SetString("x")
		case int, int64, time.Duration:
			field.SetInt(7)
		case bool:
			field.SetBool(true)
		case []dfs.StorageType:
			field.Set(reflect.ValueOf([]dfs.StorageType{1}))
		case map[string]string:
			field.Set(reflect.ValueOf(map[string]string{"key": "value"}))
		default:
			continue // this test has no sample value for Config.Log
		}
		isSameName := func(other string) bool { return strings.EqualFold(other, name) }
		require.False(t, reflect.ValueOf(cfg.toInternalConfig()).FieldByNameFunc(isSameName).IsZero(), name)
	}
	require.Equal(t, []string{"key=value"}, cfg.toInternalConfig().Settings)
}

// Config.Settings take effect, and an invalid setting is named in the error.
func TestSettingsAreAppliedAndValidated(t *testing.T) {
	c := Start(t, Config{DataNodes: 1, Settings: map[string]string{
		"dfs.namenode.fs-limits.max-component-length":               "5",
		"dfs.client.block.write.replace-datanode-on-failure.enable": "never", // invalid, but only for clients
	}})
	_, err := c.Client().Create(t.Context(), "/toolong", client.CreateOptions{})
	require.ErrorContains(t, err, "limit=5")

	_, err = New(t.Context(), Config{Settings: map[string]string{"dfs.replication": "many"}})
	require.ErrorContains(t, err, "dfs.replication")
}
