package keyserver

import (
	"log/slog"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	_ "redoubt/internal/test/hermetic"
)

func TestACLsAreReloaded(t *testing.T) {
	w := &aclWatcher{name: ACLFile, log: slog.New(slog.DiscardHandler)}
	after := func(text string) *ACLs {
		w.readFile = func(string) ([]byte, error) { return []byte(text), nil }
		w.checked = time.Time{}
		return w.currentACLs()
	}
	allow := func(user string) string {
		return `<configuration><property name="hadoop.kms.acl.GET" value="` + user + `"/></configuration>`
	}
	first := after(allow("ann"))
	second := after(allow("bob"))
	require.NotEqual(t, first, second)
	for _, half := range []string{"", "<configuration><property>"} {
		require.Same(t, second, after(half), "a file that is half written changes nothing")
	}
}
