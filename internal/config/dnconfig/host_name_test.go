package dnconfig

import (
	"context"
	"log/slog"
	"os"
	"slices"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"redoubt/internal/site"
)

// hostsFile is a fake resolver. Its elements are lines of /etc/hosts: ADDRESS NAME ALIAS...
type hostsFile []string

func (h hostsFile) LookupHost(_ context.Context, host string) ([]string, error) {
	for _, line := range h {
		if fields := strings.Fields(line); slices.Contains(fields[1:], host) {
			return fields[:1], nil
		}
	}
	return nil, os.ErrNotExist
}

func (h hostsFile) LookupAddr(_ context.Context, addr string) ([]string, error) {
	for _, line := range h {
		if fields := strings.Fields(line); fields[0] == addr {
			return []string{fields[1] + "."}, nil
		}
	}
	return nil, os.ErrNotExist
}

func TestDataNodeRegistersWithCanonicalName(t *testing.T) {
	host, err := os.Hostname()
	require.NoError(t, err)
	original := systemResolver
	t.Cleanup(func() { systemResolver = original })
	conf, err := Load(site.Sources{LookupEnv: func(string) (string, bool) { return "", false }})
	require.NoError(t, err)
	for _, test := range []struct {
		file hostsFile
		want string
	}{
		{hostsFile{"10.0.0.1 node1.example.com " + host}, "node1.example.com"},
		{hostsFile{"127.0.0.1 localhost.localdomain " + host}, host},
		{hostsFile{"10.0.0.2 other.example.com", "10.0.0.1 other.example.com " + host}, host},
		{nil, host},
	} {
		systemResolver = test.file
		cfg, err := ServerConfig(conf, slog.New(slog.DiscardHandler), nil)
		require.NoError(t, err)
		require.Equal(t, test.want, cfg.DataNode.Address.Host, test.file)
	}
}
