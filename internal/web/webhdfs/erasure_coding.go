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

func toECPolicyJSON(policy *dfs.ECPolicy) *ecPolicyJSON {
	if policy == nil {
		return nil
	}
	return &ecPolicyJSON{
		Name:     policy.Name,
		CellSize: policy.CellSize,
		ID:       policy.ID,
		ecSchema: ecSchema{Codec: policy.Codec, Options: &struct{}{}, Data: policy.Data, Parity: policy.Parity},
	}
}

func toFullECPolicyJSON(policy *dfs.ECPolicy) *fullECPolicyJSON {
	if policy == nil {
		return nil
	}

	short := toECPolicyJSON(policy)
	full := &fullECPolicyJSON{
		ecPolicyJSON: *short,
		Schema:       short.ecSchema,
		System:       policy.ID < dfs.FirstUserECPolicy,
	}
	full.Options = nil
	return full
}

func (re *request) handleGetECPolicy() error {
	policy, err := re.namesystem.PathECPolicy(&re.caller, re.path)
	if err == nil {
		err = re.confirmActive()
	}
	if err == nil {
		re.writeJSON(http.StatusOK, toFullECPolicyJSON(policy))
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
	name := re.args.getString("ecpolicy")
	return re.replyOK(re.namesystem.SetECPolicyState(re.ctx, &re.caller, name, dfs.ECEnabled))
}

func (re *request) handleDisableECPolicy() error {
	name := re.args.getString("ecpolicy")
	return re.replyOK(re.namesystem.SetECPolicyState(re.ctx, &re.caller, name, dfs.ECDisabled))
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
	remote, ok := errors.AsType[*hadooprpc.RemoteError](err)
	if ok && strings.HasSuffix(remote.Class, ".NoECPolicySetException") {
		return &dfs.Error{Kind: dfs.NoXAttr, Path: path, Msg: remote.Message}
	}
	return err
}

func (r remoteNamesystem) SetECPolicyState(
	ctx context.Context, _ *protocol.Caller, name string, state dfs.ECState,
) error {
	if state == dfs.ECEnabled {
		return r.c.Admin().EnableECPolicy(ctx, name)
	}
	return r.c.Admin().DisableECPolicy(ctx, name)
}
