package minicluster

import (
	"cmp"
	"errors"
	"fmt"
	"io"
	iofs "io/fs"
	"net"
	"os"
	"path/filepath"
	"strings"

	"redoubt/internal/minicluster/kdc"
	"redoubt/internal/security/kerberos"
	"redoubt/vfs"
)

// Realm is the Kerberos realm of a secure cluster.
const Realm = "EXAMPLE.COM"

// realm holds the KDC and Kerberos configuration of a secure cluster. Its files are in the
// cluster's "kerberos" directory.
type realm struct {
	kdc      *kdc.KDC
	dir      string
	conf     *kerberos.Config
	settings []property // server settings that enable security
}

// enableSecurity starts the KDC and applies the security settings to the nodes' configuration, if
// the cluster is configured as secure.
func (c *Cluster) enableSecurity() error {
	if !c.cfg.Secure {
		return nil
	}

	bind := c.cfg.Bind
	err := c.startKerberosRealm()

	// The user's settings come last, so that they override those of the realm.
	var settings []string
	for _, p := range c.realm.settings {
		settings = append(settings, p.Name+"="+p.Value)
	}
	if err == nil {
		err = c.cfg.ApplyHadoopConf(c.cfg.ConfDirs, append(settings, c.cfg.Settings...))
	}
	if err == nil && c.cfg.Bind != bind {
		err = errors.New("dfs.namenode.rpc-bind-host comes too late for the KDC: give the address as --bind")
	}
	if err != nil {
		return fmt.Errorf("minicluster: %w", err)
	}
	return nil
}

// startKerberosRealm starts the KDC and writes keytabs for servers and a few users. Keys survive
// restarts.
func (c *Cluster) startKerberosRealm() (err error) {
	r := &c.realm
	if r.dir, err = filepath.Abs(filepath.Join(c.cfg.Dir, "kerberos")); err != nil {
		return err
	}

	keys, err := os.ReadFile(r.keytabPath("all"))
	if err != nil && !errors.Is(err, iofs.ErrNotExist) {
		return err
	}
	r.kdc, err = kdc.Start(kdc.Config{Realm: Realm, Addr: net.JoinHostPort(c.addrs.bind, "0"), Keys: keys})
	if err != nil {
		return err
	}

	host := strings.ToLower(cmp.Or(c.cfg.Advertise, "localhost"))
	cache, err := r.kdc.TicketCache(c.user)
	if err != nil {
		return err
	}
	files := map[string][]byte{
		r.filePath("krb5.conf"): r.kdc.Krb5Conf(c.addrs.advertisedAddr(addrPort(r.kdc.Addr()))),
		r.filePath("tickets"):   cache,
		r.keytabPath("nn"):      r.kdc.Keytab("nn/" + host),
		r.keytabPath("dn"):      r.kdc.Keytab("dn/" + host),
		r.keytabPath("HTTP"):    r.kdc.Keytab("HTTP/"+host, "HTTP/"+c.addrs.ip),
	}
	for _, user := range []string{c.user, "alice", "bob"} {
		files[r.keytabPath(user)] = r.kdc.Keytab(user)
	}
	if err := r.writeFiles(files); err != nil {
		return err
	}

	r.conf, err = kerberos.ReadConfig(r.filePath("krb5.conf"))
	r.settings = c.serverSecuritySettings(host)
	return err
}

func (r *realm) filePath(name string) string   { return filepath.Join(r.dir, name) }
func (r *realm) keytabPath(name string) string { return r.filePath(name + ".keytab") }

// writeFiles atomically writes the KDC's key database and the given files, as owner-only files.
func (r *realm) writeFiles(files map[string][]byte) error {
	disk := vfs.OS()
	publish := func(name string, content []byte) error {
		return disk.Publish(filepath.ToSlash(name), func(w io.Writer) error {
			_, err := w.Write(content)
			return err
		})
	}

	err := errors.Join(
		disk.MkdirAll(filepath.ToSlash(r.dir)),
		publish(r.keytabPath("all"), r.kdc.ExportKeys()),
	)
	for name, content := range files {
		err = errors.Join(err, publish(name, content))
	}
	return err
}

// serverSecuritySettings returns the servers' security settings, which the user's settings
// override.
func (c *Cluster) serverSecuritySettings(host string) []property {
	r := &c.realm
	return []property{
		{"hadoop.security.authentication", "kerberos"},
		{"hadoop.security.auth_to_local", "RULE:[2:$1@$0]([nd]n@" + Realm + ")s/.*/" + c.user + "/ DEFAULT"},
		{"redoubt.kerberos.conf", r.filePath("krb5.conf")},
		{"dfs.namenode.kerberos.principal", "nn/" + host + "@" + Realm},
		{"dfs.namenode.keytab.file", r.keytabPath("nn")},
		{"dfs.datanode.kerberos.principal", "dn/" + host + "@" + Realm},
		{"dfs.datanode.keytab.file", r.keytabPath("dn")},
		{"dfs.block.access.token.enable", "true"},
		{"dfs.data.transfer.protection", "authentication"},
		{"hadoop.http.authentication.kerberos.keytab", r.keytabPath("HTTP")},
	}
}

// clientSecuritySettings returns the security settings that clients must share with the servers.
func (c *Cluster) clientSecuritySettings() (list []property) {
	protection := []property{
		{Name: "hadoop.rpc.protection"},
		{Name: "dfs.encrypt.data.transfer.cipher.suites"},
	}
	for _, p := range append(protection, c.realm.settings...) {
		if c.cfg.Secure && c.cfg.conf.IsSet(p.Name) {
			p.Value, _ = c.cfg.conf.Lookup(p.Name)
			list = append(list, p)
		}
	}
	return list
}

// Keytab returns the path of the keytab for a principal such as "carol" or "hive/localhost",
// creating the principal if needed. It fails if the cluster is not secure.
func (c *Cluster) Keytab(principal string) (file string, err error) {
	r := &c.realm
	if r.kdc == nil {
		return "", errors.New("minicluster: only a secure cluster has keytabs")
	}

	name := strings.ReplaceAll(principal, "/", ".")
	isClusterKeytab := name == "all" || name == "nn" || name == "dn" || name == "HTTP"
	if !filepath.IsLocal(name) || strings.ContainsAny(name, `@\`) || isClusterKeytab {
		return "", fmt.Errorf("minicluster: %q can't be a principal here: "+
			"want a name such as carol or hive/localhost, without the realm", principal)
	}

	return r.keytabPath(name), r.writeFiles(map[string][]byte{r.keytabPath(name): r.kdc.Keytab(principal)})
}

// Login logs a principal in with its keytab.
func (c *Cluster) Login(principal string) (*kerberos.Login, error) {
	file, err := c.Keytab(principal)
	if err != nil {
		return nil, err
	}
	return kerberos.LoginFromKeytab(c.realm.conf, principal, file)
}

// Environ returns the environment variables, as NAME=VALUE, that point a program to a secure
// cluster's realm and the superuser's ticket cache. It returns nil if the cluster is not secure.
func (c *Cluster) Environ() []string {
	r := &c.realm
	if r.kdc == nil {
		return nil
	}

	javaOptions := os.Getenv("JAVA_TOOL_OPTIONS") + " -Djava.security.krb5.conf=" + r.filePath("krb5.conf")
	return []string{
		"KRB5_CONFIG=" + r.filePath("krb5.conf"),
		"KRB5CCNAME=FILE:" + r.filePath("tickets"),
		"JAVA_TOOL_OPTIONS=" + strings.TrimSpace(javaOptions),
	}
}
