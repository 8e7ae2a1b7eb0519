package server

import (
	"testing"

	"github.com/stretchr/testify/require"

	"redoubt/client"
)

func TestWebHDFSRoutesOnlyToKnownServers(t *testing.T) {
	reported := []string{"0.0.0.0:8020"}
	cfg := &Config{Routers: []string{"router:8020"}, NameNodeAliases: []string{"ns"}}
	r := newWebHDFSRoutes(cfg, client.Config{NameNodes: []string{"nn:8021", "nn2:9000"}}, func() []string { return reported })
	defer r.close()
	r.resolve = func(host string) ([]string, error) {
		return map[string][]string{
			"router": {"10.0.0.9"}, "router.example.com": {"10.0.0.9"},
			"nn2": {"10.0.0.2"}, "nn2.example.com": {"10.0.0.2"},
		}[host], nil
	}
	for _, address := range []string{"ns", "nn:8021", "10.7.7.7:8020", "localhost:9000", "nn2.example.com:9000"} {
		clients, err := r.clientPoolForRPCAddress(address)
		require.NoError(t, err, address)
		require.Same(t, r.own, clients, address)
	}
	for _, address := range []string{"router:8020", "router.example.com:8020"} {
		clients, err := r.clientPoolForRPCAddress(address)
		require.NoError(t, err, address)
		require.Same(t, r.routers["router:8020"], clients, address)
	}
	for _, address := range []string{"other-router:8020", "nn2:8888", "localhost:8888", "other-ns"} {
		_, err := r.clientPoolForRPCAddress(address)
		require.ErrorContains(t, err, "redoubt.webhdfs.routers", address)
	}
}
