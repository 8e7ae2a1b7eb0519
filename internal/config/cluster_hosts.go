package config

import (
	"crypto/tls"
	"errors"
	"net"
	"net/http"
	"net/url"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"

	"redoubt/internal/namenode"
	"redoubt/internal/node"
	"redoubt/internal/web/signin"
	"redoubt/internal/wire/kerberos"
)

// ReadWorkerHosts returns the DataNode hosts listed in the given file, or else in dir/workers or
// dir/slaves (Hadoop 2's name). If none is readable, it returns localhost. Either argument may be
// "".
func ReadWorkerHosts(file, dir string) (list []string) {
	files := []string{file}
	if dir != "" {
		files = append(files, filepath.Join(dir, "workers"), filepath.Join(dir, "slaves"))
	}
	for _, file := range files {
		text, err := os.ReadFile(file)
		if err != nil {
			continue
		}
		for line := range strings.Lines(string(text)) {
			line, _, _ = strings.Cut(line, "#")
			list = append(list, strings.Fields(line)...)
		}
		return list
	}
	return []string{"localhost"}
}

// ServerHTTPAddresses returns the HTTP addresses at which the cluster's servers may be running, or
// their HTTPS addresses if the policy is HTTPS_ONLY. DataNode hosts come from the settings,
// confDir's workers file and the include list in hostFiles. Unreadable settings are skipped.
func (c *Conf) ServerHTTPAddresses(confDir string, hostFiles *namenode.HostsConfig) (nameNodes, dataNodes []string) {
	authority := c.localNameservice()
	if authority == "" {
		authority = c.String("dfs.namenode.rpc-address")
	}
	if u, err := url.Parse(c.DefaultFS()); authority == "" && err == nil {
		authority = u.Host
	}
	secure, pages := c.HTTPPolicy() == node.HTTPSOnly, "dfs.datanode.http.address"
	if secure {
		pages = "dfs.datanode.https.address"
	}
	nameNodes, _ = c.NameNodeHTTPAddresses(authority, secure)

	machines := ReadWorkerHosts("", confDir)
	if lists, err := namenode.ReadHostLists(hostFiles); err == nil {
		machines = append(machines, lists.IncludedHosts()...)
	}
	for _, key := range []string{"dfs.datanode.hostname", "dfs.datanode.address", pages} {
		if c.IsSet(key) {
			machines = append(machines, c.String(key))
		}
	}
	_, port, _ := net.SplitHostPort(c.String(pages)) // the port is "" if the HTTP server is disabled
	for _, machine := range machines {
		host, _, _ := net.SplitHostPort(WithDefaultPort(machine, "0"))
		if anywhere := host == "" || net.ParseIP(host).IsUnspecified(); secure && anywhere {
			host = hostNameForPrincipal("") // use this machine's name, which its TLS certificate contains
		} else if !secure && (anywhere || host == "localhost") {
			host = "127.0.0.1"
		}
		dataNodes = append(dataNodes, net.JoinHostPort(host, port))
	}
	return uniqueUsableAddresses(nameNodes), uniqueUsableAddresses(dataNodes)
}

// ServerHTTPClient returns a function that sends HTTP requests to NameNodes and DataNodes without
// following redirects. Under Kerberos it presents the user's ticket, or else the NameNode's.
func (c *Conf) ServerHTTPClient() func(*http.Request) (*http.Response, error) {
	transport := &http.Transport{DisableKeepAlives: true} // this transport bypasses any HTTP proxy
	scheme, tlsErr := "http", error(nil)
	if c.HTTPPolicy() == node.HTTPSOnly {
		scheme = "https"
		transport.TLSClientConfig, tlsErr = c.ClientTLSConfig()
	}
	var creds *signin.Credentials
	if c.KerberosEnabled() {
		own := *c
		own.login = sync.OnceValues(c.loginAsUserOrNameNode)
		creds = &signin.Credentials{Negotiate: own.spnegoAuthorizationHeader}
	}
	return func(r *http.Request) (*http.Response, error) {
		r.URL.Scheme = scheme
		// Send the request even if the TLS settings failed to load, because a TLS error still shows
		// the caller that a server is running.
		reply, err := creds.Send(transport, r)
		if _, unverified := errors.AsType[*tls.CertificateVerificationError](err); unverified && tlsErr != nil {
			err = tlsErr
		}
		return reply, err
	}
}

// loginAsUserOrNameNode returns the user's Kerberos login, or else logs in with the NameNode's
// keytab.
func (c *Conf) loginAsUserOrNameNode() (*kerberos.Login, error) {
	login, err := c.login()
	if err == nil {
		return login, nil
	}
	id, err := c.nameNodeKerberosIdentity()
	if err != nil {
		return nil, err
	}
	return kerberos.LoginFromKeytab(id.Config, id.principal, c.String(id.keytab))
}

// uniqueUsableAddresses sorts addresses and drops duplicates and those with a disabled
// or unknown port.
func uniqueUsableAddresses(addresses []string) []string {
	slices.Sort(addresses)
	return slices.DeleteFunc(slices.Compact(addresses), func(a string) bool {
		host, port, _ := net.SplitHostPort(a)
		return host == "-" || port == "" || port == "0"
	})
}
