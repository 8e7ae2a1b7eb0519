package namenode

import (
	"testing"

	"github.com/stretchr/testify/require"

	"redoubt/dfs"
	"redoubt/internal/protocol"
)

func (tc *testCluster) ecPolicyState(name string) dfs.ECState {
	list, err := tc.ECPolicies(asUser("alice"))
	require.NoError(tc.t, err)
	for _, p := range list {
		if p.Name == name {
			return p.State
		}
	}
	return 0
}

func TestNewFileGetsExpectedECPolicy(t *testing.T) {
	r := newTestCluster(t, 0)
	r.mkdir("root", "/ec", 0o777)
	require.NoError(t, r.SetECPolicy(ctx, asUser("alice"), "/ec", ""))
	for _, c := range []struct {
		path, policy string
		flags        uint32
		want, text   string
	}{
		{path: "/ec/new/f", want: "RS-6-3-1024k"},
		{path: "/named", policy: "RS-6-3-1024k", want: "RS-6-3-1024k"},
		{path: "/ec/flag", flags: protocol.CreateFlagShouldReplicate},
		{path: "/ec/word", policy: "Replication"},
		{path: "/ec/both", policy: "replication", flags: protocol.CreateFlagShouldReplicate, text: "SHOULD_REPLICATE flag and ecPolicyName are exclusive parameters"},
		{path: "/no/disabled", policy: "RS-3-2-1024k", text: "Policy 'RS-3-2-1024k' does not match any enabled erasure coding policies: [RS-6-3-1024k]."},
		{path: "/no/unknown", policy: "x", text: "Policy 'x' does not match"},
	} {
		req := newCreateRequest(c.path, "h")
		req.ECPolicy = c.policy
		req.Flags |= c.flags
		req.BlockSize = 1 << 20
		req.CreateParent = true
		if c.want != "" {
			req.Replication = 0 // replication is ignored for striped files
		}
		st, err := r.Create(ctx, asUser("root"), req)
		if c.text != "" {
			require.True(t, dfs.Is(err, dfs.IllegalArgument), err)
			require.ErrorContains(t, err, c.text)
			require.False(t, r.exists(c.path) || r.exists("/no"))
			continue
		}
		require.NoError(t, err)
		located, err := r.BlockLocations(asUser("root"), c.path, 0, 1)
		require.NoError(t, err)
		require.Equal(t, []string{c.want, c.want}, []string{st.ECPolicy.String(), located.ECPolicy.String()}, c.path)
	}
	changed, err := r.SetReplication(ctx, asUser("root"), "/named", 2)
	require.False(t, changed || err != nil, err)
	_, err = r.Truncate(ctx, asUser("root"), "/named", 0, "other")
	requireErrorKind(t, err, dfs.Unsupported, "Cannot truncate file with striped block /named")
	r.restartAndVerifyState()
}

func TestECPolicySettingsTakeEffect(t *testing.T) {
	r := newTestCluster(t, 0, func(c *Config) { c.Files.Erasure = ErasureConfig{Default: "XOR-2-1-1024k", MaxCellSize: 2048} })
	root, own := asUser("root"), &dfs.ECPolicy{Codec: "rs", Data: 2, Parity: 2, CellSize: 3072}
	require.Equal(t, []dfs.ECState{dfs.ECEnabled, dfs.ECDisabled}, []dfs.ECState{r.ecPolicyState("XOR-2-1-1024k"), r.ecPolicyState("RS-6-3-1024k")})
	require.NoError(t, r.SetECPolicy(ctx, root, "/", ""))
	require.Equal(t, "XOR-2-1-1024k", r.stat("/").ECPolicy.Name)
	_, err := r.AddECPolicy(ctx, root, own)
	requireErrorKind(t, err, dfs.IllegalArgument, "Cell size 3072 should not exceed maximum 2048 bytes")

	require.NoError(t, r.SetECPolicyState(ctx, root, "XOR-2-1-1024k", dfs.ECDisabled))
	r.cfg.Files.Erasure.NoUserDefined = true
	r.restartAndVerifyState()
	require.Equal(t, dfs.ECDisabled, r.ecPolicyState("XOR-2-1-1024k"), "a restart doesn't enable the default policy again")
	_, err = r.AddECPolicy(ctx, root, own)
	requireErrorKind(t, err, dfs.IllegalArgument, "Addition of user defined erasure coding policy is disabled.")

	wrong := r.cfg
	wrong.Files.Erasure.Default = "RS-2-2-3k"
	require.ErrorContains(t, wrong.Validate(), `dfs.namenode.ec.system.default.policy "RS-2-2-3k" is not a built-in policy: choose from RS-10-4-1024k, `)
}

func TestECPoliciesSurviveFailover(t *testing.T) {
	runHATest(t, 0, func(r *testCluster) {
		root, own := asUser("root"), &dfs.ECPolicy{Codec: "rs", Data: 2, Parity: 2, CellSize: 1024}
		added, err := r.AddECPolicy(ctx, asUserWithCallID("root", 1), own)
		require.NoError(t, err)
		require.NoError(t, r.SetECPolicyState(ctx, root, added.Name, dfs.ECEnabled))
		r.mkdir("root", "/a/b", 0o755)
		require.NoError(t, r.SetECPolicy(ctx, root, "/a", added.Name))
		require.NoError(t, r.SetECPolicy(ctx, root, "/a/b", dfs.ReplicationEC))
		require.NoError(t, r.UnsetECPolicy(ctx, asUserWithCallID("root", 2), "/a/b"))
		r.createFile("root", "/a/b/f", "h")

		r.haCluster.failOver()
		again, err := r.AddECPolicy(ctx, asUserWithCallID("root", 1), own)
		require.NoError(t, err)
		require.NoError(t, r.UnsetECPolicy(ctx, asUserWithCallID("root", 2), "/a/b"), "a repeated call gets its first answer")
		require.Equal(t, []any{added, added, dfs.ECEnabled}, []any{again, r.stat("/a/b/f").ECPolicy, r.ecPolicyState(added.Name)})
	})
}
