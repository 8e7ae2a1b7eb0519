package cli

import (
	"errors"
	"fmt"

	"redoubt/dfs"
	"redoubt/internal/wire/control"
)

// CallNameNode runs call against the NameNode at addr, using Redoubt's own admin protocol.
func CallNameNode[T any](e *Env, addr string, call func(*control.AdminClient) (T, error)) (result T, err error) {
	auth, err := e.Config.RPCCredentials(false)
	if err != nil {
		return result, err
	}
	c := control.NewAdminClient(control.ClientConfig{Addr: addr, User: e.User, Auth: auth})
	result, err = call(c)
	return result, errors.Join(err, c.Close())
}

// CallLeader tries call on each NameNode in turn, skipping standby and unreachable ones, and
// returns the active NameNode's result.
func CallLeader[T any](e *Env, nameNodeAddrs []string, call func(*control.AdminClient) (T, error)) (result T, err error) {
	var errs []error
	for _, addr := range nameNodeAddrs {
		result, err := CallNameNode(e, addr, call)
		switch {
		case dfs.Is(err, dfs.NoSuchProtocol) || dfs.Is(err, dfs.NoSuchMethod):
			return result, fmt.Errorf("the NameNode at %s does not support restore points: it is not Redoubt, or an old version", addr)
		case !dfs.Is(err, dfs.Standby) && !dfs.Is(err, dfs.Unavailable):
			return result, err
		}
		errs = append(errs, fmt.Errorf("%s: %s", addr, ErrorMessage(err)))
	}
	return result, errors.Join(errs...)
}
