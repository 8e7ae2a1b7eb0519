package config_test

import (
	"bytes"
	"log/slog"
	"os"
	"runtime"
	"testing"

	"github.com/stretchr/testify/require"

	"redoubt/dfs"
	"redoubt/internal/config"
	"redoubt/internal/security/token"
	"redoubt/internal/site"
	"redoubt/internal/test/realm"
)

func TestTokensLoadFromAllSources(t *testing.T) {
	dir := t.TempDir()
	newToken := func(id string) dfs.Token {
		return dfs.Token{Identifier: []byte(id), Password: []byte("p"), Kind: token.KindDelegation, Service: "s"}
	}
	file := func(id string) string {
		return writeFile(t, dir, id, string(token.EncodeTokenFile([]dfs.Token{newToken(id)})))
	}
	text := func(id string) string { return token.EncodeURLString(new(newToken(id))) }
	env := map[string]string{
		"HADOOP_TOKEN_FILE_LOCATION": file("b") + ", " + dir + "/missing,," + file("c"),
		"HADOOP_TOKEN":               text("e") + "," + text("f"),
	}
	conf, err := config.Load(site.Sources{
		Set:       []string{"hadoop.token.files=" + file("a"), "hadoop.tokens=" + text("d")},
		LookupEnv: func(name string) (string, bool) { return env[name], env[name] != "" },
	}, config.Shell)
	require.NoError(t, err)
	tokens, err := conf.LoadTokens()
	require.NoError(t, err)
	order := ""
	for _, found := range tokens {
		order += string(found.Identifier)
	}
	require.Equal(t, "fedcba", order, "the token that Hadoop loads last has precedence")

	env["HADOOP_TOKEN"] = "garbage"
	_, err = conf.LoadTokens()
	require.ErrorContains(t, err, "HADOOP_TOKEN or hadoop.tokens")
}

func TestWorldReadableSecretsAreWarnings(t *testing.T) {
	if runtime.GOOS == "windows" {
		t.Skip("Windows has no file modes")
	}
	r := realm.Start(t)
	keytab := r.WriteFile("keytab", r.Keytab("nn/host", "HTTP/host"))
	secret := r.WriteFile("secret", []byte("a secret that is long enough"))
	conf := mustLoadConf(t, "hadoop.security.authentication=kerberos", "redoubt.kerberos.conf="+r.Conf,
		"dfs.namenode.kerberos.principal=nn/host", "dfs.datanode.kerberos.principal=dn/host",
		"dfs.namenode.keytab.file="+keytab, "hadoop.http.authentication.signature.secret.file="+secret)
	require.Empty(t, conf.KerberosWarnings())

	require.NoError(t, os.Chmod(keytab, 0o644))
	require.NoError(t, os.Chmod(secret, 0o644))
	security, err := conf.NameNodeSecurity()
	require.NoError(t, err)
	require.NoError(t, security.HTTP.AcceptErr)
	var logged bytes.Buffer
	conf.LogWarnings(slog.New(slog.NewTextHandler(&logged, nil)))
	require.Contains(t, logged.String(), "chmod o-r "+keytab)
	require.Contains(t, logged.String(), "chmod o-r "+secret)
}
