package datanode

import (
	"context"
	"errors"
	"io"
	"log/slog"
	"maps"
	"net"
	"strconv"
	"sync"
	"sync/atomic"
	"time"

	"redoubt/dfs"
	"redoubt/internal/protocol"
	"redoubt/internal/security/datasasl"
	"redoubt/internal/security/token"
	"redoubt/internal/wire/control"
	"redoubt/internal/wire/datatransfer"
	"redoubt/internal/wire/netlimit"
)

// This file implements access control for a DataNode's data transfer port. It performs the SASL
// handshakes, checks the block token of every operation, signs tokens for the DataNode's own
// requests, and logs and counts rejections. docs/guides/security.md describes the settings.

// dataPortSecurity checks and signs block tokens for one DataNode, like BlockPoolTokenSecretManager
// in HDFS, and performs its SASL handshakes. A nil *dataPortSecurity allows everything and signs
// nothing. It is safe for concurrent use.
type dataPortSecurity struct {
	cfg    SecurityConfig
	user   string // user name in the DataNode's own tokens
	log    *slog.Logger
	ring   token.BlockKeyRing
	signer atomic.Pointer[tokenSigner]

	mu             sync.Mutex
	keysByNameNode map[string]*token.BlockKeys // latest keys, by NameNode address
	rejections     map[string]int64            // number of rejected requests, by cause
	logLimiter     netlimit.LogLimiter         // rate-limits the log of rejections
}

// tokenSigner holds the active NameNode's block keys, with which the DataNode signs its own block
// tokens.
type tokenSigner struct {
	*token.BlockKeys
	pool string
}

// newDataPortSecurity returns a dataPortSecurity without keys, or nil if block tokens are disabled.
func newDataPortSecurity(cfg SecurityConfig, user string, log *slog.Logger) *dataPortSecurity {
	if !cfg.Tokens {
		return nil
	}
	return &dataPortSecurity{
		cfg:            cfg,
		user:           user,
		log:            log,
		keysByNameNode: map[string]*token.BlockKeys{},
		rejections:     map[string]int64{},
	}
}

func (d *dataPortSecurity) settingsToReportToNameNode() control.DataSecurity {
	return control.DataSecurity{BlockTokens: d != nil, Encrypt: d != nil && d.cfg.Transfer.Encrypt}
}

// currentBlockKeyID returns the ID of the current block key received from a NameNode, or 0.
func (d *dataPortSecurity) currentBlockKeyID(nameNodeAddr string) int32 {
	if d == nil {
		return 0
	}
	d.mu.Lock()
	defer d.mu.Unlock()
	if keys := d.keysByNameNode[nameNodeAddr]; keys != nil {
		return keys.Current.ID
	}
	return 0
}

// updateBlockKeys stores the block keys from a NameNode's response; keys is nil if they are
// unchanged. The active NameNode's keys are used for signing.
func (d *dataPortSecurity) updateBlockKeys(
	nameNodeAddr, poolID string, keys *token.BlockKeys, isActive bool,
) {
	if d == nil {
		return
	}

	d.mu.Lock()
	defer d.mu.Unlock()
	if keys != nil {
		d.ring.Add(keys, time.Now())
		d.keysByNameNode[nameNodeAddr] = keys
	}

	// A standby's keys sign only if there are no others yet.
	keys = d.keysByNameNode[nameNodeAddr]
	if old := d.signer.Load(); keys != nil && (old == nil || isActive && old.BlockKeys != keys) {
		d.signer.Store(&tokenSigner{keys, poolID})
	}
}

// signBlockToken returns a token for the DataNode's own request, or nil before it has registered.
func (d *dataPortSecurity) signBlockToken(id dfs.BlockID, modes token.Modes) *dfs.Token {
	if d == nil {
		return nil
	}
	signer := d.signer.Load()
	if signer == nil {
		return nil
	}
	block := token.Block{User: d.user, Pool: signer.pool, ID: id, Modes: modes}
	return signer.Sign(block, time.Now(), d.cfg.Protobuf)
}

// authorizeRequest returns an error unless the request's token permits the operation. An unknown
// request type has no token and is rejected.
func (d *dataPortSecurity) authorizeRequest(req datatransfer.Request) error {
	if d == nil {
		return nil
	}

	var block datatransfer.BlockRef
	var want token.Access
	switch req := req.(type) {
	case *datatransfer.ReadRequest:
		block, want.Modes = req.Block, token.ModeRead
	case *datatransfer.ChecksumRequest:
		block, want.Modes = req.Block, token.ModeRead
		// A SHA-256 checksum is costly, so only DataNodes may request one.
		if req.Kind == datatransfer.ChecksumSHA256 {
			want.Modes = control.ChainModes
		}
	case *datatransfer.GroupChecksumRequest:
		return d.authorizeBlockGroupChecksum(req)
	case *datatransfer.WriteRequest:
		block = req.Block
		want = token.Access{Modes: token.ModeWrite, Type: req.StorageType, Storage: req.StorageID}
	case *datatransfer.CopyRequest:
		block, want.Modes = req.Block, token.ModeCopy
	case *datatransfer.TransferRequest:
		return d.authorizeTransferBlock(req)
	case *datatransfer.ReplaceRequest:
		block = req.Block
		want = token.Access{Modes: token.ModeReplace, Type: req.Type, Storage: req.StorageID}
	case *datatransfer.CustomRequest:
		return d.authorizeChainedParityRequest(req)
	case *datatransfer.FDsRequest:
		block, want.Modes = req.Block, token.ModeRead
	case *datatransfer.ShmRequest, *datatransfer.ReleaseRequest:
		return nil // the protocol has no token for them, and they access no block
	case *datatransfer.OtherRequest:
		return nil // needs no token: the request is answered as unsupported
	}
	return d.checkBlockTokenAccess(block, want)
}

