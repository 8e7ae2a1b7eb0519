package audit

import (
	"bytes"
	"log/slog"
	"net/netip"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"redoubt/dfs"
	"redoubt/internal/protocol"
)

func TestAuditLineFormat(t *testing.T) {
	at := time.Date(2026, 11, 22, 19, 5, 7, 45_000_000, time.UTC)
	perm := Rights{"alice", "staff", 0o1754}
	var lines lineFormatter
	for _, tc := range []struct {
		name string
		c    protocol.Caller
		e    Entry
		want string
	}{
		{"create", protocol.Caller{User: "alice", Addr: netip.MustParseAddr("10.0.0.7")}, Entry{true, "create", "/x", "", perm},
			"allowed=true\tugi=alice (auth:SIMPLE)\tip=/10.0.0.7\tcmd=create\tsrc=/x\tdst=null\tperm=alice:staff:rwxr-xr-T\tproto=rpc"},
		{"proxy, context", protocol.Caller{User: "alice", RealUser: "oozie", Protocol: "webhdfs", Context: "job 7"}, Entry{false, "rename", "/x", "/y", Rights{}},
			"allowed=false\tugi=alice (auth:PROXY) via oozie (auth:SIMPLE)\tip=/127.0.0.1\tcmd=rename\tsrc=/x\tdst=/y\tperm=null\tproto=webhdfs\tcallerContext=job 7"},
		{"no forged lines", protocol.Caller{User: "a\nb\tc"}, Entry{true, "delete", "/x\r\n2026 \"INFO\\", "/\u00e9\u2028\U0001f600\x7f\x01\f\v", Rights{}},
			"allowed=true\tugi=a\\nb\\tc (auth:SIMPLE)\tip=/127.0.0.1\tcmd=delete\tsrc=/x\\r\\n2026 \\\"INFO\\\\\tdst=/\\u00E9\\u2028\\uD83D\\uDE00\\u007F\\u0001\\f\\u000B\tperm=null\tproto=rpc"},
	} {
		got := string(lines.appendLine(nil, at, &tc.c, tc.e))
		require.Equal(t, "2026-11-22 19:05:07,045 INFO FSNamesystem.audit: "+tc.want+"\n", got, tc.name)
	}
}

func TestAppendModeFormatsLikeLs(t *testing.T) {
	for mode, want := range map[dfs.Mode]string{0: "---------", 0o755: "rwxr-xr-x", 0o1777: "rwxrwxrwt", 0o1770: "rwxrwx--T", 0o421: "r---w---x"} {
		require.Equal(t, want, string(AppendPermissionString(nil, mode, 0)))
		require.Equal(t, "d"+want, string(AppendPermissionString(nil, mode, 'd')))
	}
}

func TestAuditLogKeepsEveryLine(t *testing.T) {
	var out bytes.Buffer // needs no lock: it is read only after the audit log is closed
	a := New(&out, slog.New(slog.DiscardHandler))
	var wg sync.WaitGroup
	for range 8 {
		wg.Go(func() {
			for range 2000 {
				a.Add(time.Now(), &protocol.Caller{User: "u"}, Entry{Cmd: "open", Src: "/some/longer/path/to/fill/the/buffer"})
			}
		})
	}
	wg.Wait()
	a.Close()
	a.Add(time.Now(), &protocol.Caller{}, Entry{Cmd: "late"}) // a line added after close is dropped without blocking
	require.Equal(t, 16000, strings.Count(out.String(), "cmd=open"))
	require.Equal(t, 16000, strings.Count(out.String(), "\n"))
	require.Nil(t, New(nil, nil))
	(*Log)(nil).Close()
}
