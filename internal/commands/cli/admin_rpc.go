package cli

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"time"

	"redoubt/dfs"
	"redoubt/internal/backoff"
	"redoubt/internal/wire/control"
)

// CallNameNode runs call against the NameNode at addr, using Redoubt's own admin protocol.
func CallNameNode[T any](
	e *Env, addr string, call func(*control.AdminClient) (T, error),
) (result T, err error) {
	auth, err := e.Config.RPCCredentials(false)
	if err != nil {
		return result, err
	}

	c := control.NewAdminClient(control.ClientConfig{Addr: addr, User: e.User, Auth: auth})
	result, err = call(c)
	return result, errors.Join(err, c.Close())
}

const (
	electionTimeout      = 5 * time.Second // how long CallLeader waits for a standby to become active
	electionPollInterval = 250 * time.Millisecond
)

// CallLeader tries call on one NameNode at a time, skipping standby and unreachable ones, and
// returns the active NameNode's result. The NameNodes are tried in the order in which they respond
// to a probe, so that an unresponsive one delays nothing.
func CallLeader[T any](
	ctx context.Context, e *Env, nameNodeAddrs []string, call func(*control.AdminClient) (T, error),
) (result T, err error) {
	var probes sync.WaitGroup
	defer probes.Wait()
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()

	probed := make(chan string, len(nameNodeAddrs))
	probe := func(addr string, delay time.Duration) {
		if len(nameNodeAddrs) > 1 && backoff.Sleep(ctx, delay) == nil {
			// An error is left for call to find.
			_, _ = CallNameNode(e, addr, func(c *control.AdminClient) (string, error) { return c.WebPort(ctx) })
		}
		probed <- addr
	}
	for _, addr := range nameNodeAddrs {
		probes.Go(func() { probe(addr, 0) })
	}

	var errs []error
	for began := time.Now(); len(errs) < len(nameNodeAddrs); {
		addr := <-probed
		result, err := CallNameNode(e, addr, call)
		switch {
		case dfs.Is(err, dfs.NoSuchProtocol) || dfs.Is(err, dfs.NoSuchMethod):
			return result, fmt.Errorf("the NameNode at %s does not support restore points: "+
				"it is not Redoubt, or an old version", addr)
		case !dfs.Is(err, dfs.Standby) && !dfs.Is(err, dfs.Unavailable):
			return result, err
		case dfs.Is(err, dfs.Standby) && len(nameNodeAddrs) > 1 && time.Since(began) < electionTimeout:
			// This standby may be about to win an election, so try it again.
			probes.Go(func() { probe(addr, electionPollInterval) })
		default:
			errs = append(errs, fmt.Errorf("%s: %s", addr, ErrorMessage(err)))
		}
	}
	return result, errors.Join(errs...)
}
