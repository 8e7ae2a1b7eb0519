package control

import (
	"redoubt/dfs"
	"redoubt/internal/protocol"
	"redoubt/internal/security/token"
	"redoubt/internal/wire/datatransfer"
)

// ChainRequest asks a DataNode for the XOR of a byte range of Sources, each padded with zeros. It
// is the body of the data transfer operation CUSTOM, and its response is like that of READ_BLOCK.
// The receiver reads its local sources and forwards the rest to a DataNode that has one of them.
// The data is thus combined along a chain of DataNodes and crosses each link once.
type ChainRequest struct {
	PoolID  string
	Client  string // client name; opaque to this protocol
	Offset  int64
	End     int64
	Sources []protocol.BlockSource
	Tokens  []*dfs.Token // a block token per source; empty if block tokens are disabled
	// Factors holds the decoding coefficients if the sources are erasure-coded. The lost block is
	// then computed in two ways, and the response ends with the CRC of the second result, so that
	// the requester can check the first.
	Factors *Factors
}

// Factors holds two alternative lists of erasure decoding coefficients for one lost internal block.
// The list First reconstructs the data. The list Second is a cross-check: only the CRC32C of its
// result is sent. Each list has dfs.MaxBlocksInGroup entries, by block index.
type Factors struct{ First, Second []byte }

// ChainModes are the access modes that a block token must grant before a DataNode XORs blocks for a
// ChainRequest. Clients never get both modes in one token, so only DataNodes can send the request.
// Otherwise a client could name its own machine as a source, and steal the block tokens that are
// forwarded there.
const ChainModes = token.ModeRead | token.ModeCopy

// AppendXORChainRequest appends the encoded request to dst.
func AppendXORChainRequest(dst []byte, req *ChainRequest) ([]byte, error) {
	body, err := encodeBody(req)
	if err != nil {
		return dst, err
	}
	return append(dst, body...), nil
}

// DecodeXORChainRequest decodes a request body. It returns dfs.IllegalArgument if the request is
// invalid, and dfs.IncorrectVersion if its version is unknown.
func DecodeXORChainRequest(body []byte) (*ChainRequest, error) {
	req := new(ChainRequest)
	if err := decodeBody(body, req, datatransfer.MaxMessage); err != nil {
		return nil, err
	}

	if req.Offset < 0 || req.End < req.Offset || len(req.Sources) == 0 {
		return nil, dfs.Errorf(dfs.IllegalArgument, "control: chain request of %d sources from %d to %d",
			len(req.Sources), req.Offset, req.End)
	}
	if factors := req.Factors; factors != nil {
		if len(factors.First) != dfs.MaxBlocksInGroup || len(factors.Second) != dfs.MaxBlocksInGroup {
			return nil, dfs.Errorf(dfs.IllegalArgument, "control: chain request with %d and %d factors",
				len(factors.First), len(factors.Second))
		}
	}
	for i := range req.Sources {
		if b := req.Sources[i].Block; b.Length < 0 {
			return nil, dfs.Errorf(dfs.IllegalArgument, "control: chain request with %v of %d bytes", b, b.Length)
		}
	}
	return req, nil
}
