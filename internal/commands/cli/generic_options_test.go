package cli

import (
	"io"
	"os"
	"testing"

	"github.com/stretchr/testify/require"

	"redoubt/internal/site"
)

func TestFlagsParse(t *testing.T) {
	f := Flags{Min: 1, Max: 2, Names: []string{"a"}, Valued: []string{"v"}}
	rest, err := f.Parse([]string{"-a", "-v", "x", "--", "-p"})
	require.NoError(t, err)
	require.Equal(t, []string{"-p"}, rest)
	require.True(t, f.Given["a"])
	require.Equal(t, "x", f.Values["v"])
	for _, bad := range [][]string{{}, {"-z", "p"}, {"a", "b", "c"}} {
		_, err := f.Parse(bad)
		require.True(t, IsUsageError(err), "%v", bad)
	}
	rest, err = f.Parse([]string{"-"})
	require.NoError(t, err)
	require.Equal(t, []string{"-"}, rest)
}

func TestGenericOptionsLoadConfiguration(t *testing.T) {
	dir := t.TempDir()
	text := `<configuration><property><name>fs.defaultFS</name><value>hdfs://ns</value></property>
<property><name>dfs.ha.namenodes.ns</name><value>a, b</value></property>
<property><name>dfs.namenode.rpc-address.ns.a</name><value>h1:9</value></property>
<property><name>dfs.namenode.rpc-address.ns.b</name><value>h2</value></property></configuration>`
	require.NoError(t, os.WriteFile(dir+"/core-site.xml", []byte(text), 0o600))
	e, args, err := (&Env{Sources: site.Sources{Dirs: []string{dir}}, Stderr: io.Discard}).ParseGenericOptions([]string{"-D", "a=b", "-Dc=d", "-ls", "-D"})
	require.NoError(t, err)
	require.Equal(t, []string{"-ls", "-D"}, args)
	for key, want := range map[string]string{"a": "b", "c": "d"} {
		got, _ := e.Config.Lookup(key)
		require.Equal(t, want, got)
	}
	for authority, want := range map[string][]string{"ns": {"h1:9", "h2:8020"}, "host": {"host:8020"}} {
		got, err := e.Config.NameNodeRPCAddresses(authority)
		require.NoError(t, err)
		require.Equal(t, want, got)
	}
}

// If HADOOP_CONF_DIR is wrong, a command fails instead of falling back to the default cluster.
func TestBadConfDirDoesNotUseDefaultCluster(t *testing.T) {
	empty := t.TempDir()
	for dir, want := range map[string]string{empty: "has no core-site.xml", empty + "/none": "there is no directory"} {
		env := &Env{Stderr: io.Discard, Sources: site.Sources{LookupEnv: func(name string) (string, bool) { return dir, name == site.ConfDirEnv }}}
		e, _, err := env.ParseGenericOptions(nil)
		if err == nil {
			_, err = e.DefaultURI()
		}
		require.ErrorContains(t, err, want)
		e, _, err = env.ParseGenericOptions([]string{"-fs", "hdfs://nn"})
		if dir != empty {
			require.Error(t, err)
			continue
		}
		require.NoError(t, err)
		u, err := e.DefaultURI()
		require.NoError(t, err)
		require.Equal(t, "nn", u.Authority)
	}
}
