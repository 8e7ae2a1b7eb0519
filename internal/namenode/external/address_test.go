package external

import (
	"net"
	"strconv"
	"testing"

	"github.com/stretchr/testify/require"
)

func TestParseAddress(t *testing.T) {
	a, err := ParseAddress("HDFS.example:8021")
	require.NoError(t, err)
	require.Equal(t, Address{"hdfs.example", 8021}, a)
	for text, want := range map[string]string{
		"localhost":             "is not HOST:PORT",
		"localhost:0":           "is not HOST:PORT",
		"localhost:65536":       "is not HOST:PORT",
		"hdfs://localhost:8021": "is not HOST:PORT",
		":8021":                 "want a host name or an IPv4 address",
		"0.0.0.0:8021":          "want a host name or an IPv4 address",
		"[::1]:8021":            "want a host name or an IPv4 address",
		"name_node:8021":        "want a host name or an IPv4 address", // Java's URI parser rejects it
	} {
		_, err := ParseAddress(text)
		require.ErrorContains(t, err, want, text)
	}
}

func TestSpellingsDifferAndLeadToTheSamePort(t *testing.T) {
	for _, host := range []string{"localhost", "127.0.0.1", "nn-1.example"} {
		a := Address{host, 8021}
		require.Equal(t, a, a.respell(0))
		seen := map[string]bool{}
		for n := range 16 {
			spelled := a.respell(n).String()
			require.False(t, seen[spelled], spelled)
			seen[spelled] = true
			if host == "nn-1.example" {
				parsed, err := ParseAddress(spelled)
				require.NoError(t, err)
				require.Equal(t, a, parsed)
				continue
			}
			resolved, err := net.ResolveTCPAddr("tcp4", spelled)
			require.NoError(t, err)
			require.Equal(t, "127.0.0.1:"+strconv.Itoa(int(a.Port)), resolved.String())
		}
	}
}
