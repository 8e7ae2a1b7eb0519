package config_test

import (
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"redoubt/internal/config"
	"redoubt/internal/site"
)

func writeFile(t *testing.T, dir, name, content string) string {
	file := filepath.Join(dir, name)
	require.NoError(t, os.WriteFile(file, []byte(content), 0o600))
	return file
}

// credentialProviderURI returns the URI of a credential store written by Hadoop. Its password is
// open-sesame.
func credentialProviderURI(t *testing.T, prefix string) string {
	file, err := filepath.Abs("../security/jceks/testdata/mixed.jceks")
	require.NoError(t, err)
	return prefix + "/" + strings.TrimPrefix(filepath.ToSlash(file), "/")
}

func TestTLSPasswordsFromCredentialProviders(t *testing.T) {
	const (
		path         = "hadoop.security.credential.provider.path"
		passwordFile = "hadoop.security.credstore.java-keystore-provider.password-file"
	)
	uri := credentialProviderURI(t, "jceks://file")
	for name, c := range map[string]struct {
		core, ssl string // properties of the core and SSL configuration files
		env       string // value of HADOOP_CREDSTORE_PASSWORD
		want      string // expected passwords, as "keystore password,key password"
		err       string
	}{
		"no provider":    {want: "clear,"},
		"core-site.xml":  {core: formatPropertiesAsXML(path, uri), env: "open-sesame", want: "store-secret,key-secret"},
		"ssl-server.xml": {ssl: formatPropertiesAsXML(path, uri, passwordFile, "store.txt"), want: "store-secret,key-secret"},
		"both files": {core: formatPropertiesAsXML(path, credentialProviderURI(t, "localjceks://file@")),
			ssl: formatPropertiesAsXML(path, "jceks://file/none/there"), env: "open-sesame", want: "store-secret,key-secret"},
		"unusable providers": {core: formatPropertiesAsXML(path, "jceks://hdfs@nn/s3.jceks, user:///"), want: "clear,"},
		"no fallback":        {core: formatPropertiesAsXML("hadoop.security.credential.clear-text-fallback", "false"), want: ","},
		"wrong password":     {core: formatPropertiesAsXML(path, uri), err: "set HADOOP_CREDSTORE_PASSWORD"},
		"no password file":   {core: formatPropertiesAsXML(path, uri, passwordFile, "none.txt"), err: "no file none.txt"},
	} {
		t.Run(name, func(t *testing.T) {
			dir := t.TempDir()
			c.ssl += formatPropertiesAsXML("ssl.server.keystore.location", "/server.jks", "ssl.server.keystore.password", "clear")
			writeFile(t, dir, "core-site.xml", "<configuration>"+c.core+"</configuration>")
			writeFile(t, dir, "ssl-server.xml", "<configuration>"+c.ssl+"</configuration>")
			writeFile(t, dir, "store.txt", "open-sesame\n")
			env := func(name string) (string, bool) {
				if name == "HADOOP_CREDSTORE_PASSWORD" && c.env != "" {
					return c.env, true
				}
				return "", false
			}
			conf, err := config.Load(site.Sources{Dirs: []string{dir}, LookupEnv: env}, config.NameNode)
			require.NoError(t, err)
			cfg, err := conf.ServerCertConfig()
			if c.err != "" {
				require.ErrorContains(t, err, c.err)
				return
			}
			require.NoError(t, err)
			require.Equal(t, c.want, cfg.Identity.Password+","+cfg.Key.Password)
		})
	}
}
