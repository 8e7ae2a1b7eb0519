package namenode

import (
	"fmt"
	"maps"
	"net/netip"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"redoubt/dfs"
)

// FuzzParseHostsFile checks that parsed names contain no white space or comments, and that case and
// line endings do not matter.
func FuzzParseHostsFile(f *testing.F) {
	for _, s := range []string{"", "a\nb\n", "# all of it\n", "A # rest\r\nb:9866", "a b\tc", "#", "\n\n", strings.Repeat("x", 70_000) + "\nlast"} {
		f.Add(s)
	}
	f.Fuzz(func(t *testing.T, text string) {
		set := parseHostsFile(text)
		for name := range set {
			require.NotEmpty(t, name)
			require.Equal(t, []string{name}, strings.Fields(name))
			require.NotContains(t, name, "#")
		}
		words := strings.Join(slices.Collect(maps.Keys(set)), " ")
		require.Equal(t, len(set), len(parseHostsFile(words)),
			"spaces must separate hosts as newlines do")
		require.Equal(t, set, parseHostsFile(strings.ReplaceAll(text, "\n", "\r\n")))
	})
}

func fakeHostResolver(host string) []netip.Addr {
	ip := map[string]string{
		"w1.example.test": "10.0.0.1",
		"alias":           "::ffff:10.0.0.1",
		"w2":              "10.0.0.2",
		"w3":              "127.0.1.1",
	}[host]
	if ip == "" {
		return nil
	}
	return []netip.Addr{netip.MustParseAddr(ip)}
}

// readHostsFromText calls ReadHostLists as if every file named in c contained text.
func readHostsFromText(t *testing.T, c HostsConfig, text string) *HostLists {
	t.Helper()
	c.Resolve = fakeHostResolver
	c.ReadFile = func(string) ([]byte, error) { return []byte(text), nil }
	lists, err := ReadHostLists(&c)
	require.NoError(t, err)
	return lists
}

func TestHostEntriesMatchAnyNameOfMachine(t *testing.T) {
	for _, test := range []struct {
		entry, ip, host string
		match           bool
	}{
		{"w1.example.test", "10.0.0.1", "w1", true},
		{"W1.Example.Test.", "10.0.0.1", "w1", true},
		{"alias", "10.0.0.1", "w1", true},
		{"alias:9866", "10.0.0.1", "w1", true},
		{"alias:0", "10.0.0.1", "w1", true},
		{"alias:9867", "10.0.0.1", "w1", false},
		{"alias", "10.0.0.9", "w9", false},
		{"w2", "10.9.0.2", "w2.other.test", false},
		{"w3", "10.0.0.3", "w3.example.test", true},
		{"w4", "10.0.0.4", "w4.example.test", true},
		{"w4", "10.0.0.4", "w4", true},
		{"10", "10.0.0.4", "10.0.0.4", false},
		{"[2001:DB8:0::1]:9866", "2001:db8::1", "w5", true},
	} {
		t.Run(test.entry+" "+test.host, func(t *testing.T) {
			d := dfs.DataNodeID{IP: test.ip, Host: test.host, XferPort: 9866}
			lists := readHostsFromText(t, HostsConfig{Include: "in", Exclude: "out"}, test.entry)
			require.Equal(t, test.match, lists.IsAllowed(d))
			require.Equal(t, test.match, lists.adminState(d, time.Time{}) == dfs.AdminDecommissioning)

			e := parseEndpoint(test.entry)
			for _, state := range []string{"DECOMMISSIONED", "IN_MAINTENANCE"} {
				text := fmt.Sprintf(`[{"hostName":"other"},{"hostName":%q,"port":%d,"adminState":%q}]`,
					e.host, e.port, state)
				lists = readHostsFromText(t, HostsConfig{Include: "in", JSON: true}, text)
				require.Equal(t, test.match, lists.IsAllowed(d), state)
				require.Equal(t, test.match, lists.adminState(d, time.Time{}) != dfs.AdminNormal, state)
			}
		})
	}
}

func TestUnresolvedHostNamesAreListed(t *testing.T) {
	lists := readHostsFromText(t, HostsConfig{Include: "in", Exclude: "out"}, "alias typo 10.0.0.7")
	require.Equal(t, []string{"typo"}, lists.unresolvedNames())
}

func TestEmptyIncludeFileAdmitsAll(t *testing.T) {
	d := dfs.DataNodeID{IP: "10.0.0.1", Host: "w1"}
	for _, text := range []string{"", " \n\n", "# nobody yet\n"} {
		require.True(t, readHostsFromText(t, HostsConfig{Include: "in"}, text).IsAllowed(d), "%q", text)
	}
	require.False(t, readHostsFromText(t, HostsConfig{Include: "in"}, "typo").IsAllowed(d))
}