func (d *dataPortSecurity) checkBlockTokenAccess(block datatransfer.BlockRef, want token.Access) error {
	want.Pool, want.ID = block.PoolID, block.ID
	return d.ring.CheckAccess(block.Token, want, time.Now())
}

// authorizeTransferBlock checks that the client's block token allows copying the block, and allows
// it for each target storage. The target DataNodes can't check this, as they never see that token.
func (d *dataPortSecurity) authorizeTransferBlock(req *datatransfer.TransferRequest) error {
	err := d.checkBlockTokenAccess(req.Block, token.Access{Modes: token.ModeCopy})
	for i := 0; i < len(req.Targets) && err == nil; i++ {
		want := token.Access{Modes: token.ModeCopy, Type: req.Targets[i].Type, Storage: req.Targets[i].Storage}
		err = d.checkBlockTokenAccess(req.Block, want)
	}
	return err
}

// authorizeBlockGroupChecksum requires a token for every internal block, because this DataNode
// reads its local blocks without a further check.
func (d *dataPortSecurity) authorizeBlockGroupChecksum(req *datatransfer.GroupChecksumRequest) error {
	read := token.Access{Modes: token.ModeRead}
	err := d.checkBlockTokenAccess(req.Group, read)
	for i := 0; i < len(req.Locations) && err == nil; i++ {
		internalBlock := datatransfer.BlockRef{
			PoolID: req.Group.PoolID,
			Block:  dfs.Block{ID: req.Group.ID + dfs.BlockID(req.Locations[i].Index)},
			Token:  req.Locations[i].Token,
		}
		err = d.checkBlockTokenAccess(internalBlock, read)
	}
	return err
}

// authorizeChainedParityRequest checks a request for the XOR of several blocks. It requires a token
// for every block, since a caller who knows one block could otherwise recover another from the XOR.
func (d *dataPortSecurity) authorizeChainedParityRequest(req *datatransfer.CustomRequest) error {
	chain, err := control.DecodeXORChainRequest(req.Body)
	if err != nil {
		// A malformed request counts as one without a token.
		return d.checkBlockTokenAccess(datatransfer.BlockRef{}, token.Access{})
	}

	for i := range chain.Sources {
		block := datatransfer.BlockRef{PoolID: chain.PoolID, Block: chain.Sources[i].Block}
		if i < len(chain.Tokens) {
			block.Token = chain.Tokens[i]
		}
		if err := d.checkBlockTokenAccess(block, token.Access{Modes: control.ChainModes}); err != nil {
			return err
		}
	}
	return nil
}

// Password returns the user name and SASL password for a block token identifier, so that an RPC
// client can authenticate with the token.
func (d *dataPortSecurity) Password(identifier []byte) (user string, password []byte, err error) {
	b, password, err := d.ring.SASLPassword(identifier, time.Now())
	if err != nil {
		return "", nil, err
	}
	return b.User, password, nil
}

// AuthorizeVisibleLength returns an error unless the caller has a token to read the block.
func (d *dataPortSecurity) AuthorizeVisibleLength(caller *protocol.Caller, pool string, id dfs.BlockID) error {
	block := datatransfer.BlockRef{PoolID: pool, Block: dfs.Block{ID: id}}
	if caller.Auth != nil {
		block.Token = caller.Auth.Token
	}

	err := d.checkBlockTokenAccess(block, token.Access{Modes: token.ModeRead})
	if err != nil {
		d.RecordRejection("getReplicaVisibleLength", caller.Addr, err)
	}
	return errors.Unwrap(err)
}

// RecordRejection logs and counts an operation that failed authentication or authorization.
func (d *dataPortSecurity) RecordRejection(op string, peer any, err error) {
	cause := "handshake"
	if r, ok := errors.AsType[*token.RejectedError](err); ok {
		cause = string(r.Cause)
	}

	d.mu.Lock()
	d.rejections[cause]++
	d.mu.Unlock()
	if d.logLimiter.Allow() {
		d.log.Warn("access denied",
			"op", op, "peer", peer, "cause", cause, "err", netlimit.TruncateForLog(err.Error()))
	}
}

