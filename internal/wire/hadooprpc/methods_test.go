package hadooprpc

import (
	"errors"
	"testing"

	"github.com/stretchr/testify/assert"

	"redoubt/internal/protocol"
)

func TestMethodCannotBeRegisteredWithoutPermission(t *testing.T) {
	for _, invalid := range []Permission{0, DataNodes + 1} {
		assert.PanicsWithValue(t, "hadooprpc: method m of p has no permission", func() {
			new(Server).Handle("p", 1, Methods{"m": {Permission: invalid, Serve: func(*Call) {}}})
		})
	}
}

func TestServerEnforcesPermissionOfMethod(t *testing.T) {
	withChecks := &Server{
		CheckSuperuser: func(c *protocol.Caller, operation string) error {
			if c.User != "root" {
				return errors.New("denied " + operation)
			}
			return nil
		},
		CheckDataNode: func(p *Peer, protocol string) error {
			if p.User != "dn" || p.RealUser != "" || p.Proof == nil {
				return errors.New("denied " + protocol)
			}
			return nil
		},
	}
	proof := &protocol.AuthInfo{Method: protocol.AuthKerberos}
	for i, tc := range []struct {
		server *Server
		method Method
		caller protocol.Caller
		want   string
	}{
		{withChecks, Method{Permission: AnyUser}, protocol.Caller{User: "eve"}, ""},
		{withChecks, Method{Permission: CheckedByHandler}, protocol.Caller{User: "eve"}, ""},
		{withChecks, Method{Permission: Superuser}, protocol.Caller{User: "root"}, ""},
		{withChecks, Method{Permission: Superuser}, protocol.Caller{User: "eve"}, "denied m"},
		{withChecks, Method{Permission: Superuser}.AuditedAs("other"), protocol.Caller{User: "eve"}, "denied other"},
		{withChecks, Method{Permission: DataNodes}, protocol.Caller{User: "dn", Auth: proof}, ""},
		{withChecks, Method{Permission: DataNodes}, protocol.Caller{User: "dn"}, "denied p"},
		{withChecks, Method{Permission: DataNodes}, protocol.Caller{User: "dn", RealUser: "eve", Auth: proof}, "denied p"},
		{withChecks, Method{Permission: DataNodes}, protocol.Caller{User: "root", Auth: proof}, "denied p"},
		{new(Server), Method{Permission: Superuser}, protocol.Caller{User: "root"}, "Access denied for user root to m"},
		{new(Server), Method{Permission: DataNodes}, protocol.Caller{User: "dn"}, ""},
		{new(Server), Method{Permission: DataNodes}, protocol.Caller{User: "dn", Auth: proof}, "Access denied for user dn to m"},
	} {
		err := tc.server.checkPermission(&tc.method, &Call{Protocol: "p", Method: "m", Caller: tc.caller})
		if tc.want == "" {
			assert.NoError(t, err, "case %d", i)
		} else {
			assert.EqualError(t, err, tc.want, "case %d", i)
		}
	}
}
