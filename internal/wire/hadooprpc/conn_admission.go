package hadooprpc

import (
	"time"

	"redoubt/internal/wire/netlimit"
)

// idleEvictionTime is how long a connection must be idle before a new one can evict it at the
// connection limit. Hadoop clients close idle connections after the same time.
const idleEvictionTime = 10 * time.Second

// authorizeProtocol checks that the client is allowed to use a protocol. The check is repeated
// whenever a call uses a different protocol than the last authorized one.
func (c *serverConn) authorizeProtocol(callID int32, protocol string) error {
	if c.server.Authorize == nil || c.ready && protocol == c.authorizedProtocol {
		return nil
	}

	if err := c.server.Authorize(&c.peer, protocol); err != nil {
		c.server.stats.denied.Add(1)
		return newFatalError(callID, FatalUnauthorized, classAuthorization, "%s", err.Error())
	}
	c.authorizedProtocol = protocol
	return nil
}

// enforceConnLimit counts the connection against MaxConns, and fails if the limit is reached.
func (c *serverConn) enforceConnLimit(protocol string) error {
	c.in.hasPriority = c.server.IsPriority != nil && c.server.IsPriority(&c.peer, protocol)
	c.updateFrameLimit()

	protectFor := idleEvictionTime
	if c.in.hasPriority {
		protectFor = netlimit.Forever
	}
	if !c.slot.AdmitUser(c.caller.User, c.in.hasPriority, protectFor) {
		c.server.sockets.refuser.RecordRejection(c.nc.RemoteAddr())
		return c.server.tooManyConnsError()
	}
	return nil
}

// authorizeCall checks that the client may use the current call's protocol, and enforces the
// connection limit. It does nothing if the server does not know the protocol.
func (c *serverConn) authorizeCall() error {
	entry, ok := c.server.protocols[string(c.call.protocol)]
	if !ok {
		return nil
	}
	if err := c.authorizeProtocol(c.request.callID, entry.name); err != nil {
		return err
	}
	return c.enforceConnLimit(entry.name)
}
