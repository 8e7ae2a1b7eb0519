package fetchdt

import (
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"redoubt/dfs"
	"redoubt/internal/commands/cli"
	"redoubt/internal/security/kms"
	"redoubt/internal/security/token"
	_ "redoubt/internal/test/hermetic"
)

// Fetching, renewing and canceling tokens need Kerberos, so internal/test/webports tests them.

func runCommand(t *testing.T, args ...string) (code int, stdout, stderr string) {
	var out, errOut strings.Builder
	code = Run(t.Context(), &cli.Env{Stdout: &out, Stderr: &errOut, User: "alice", Dir: "/"}, args)
	return code, out.String(), errOut.String()
}

func writeTokenFile(t *testing.T, tokens ...dfs.Token) string {
	file := filepath.Join(t.TempDir(), "tokens")
	require.NoError(t, os.WriteFile(file, token.EncodeTokenFile(tokens), 0o600))
	return file
}

func TestUsageErrors(t *testing.T) {
	for _, args := range [][]string{
		{},
		{"one", "two"},
		{"--renew", "--cancel", "file"},
		{"--renewer", "bob", "--print", "file"},
		{"--unknown", "file"},
	} {
		code, stdout, stderr := runCommand(t, args...)
		require.Equal(t, cli.ExitUsage, code, args)
		require.Empty(t, stdout, args)
		require.NotEmpty(t, stderr, args)
	}
}

func TestPrintSkipsTokensOfOtherServices(t *testing.T) {
	id := (&token.Delegation{Owner: "alice", Renewer: "bob"}).Encode()
	yarn := dfs.Token{Kind: "RM_DELEGATION_TOKEN", Service: "rm:8032", Identifier: id}
	hdfs := dfs.Token{Kind: token.KindDelegation, Service: "nn:8020", Identifier: id}
	keys := dfs.Token{Kind: kms.TokenKind, Service: "kms:9600", Identifier: id}

	code, stdout, stderr := runCommand(t, "--print", writeTokenFile(t, hdfs, yarn, keys))
	require.Zero(t, code, stderr)
	require.Regexp(t, `^.*HDFS_DELEGATION_TOKEN owner=alice, renewer=bob.* for nn:8020\n`+
		`.*kms-dt owner=alice, renewer=bob.* for kms:9600\n$`, stdout)

	file := writeTokenFile(t, yarn)
	code, _, stderr = runCommand(t, "--print", file)
	require.Equal(t, cli.ExitFailed, code)
	require.Contains(t, stderr, filepath.ToSlash(file))
}

func TestInvalidTokenDoesNotStopTheOthers(t *testing.T) {
	id := (&token.Delegation{Owner: "alice"}).Encode()
	code, stdout, stderr := runCommand(t, "--print", writeTokenFile(t,
		dfs.Token{Kind: token.KindDelegation, Service: "first:8020", Identifier: id[:3]},
		dfs.Token{Kind: token.KindDelegation, Service: "second:8020", Identifier: id}))
	require.Equal(t, cli.ExitFailed, code)
	require.NotEmpty(t, stderr)
	require.NotContains(t, stdout, "first:8020")
	require.Contains(t, stdout, "second:8020")
}
