package namenode

import (
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"redoubt/dfs"
	"redoubt/internal/namenode/namespace/op"
)

// Any user can learn a lease holder's name, so knowing the name must not be enough to renew the
// lease.
func TestOtherUserCannotRenewLease(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r := newTestCluster(t, 0, func(c *Config) { c.Attrs.BlockTokens.Enable = true })
		r.mkdir("root", "/d", 0o777)
		r.createFile("alice", "/d/f", "writer")
		for user, expired := range map[string]bool{"eve": true, "alice": false} {
			<-time.After(2 * time.Minute)
			require.NoError(t, r.RenewLease(asUser(user), "writer"))
			require.Equal(t, expired, r.leases.renewals.IsSoftExpired("writer", time.Now()), user)
		}
	})
}

// A new lease must not look expired to another client in the moment after the edit that opens the
// file is applied, but before the writer's RPC returns.
func TestNewLeaseIsNotExpired(t *testing.T) {
	for path, prepare := range map[string]prepareFunc{
		"/new": func(r *request) (op.Op, error) {
			return r.prepareCreateLocked(newCreateRequest("/new", "writer"), 0)
		},
		"/old": func(r *request) (op.Op, error) {
			return r.prepareAppendLocked("/old", "writer", 0, false)
		},
	} {
		synctest.Test(t, func(t *testing.T) {
			r := newTestCluster(t, 0)
			r.writeFile("/old")
			<-time.After(2 * time.Minute)
			req, err := r.beginRequest(asUser("root"))
			require.NoError(t, err)
			defer r.endRequest(req)
			_, err = r.mutateNamespace(ctx, req, opCreate, path, prepare)
			require.NoError(t, err)

			_, _, err = r.Append(ctx, asUser("root"), path, "rival", 0)
			require.Equal(t, dfs.BeingCreated, dfs.ErrorKind(err), "%s: %v", path, err)
		})
	}
}
