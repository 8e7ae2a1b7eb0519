//go:build unix

package upgrade

import (
	"testing"

	"github.com/stretchr/testify/require"

	"redoubt/client"
	"redoubt/dfs"
	"redoubt/internal/lab/process"
	"redoubt/internal/site"
	"redoubt/internal/test/realm"
)

func TestUpgradeWithKerberos(t *testing.T) {
	skipUnlessLong(t)
	skipUnlessAll(t)
	old := buildPreviousRelease(t)

	t.Run("three NameNodes", func(t *testing.T) {
		testUpgradeKeepsToken(t, startSecureMachines(t, old, 3))
	})
	t.Run("one NameNode", func(t *testing.T) {
		c := startSecureMachines(t, old, 1)
		testUpgradeKeepsToken(t, c)

		c.hasCopies = true // since the upgrade was finalized
		testLostNameDir(t, c, c.NameNodes[0].Programs, "/old", "/c")
	})
}

// testUpgradeKeepsToken is testUpgrade for a job that got its delegation token from the previous
// release. Its load has no other credentials.
func testUpgradeKeepsToken(t *testing.T, c *cluster) {
	token, err := c.admin.DelegationToken(t.Context(), site.CurrentUser())
	require.NoError(t, err)
	withTicket := c.config.Security
	c.config.Security.Login, c.config.Security.Token = nil, token

	testUpgrade(t, c)

	// The restart reads the token's key in the form that the new feature level stores.
	before := c.describeTree("/old")
	c.Kill()
	c.startAll(c.NameNodes[0].Programs)
	_, err = c.admin.RenewDelegationToken(t.Context(), token)
	require.NoError(t, err)
	job := c.openClient(c.config.NameNodes...)
	require.NoError(t, job.WriteFile(t.Context(), "/job", []byte("x"), client.CreateOptions{}))
	require.Equal(t, before, c.describeTree("/old"))

	c.config.Security = withTicket
}

// startSecureMachines is like startThreeMachines, with Kerberos, block tokens and SASL.
func startSecureMachines(t *testing.T, bin string, nameNodes int) *cluster {
	kdc, superuser := realm.Start(t), site.CurrentUser()
	keytab := kdc.WriteKeytabFile(superuser)
	login, err := client.LoginFromKeytab(kdc.Conf, superuser, keytab)
	require.NoError(t, err)

	// These are the credentials of "namenode recover".
	t.Setenv("KRB5KEYTAB", keytab)
	t.Setenv("KRB5PRINCIPAL", superuser)

	return startThreeMachinesFromConfig(t, process.ClusterConfig{
		NameNodes: nameNodes, Programs: bin,
		Security: client.SecurityConfig{Login: login, Data: dfs.ProtectAuthentication},
		Settings: []string{
			"hadoop.security.authentication=kerberos",
			"hadoop.security.auth_to_local=RULE:[2:$1]([nd]n)s/.*/" + superuser + "/ DEFAULT",
			"redoubt.kerberos.conf=" + kdc.Conf,
			"dfs.namenode.kerberos.principal=nn/localhost@" + realm.Name,
			"dfs.namenode.keytab.file=" + kdc.WriteKeytabFile("nn/localhost"),
			"dfs.datanode.kerberos.principal=dn/localhost@" + realm.Name,
			"dfs.datanode.keytab.file=" + kdc.WriteKeytabFile("dn/localhost"),
			"dfs.block.access.token.enable=true",
			"dfs.data.transfer.protection=authentication",
			"hadoop.http.authentication.kerberos.keytab=" + kdc.WriteKeytabFile("HTTP/127.0.0.1"),
			"hadoop.http.authentication.kerberos.endpoint.whitelist=/metrics",
		},
	})
}