// Rejections returns the number of rejected block tokens and SASL handshakes, by cause.
func (d *dataPortSecurity) Rejections() map[string]int64 {
	if d == nil {
		return nil
	}
	d.mu.Lock()
	defer d.mu.Unlock()
	return maps.Clone(d.rejections)
}

// TokenChecker returns the block token checker, or nil if block tokens are disabled.
func (dn *DataNode) TokenChecker() *dataPortSecurity { return dn.portSecurity }

// tokenErrorTimeout is how long a peer with an invalid token has to read the error response.
const tokenErrorTimeout = saslHandshakeTimeout

// checkBlockToken reports whether the request's block token is valid, and sends an error response
// if not. The response names this DataNode, so that a writer learns which node rejected it.
func (dn *DataNode) checkBlockToken(conn *datatransfer.Conn, req datatransfer.Request) bool {
	err := dn.portSecurity.authorizeRequest(req)
	if err == nil {
		return true
	}

	dn.portSecurity.RecordRejection(req.Op().String(), conn.Net.RemoteAddr(), err)
	self := dn.ID()
	if conn.Net.SetWriteDeadline(time.Now().Add(tokenErrorTimeout)) == nil {
		// The connection is closed whether or not the send succeeds.
		_ = conn.SendResponse(&datatransfer.Response{
			Status:       datatransfer.StatusErrorToken,
			FirstBadLink: transferAddr(&self),
			Message:      errorMessage(err),
		})
	}
	return false
}

// saslHandshakeTimeout limits how long a peer may take to authenticate.
const saslHandshakeTimeout = 20 * time.Second

// Accept performs the server side of the SASL handshake, if the settings require one, and returns
// the secured connection. It logs and counts errors; the caller must then close nc.
func (d *dataPortSecurity) Accept(nc net.Conn, port uint16) (net.Conn, error) {
	if d == nil || !d.cfg.Transfer.RequiresHandshake(port) || isDomainSocket(nc) {
		return nc, nil
	}

	if err := nc.SetDeadline(time.Now().Add(saslHandshakeTimeout)); err != nil {
		return nil, err
	}
	secured, err := d.cfg.Transfer.AcceptHandshake(nc, &d.ring)
	if err == nil {
		return secured, nc.SetDeadline(time.Time{})
	}

	// Don't log EOF: health checks connect and then just disconnect.
	if !errors.Is(err, io.EOF) && !errors.Is(err, net.ErrClosed) {
		d.RecordRejection("SASL", nc.RemoteAddr(), err)
	}

	// Send an error response to a client that skipped SASL. The exception is BLOCK_CHECKSUM,
	// because one known client would mistake the error response for a checksum.
	skipped, ok := errors.AsType[*datasasl.NoHandshakeError](err)
	if ok && skipped.First[1] == datatransfer.Version &&
		datatransfer.Op(skipped.First[2]) != datatransfer.OpBlockChecksum {
		resp := &datatransfer.Response{Status: datatransfer.StatusError, Message: err.Error()}
		_ = datatransfer.NewConn(nc).SendResponse(resp) // the connection is about to be closed
	}
	return nil, err
}

// clientSASLHandshake authenticates to another DataNode, if the settings require it, and closes nc
// on failure or when ctx is done. The token it presents permits no operation, so it is useless to a
// rogue server that a client has named as the next DataNode.
func (d *dataPortSecurity) clientSASLHandshake(
	ctx context.Context, nc net.Conn, addr string,
) (secured net.Conn, err error) {
	if d == nil {
		return nc, nil
	}

	_, port, _ := net.SplitHostPort(addr) // cannot fail: addr has already been dialed
	if n, err := strconv.ParseUint(port, 10, 16); err == nil &&
		!d.cfg.Transfer.RequiresHandshake(uint16(n)) && !d.cfg.Transfer.RequiresSecurityLayer() {
		return nc, nil
	}

	// Closing the connection interrupts the handshake.
	stop := context.AfterFunc(ctx, func() { _ = nc.Close() })
	switch signer := d.signer.Load(); {
	case signer == nil:
		err = dfs.Errorf(dfs.Unavailable, "this DataNode has no block keys yet")
	case d.cfg.Transfer.Encrypt:
		key := signer.NewDataEncryptionKey(signer.pool, "", time.Now())
		secured, err = datasasl.ConnectWithEncryptionKey(nc, key)
	default:
		secured, err = datasasl.ConnectWithBlockToken(nc, d.signBlockToken(0, 0), d.cfg.Transfer.Levels)
	}
	if !stop() {
		return nil, ctx.Err()
	}

	if err != nil {
		_ = nc.Close() // no data was sent, so a close error is harmless
		// Don't wrap the SASL error: callers would take its error code for a problem with the
		// replica.
		return nil, dfs.Errorf(dfs.Unavailable, "SASL with DataNode %s: %v", addr, err)
	}
	return secured, nil
}
