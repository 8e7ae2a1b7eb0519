package minicluster

import (
	"context"
	"errors"
	"fmt"
	"io/fs"

	"redoubt/client"
	"redoubt/dfs"
	"redoubt/internal/protocol"
	"redoubt/internal/security/kerberos"
)

// Client returns a client for the superuser (see User). It is closed with the cluster.
func (c *Cluster) Client() *client.Client {
	cl, err := c.ClientAs(c.user)
	if err != nil {
		panic(err) // can't happen: the cluster generated this client configuration
	}
	return cl
}

// ClientAs returns a client for user. It is cached, and closed with the cluster.
func (c *Cluster) ClientAs(user string) (*client.Client, error) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if cl := c.clients[user]; cl != nil {
		return cl, nil
	}

	cfg, err := c.ClientConfig(user)
	if err != nil {
		return nil, err
	}
	cl, err := client.Open(cfg)
	if err != nil {
		return nil, fmt.Errorf("minicluster: %w", err)
	}
	c.clients[user] = cl
	return cl, nil
}

// ClientConfig returns a client configuration for user, with a keytab login in a secure cluster.
func (c *Cluster) ClientConfig(user string) (cfg client.Config, err error) {
	if c.cfg.Secure {
		var login *kerberos.Login
		if login, err = c.Login(user); err == nil {
			cfg, err = c.cfg.conf.ClientConfigWithLogin(login)
		}
	}

	cfg.NameNodes = c.RPCAddrs()
	cfg.User = user
	cfg.ShortCircuit = c.shortCircuit
	cfg.Dial = c.net.Under
	c.trustKMSCertificate(&cfg.Keys.TLS)
	return cfg, err
}

func (c *Cluster) closeClients() error {
	c.mu.Lock()
	defer c.mu.Unlock()

	var errs []error
	for _, cl := range c.clients {
		errs = append(errs, cl.Close())
	}
	clear(c.clients)
	return errors.Join(errs...)
}

// FS returns a read-only view of the cluster's namespace. Opening a file fails if no NameNode can
// serve it.
func (c *Cluster) FS() fs.FS { return clusterFS{c} }

// clusterFS is the client's fs.FS, except that it does not wait for a paused NameNode. The methods
// of fs.FS take no context that could end such a wait.
type clusterFS struct{ c *Cluster }

func (f clusterFS) Open(name string) (fs.File, error) {
	if _, err := f.c.waitForQuorum(context.Background()); err != nil {
		return nil, &fs.PathError{Op: "open", Path: name, Err: err}
	}
	return f.c.Client().FS(context.Background(), "/").Open(name)
}

// User returns the superuser, the user who started the cluster.
func (c *Cluster) User() string { return c.user }

// MakeHome creates the superuser's home directory, against which clients resolve relative paths.
func (c *Cluster) MakeHome(ctx context.Context) error {
	home := "/user/" + c.superuser().User
	active, err := c.waitForQuorum(ctx)
	if err != nil {
		return err
	}
	if status, err := active.FileInfo(c.superuser(), home, true); err != nil || status != nil {
		return err
	}

	ctx, cancel := c.withStallLimit(ctx)
	defer cancel()
	request := &protocol.MkdirsRequest{Path: home, Mode: 0o755, CreateParent: true}
	_, err = active.Mkdirs(ctx, c.superuser(), request)
	if dfs.Is(err, dfs.SafeMode) {
		return nil // in safe mode, leave creating the home directory to the user
	}
	return err
}
