package webhdfs

import (
	"context"
	"errors"
	"net/http"
	"strings"

	"redoubt/dfs"
	"redoubt/internal/protocol"
	"redoubt/internal/wire/hadooprpc"
	"redoubt/internal/wire/hdfsrpc"
)

// ErasureCodingOps is the part of Namesystem that manages erasure coding policies.
type ErasureCodingOps interface {
	ECPolicies(c *protocol.Caller) ([]dfs.ECPolicy, error)
	PathECPolicy(c *protocol.Caller, path string) (*dfs.ECPolicy, error)
	SetECPolicy(ctx context.Context, c *protocol.Caller, path, name string) error
	UnsetECPolicy(ctx context.Context, c *protocol.Caller, path string) error
	SetECPolicyState(ctx context.Context, c *protocol.Caller, name string, state dfs.ECState) error
}

// ecSchema holds the fields common to all JSON forms of an erasure coding policy.
type ecSchema struct {
	Codec   string    `json:"codecName"`
	Options *struct{} `json:"extraOptions,omitempty"`
	Data    int       `json:"numDataUnits"`
	Parity  int       `json:"numParityUnits"`
}

// ecPolicyJSON is the erasure coding policy in a file status. Its fields are in HDFS's order.
type ecPolicyJSON struct {
	Name     string `json:"name"`
	CellSize int    `json:"cellSize"`
	ID       uint8  `json:"id"`
	ecSchema
}

// fullECPolicyJSON is a policy as returned by GETECPOLICY and GETECPOLICIES.
type fullECPolicyJSON struct {
	ecPolicyJSON
	Schema      ecSchema `json:"schema"`
	Replication bool     `json:"replicationPolicy"`
	System      bool     `json:"systemPolicy"`
}

func toECPolicyJSON(p *dfs.ECPolicy) *ecPolicyJSON {
	if p == nil {
		return nil
	}
	return &ecPolicyJSON{p.Name, p.CellSize, p.ID, ecSchema{p.Codec, &struct{}{}, p.Data, p.Parity}}
}

func toFullECPolicyJSON(p *dfs.ECPolicy) *fullECPolicyJSON {
	if p == nil {
		return nil
	}
	short := toECPolicyJSON(p)
	whole := &fullECPolicyJSON{ecPolicyJSON: *short, Schema: short.ecSchema, System: p.ID < dfs.FirstUserECPolicy}
	whole.Options = nil
	return whole
}

func (re *request) handleGetECPolicy() error {
	p, err := re.namesystem.PathECPolicy(&re.caller, re.path)
	if err == nil {
		err = re.confirmActive()
	}
	if err == nil {
		re.writeJSON(http.StatusOK, toFullECPolicyJSON(p))
	}
	return err
}

func (re *request) handleGetECPolicies() error {
	all, err := re.namesystem.ECPolicies(&re.caller)
	if err != nil {
		return err
	}
	list := make([]any, len(all))
	for i := range all {
		list[i] = map[string]any{"policy": toFullECPolicyJSON(&all[i]), "state": all[i].State.String()}
	}
	return re.replyJSON("ErasureCodingPolicies", map[string]any{"ErasureCodingPolicyInfo": list})
}

func (re *request) handleGetECCodecs() error {
	codecs, err := re.namesystem.ECCodecs(re.ctx)
	if err != nil {
		return err
	}
	return re.replyJSON("ErasureCodingCodecs", codecs)
}

func (re *request) handleEnableECPolicy() error {
	return re.replyOK(re.namesystem.SetECPolicyState(re.ctx, &re.caller, re.args.getString("ecpolicy"), dfs.ECEnabled))
}

func (re *request) handleDisableECPolicy() error {
	return re.replyOK(re.namesystem.SetECPolicyState(re.ctx, &re.caller, re.args.getString("ecpolicy"), dfs.ECDisabled))
}

func (re *request) handleSetECPolicy() error {
	return re.replyOK(re.namesystem.SetECPolicy(re.ctx, &re.caller, re.path, re.args.getString("ecpolicy")))
}

func (re *request) handleUnsetECPolicy() error {
	return re.replyOK(hdfsrpc.ToNoECPolicyException(re.namesystem.UnsetECPolicy(re.ctx, &re.caller, re.path)))
}

func (localNamesystem) ECCodecs(context.Context) (map[string]string, error) {
	codecs := map[string]string{}
	for _, codec := range []string{dfs.CodecRS, dfs.CodecRSLegacy, dfs.CodecXOR} {
		codecs[codec] = dfs.ECCoder(codec)
	}
	return codecs, nil
}

func (r remoteNamesystem) ECCodecs(ctx context.Context) (map[string]string, error) {
	return r.c.ECCodecs(ctx)
}

func (r remoteNamesystem) ECPolicies(*protocol.Caller) ([]dfs.ECPolicy, error) {
	return r.c.ECPolicies(r.ctx)
}

func (r remoteNamesystem) PathECPolicy(_ *protocol.Caller, path string) (*dfs.ECPolicy, error) {
	return r.c.ECPolicy(r.ctx, path)
}

func (r remoteNamesystem) SetECPolicy(ctx context.Context, _ *protocol.Caller, path, name string) error {
	return r.c.SetECPolicy(ctx, path, name)
}

func (r remoteNamesystem) UnsetECPolicy(ctx context.Context, _ *protocol.Caller, path string) error {
	err := r.c.UnsetECPolicy(ctx, path)
	if e, ok := errors.AsType[*hadooprpc.RemoteError](err); ok && strings.HasSuffix(e.Class, ".NoECPolicySetException") {
		return &dfs.Error{Kind: dfs.NoXAttr, Path: path, Msg: e.Message}
	}
	return err
}

func (r remoteNamesystem) SetECPolicyState(ctx context.Context, _ *protocol.Caller, name string, state dfs.ECState) error {
	if state == dfs.ECEnabled {
		return r.c.Admin().EnableECPolicy(ctx, name)
	}
	return r.c.Admin().DisableECPolicy(ctx, name)
}
