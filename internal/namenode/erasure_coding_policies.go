package namenode

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"strings"

	"redoubt/dfs"
	"redoubt/internal/namenode/namespace"
	"redoubt/internal/namenode/namespace/inode"
	"redoubt/internal/namenode/namespace/op"
	"redoubt/internal/namenode/permission"
	"redoubt/internal/protocol"
)

// This file implements the operations on the erasure coding policies of the cluster and of
// directories, and chooses the policy of a new file. Errors use HDFS's messages.

// ErasureConfig configures the erasure coding policies.
type ErasureConfig struct {
	// Default is dfs.namenode.ec.system.default.policy, used when setPolicy names no policy. It is
	// enabled until an administrator disables it.
	Default       string
	MaxCellSize   int  // dfs.namenode.ec.policies.max.cellsize, in bytes
	NoUserDefined bool // the opposite of dfs.namenode.ec.userdefined.policy.allowed
}

// WithDefaults returns c with all defaults filled in.
func (c ErasureConfig) WithDefaults() ErasureConfig {
	c.Default = cmp.Or(c.Default, dfs.SystemECPolicy(1).Name)
	c.MaxCellSize = cmp.Or(c.MaxCellSize, 4<<20)
	return c
}

// Validate returns an error if the default policy is not a built-in one.
func (c ErasureConfig) Validate() error {
	if inode.ECPolicyTable(nil).ByName([]byte(c.Default)) != nil {
		return nil
	}
	return fmt.Errorf("namenode: dfs.namenode.ec.system.default.policy %q is not a built-in policy: choose from %s",
		c.Default, joinECPolicyNames(listECPolicies(nil), ", "))
}

// ecPolicyCall describes an erasure coding policy operation, for authorization and auditing.
type ecPolicyCall struct {
	Caller *protocol.Caller
	Op     operation // a query has only a name
	Path   string
	Want   dfs.Access // access required at Path; 0 if the call has no path
	Admin  bool       // requires superuser privilege
}

func newInvalidECPolicyError(format string, args ...any) error {
	return dfs.Errorf(dfs.IllegalArgument, format, args...)
}

func ecPathNotFoundError(path string) error {
	return &dfs.Error{Kind: dfs.NotFound, Path: path, Msg: "Path not found: " + path}
}

// listECPolicies returns the built-in and user-defined policies, sorted by name.
func listECPolicies(rows inode.ECPolicyTable) (list []*dfs.ECPolicy) {
	for i := range dfs.SystemECPolicies {
		list = append(list, &dfs.SystemECPolicies[i])
	}
	for _, row := range rows {
		if row.Policy.ID >= dfs.FirstUserECPolicy {
			list = append(list, row.Policy)
		}
	}
	slices.SortFunc(list, func(a, b *dfs.ECPolicy) int { return strings.Compare(a.Name, b.Name) })
	return list
}

func joinECPolicyNames(list []*dfs.ECPolicy, separator string) string {
	var names []string
	for _, p := range list {
		names = append(names, p.Name)
	}
	return strings.Join(names, separator)
}

func (n *NameNode) ecPolicyStateLocked(p *dfs.ECPolicy) dfs.ECState {
	return n.ns.ECPolicyState(p, n.cfg.Files.Erasure.Default)
}

func (n *NameNode) enabledECPoliciesLocked() []*dfs.ECPolicy {
	isNotEnabled := func(p *dfs.ECPolicy) bool { return n.ecPolicyStateLocked(p) != dfs.ECEnabled }
	return slices.DeleteFunc(listECPolicies(n.ns.ECPolicies()), isNotEnabled)
}

// findEnabledECPolicyLocked returns the named enabled policy, or nil for the replication policy.
func (n *NameNode) findEnabledECPolicyLocked(name string) (*dfs.ECPolicy, error) {
	if dfs.IsReplicationEC(name) {
		return nil, nil
	}
	if p := n.ns.ECPolicies().ByName([]byte(name)); p != nil && n.ecPolicyStateLocked(p) == dfs.ECEnabled {
		return p, nil
	}
	return nil, newInvalidECPolicyError("Policy '%s' does not match any enabled erasure coding policies: [%s]. "+
		"An erasure coding policy can be enabled by enableErasureCodingPolicy API.",
		name, joinECPolicyNames(n.enabledECPoliciesLocked(), ", "))
}

// chooseECPolicyLocked returns a new file's erasure coding policy ID, or 0 for replication. dir is
// the file's deepest existing ancestor. An inherited policy applies even if disabled or removed.
func (n *NameNode) chooseECPolicyLocked(req *protocol.CreateRequest, dir dfs.InodeID) (id uint8, err error) {
	var policy *dfs.ECPolicy
	switch replicate := req.Flags&protocol.CreateFlagShouldReplicate != 0; {
	case replicate && req.ECPolicy != "":
		err = newInvalidECPolicyError(
			"SHOULD_REPLICATE flag and ecPolicyName are exclusive parameters. Set both is not allowed!")
	case req.ECPolicy != "":
		policy, err = n.findEnabledECPolicyLocked(req.ECPolicy)
	case !replicate && len(n.ns.ECPolicies()) > 0:
		policy = n.ns.ECPolicies().ByName(n.ns.EffectiveECPolicyName(dir))
	}
	if policy == nil {
		return 0, err
	}
	return policy.ID, nil
}

// ECPolicies lists the policies of the cluster with their states, sorted by name.
func (n *NameNode) ECPolicies(c *protocol.Caller) (list []dfs.ECPolicy, err error) {
	call := ecPolicyCall{Caller: c, Op: operation{name: "getErasureCodingPolicies"}}
	err = n.runECPolicyQuery(call, func(*namespace.Inode) error {
		for _, p := range listECPolicies(n.ns.ECPolicies()) {
			list = append(list, *p)
			list[len(list)-1].State = n.ecPolicyStateLocked(p)
		}
		return nil
	})
	return list, err
}

// PathECPolicy returns the policy of a file, or the one that new files in a directory get. It
// returns nil for replication.
func (n *NameNode) PathECPolicy(c *protocol.Caller, path string) (policy *dfs.ECPolicy, err error) {
	call := ecPolicyCall{Caller: c, Op: operation{name: "getErasureCodingPolicy"}, Path: path, Want: dfs.Read}
	err = n.runECPolicyQuery(call, func(ino *namespace.Inode) error {
		switch {
		case ino != nil:
			policy = n.ns.Status(ino).ECPolicy
		case path != "/.reserved" && !strings.HasSuffix(path, "/.snapshot"):
			// As in HDFS, /.reserved and .snapshot have no inode and no policy, but are not missing.
			return ecPathNotFoundError(path)
		}
		return nil
	})
	return policy, err
}

// newECPolicyXAttrOp returns an edit of the xattr that stores a directory's erasure coding policy.
// If the inode is a file, it returns an error that starts with fileErrPrefix.
func newECPolicyXAttrOp(ino *namespace.Inode, path, fileErrPrefix string) (*op.SetXAttr, error) {
	switch {
	case ino == nil:
		return nil, ecPathNotFoundError(path)
	case !ino.IsDir():
		return nil, dfs.Errorf(dfs.Other, "%s%s", fileErrPrefix, path)
	}
	return &op.SetXAttr{Target: ino.ID, Space: dfs.XAttrSystem, Name: inode.ECXAttr}, nil
}

// SetECPolicy sets the policy for new files below a directory; "" selects the default policy.
func (n *NameNode) SetECPolicy(ctx context.Context, c *protocol.Caller, path, name string) error {
	call := ecPolicyCall{Caller: c, Op: opSetECPolicy, Path: path, Want: dfs.Write}
	_, err := n.runECPolicyMutation(ctx, call, func(ino *namespace.Inode) (op.Op, error) {
		policy, err := n.findEnabledECPolicyLocked(cmp.Or(name, n.cfg.Files.Erasure.Default))
		if err != nil {
			return nil, err
		}

		edit, err := newECPolicyXAttrOp(ino, path, "Attempt to set an erasure coding policy for a file ")
		if err != nil {
			return nil, err
		}
		edit.Flags = op.XAttrCreate | op.XAttrReplace
		edit.Value = inode.EncodeECXAttr(cmp.Or(policy.String(), dfs.ReplicationEC))
		if policy != nil {
			edit.Flags |= op.XAttrStriped
		}
		return edit, nil
	})
	return err
}

// UnsetECPolicy removes a directory's own policy, or returns dfs.NoXAttr if it has none.
func (n *NameNode) UnsetECPolicy(ctx context.Context, c *protocol.Caller, path string) error {
	call := ecPolicyCall{Caller: c, Op: opUnsetECPolicy, Path: path, Want: dfs.Write}
	_, err := n.runECPolicyMutation(ctx, call, func(ino *namespace.Inode) (op.Op, error) {
		edit, err := newECPolicyXAttrOp(ino, path, "Cannot unset an erasure coding policy on a file ")
		if err != nil {
			return nil, err
		}
		edit.Flags = op.XAttrRemove
		return edit, nil
	})
	if dfs.Is(err, dfs.NoXAttr) {
		return &dfs.Error{Kind: dfs.NoXAttr, Path: path, Msg: "No erasure coding policy explicitly set on " + path}
	}
	return err
}

// AddECPolicy adds a policy with the codec and parameters of p, and returns it with its name and
// ID. Adding an existing policy changes nothing. An invalid policy yields dfs.IllegalArgument.
func (n *NameNode) AddECPolicy(ctx context.Context, c *protocol.Caller, p *dfs.ECPolicy) (*dfs.ECPolicy, error) {
	call := ecPolicyCall{Caller: c, Op: opAddECPolicies, Admin: true}
	result, err := n.runECPolicyMutation(ctx, call, func(*namespace.Inode) (op.Op, error) {
		switch {
		case n.cfg.Files.Erasure.NoUserDefined:
			return nil, newInvalidECPolicyError("Addition of user defined erasure coding policy is disabled.")
		case p.CellSize > n.cfg.Files.Erasure.MaxCellSize:
			return nil, newInvalidECPolicyError("Cell size %d should not exceed maximum %d bytes",
				p.CellSize, n.cfg.Files.Erasure.MaxCellSize)
		}

		return &op.ECPolicy{ECPolicyRecord: op.ECPolicyRecord{
			Codec:    p.Codec,
			Data:     int64(p.Data),
			Parity:   int64(p.Parity),
			CellSize: int64(p.CellSize),
		}}, nil
	})

	added, _ := result.(*dfs.ECPolicy)
	if added == nil && err == nil {
		err = dfs.Errorf(dfs.Other, "This call id was already used for another operation")
	}
	return added, err
}

// SetECPolicyState enables, disables or removes a policy. Paths that have the policy keep it.
func (n *NameNode) SetECPolicyState(ctx context.Context, c *protocol.Caller, name string, state dfs.ECState) error {
	ops := map[dfs.ECState]operation{
		dfs.ECEnabled:  opEnableECPolicy,
		dfs.ECDisabled: opDisableECPolicy,
		dfs.ECRemoved:  opRemoveECPolicy,
	}
	call := ecPolicyCall{Caller: c, Op: ops[state], Admin: true}
	_, err := n.runECPolicyMutation(ctx, call, func(*namespace.Inode) (op.Op, error) {
		policy := n.ns.ECPolicies().ByName([]byte(name))
		if policy == nil {
			return nil, newInvalidECPolicyError("The policy name %s does not exist", name)
		}
		if state == dfs.ECDisabled && n.ecPolicyStateLocked(policy) != dfs.ECEnabled {
			return nil, nil // disabling must not revive a removed erasure coding policy
		}
		return &op.ECPolicy{ECPolicyRecord: op.ECPolicyRecord{ID: policy.ID, State: state}}, nil
	})
	return err
}

// CheckTopologyForECPolicies reports whether the live DataNodes and their racks are enough for the
// named policies, or for all enabled ones if none is named.
func (n *NameNode) CheckTopologyForECPolicies(
	c *protocol.Caller, policies []string,
) (ok bool, reason string, err error) {
	var list []*dfs.ECPolicy
	call := ecPolicyCall{Caller: c, Op: operation{name: "getECTopologyResultForPolicies"}, Admin: true}
	err = n.runECPolicyQuery(call, func(*namespace.Inode) error {
		if len(policies) == 0 {
			list = n.enabledECPoliciesLocked()
		}
		for _, name := range policies {
			policy := n.ns.ECPolicies().ByName([]byte(name))
			if dfs.IsReplicationEC(name) {
				// The replication policy needs three DataNodes.
				policy = &dfs.ECPolicy{Name: dfs.ReplicationEC, Data: 1, Parity: 2}
			}
			if policy == nil {
				return newInvalidECPolicyError("The given erasure coding policy %s does not exist.", name)
			}
			list = append(list, policy)
		}
		return nil
	})
	if err != nil {
		return false, "", err
	}

	ok, reason = verifyECTopology(list, n.Datanodes(dfs.ReportLive))
	return ok, reason, nil
}

// verifyECTopology reports whether there are enough DataNodes and racks for the policies.
func verifyECTopology(list []*dfs.ECPolicy, nodes []dfs.DataNodeInfo) (ok bool, reason string) {
	needNodes := 0
	needRacks := 0
	for _, policy := range list {
		needNodes = max(needNodes, policy.TotalUnits())
		needRacks = max(needRacks, policy.MinRacks())
	}
	racks := map[string]bool{}
	for i := range nodes {
		racks[nodes[i].Location] = true
	}

	const shortage = "%d %s are required for the erasure coding policies: %s. The number of %[2]s is only %[4]d."
	switch {
	case len(list) == 0:
		return true, "No erasure coding policy is given."
	case len(nodes) < needNodes:
		return false, fmt.Sprintf(shortage, needNodes, "DataNodes", joinECPolicyNames(list, ", "), len(nodes))
	case len(racks) < needRacks:
		return false, fmt.Sprintf(shortage, needRacks, "racks", joinECPolicyNames(list, ", "), len(racks))
	}
	return true, "The cluster setup can support EC policies: " + joinECPolicyNames(list, ", ")
}

// EnabledECPolicyNames returns the names of the enabled policies, formatted as in HDFS's JMX.
func (n *NameNode) EnabledECPolicyNames() string {
	n.nsMu.RLock()
	defer n.nsMu.RUnlock()
	return joinECPolicyNames(n.enabledECPoliciesLocked(), ", ")
}

// authorizeECCallLocked authorizes an erasure coding RPC and returns the inode at its path, if any.
func (r *request) authorizeECCallLocked(call *ecPolicyCall) (*namespace.Inode, error) {
	switch {
	case call.Admin:
		return nil, r.requireSuperuser(call.Op.name)
	case call.Want == 0:
		return nil, nil
	}
	if err := r.resolveAndCheckAccessLocked(call.Path, permission.RequiredAccess{Target: call.Want}); err != nil {
		return nil, err
	}
	return r.walk.Last(), nil
}

// runECPolicyQuery authorizes an erasure coding RPC and calls query under the read lock, with the
// inode at the RPC's path or nil.
func (n *NameNode) runECPolicyQuery(call ecPolicyCall, query func(*namespace.Inode) error) error {
	return n.runAuditedRead(call.Caller, call.Op.name, call.Path, func(r *request) error {
		ino, err := r.authorizeECCallLocked(&call)
		if err != nil {
			return err
		}
		return query(ino)
	})
}

// runECPolicyMutation authorizes an erasure coding RPC, commits the edit that newEdit builds, and
// returns the edit's result.
func (n *NameNode) runECPolicyMutation(
	ctx context.Context, call ecPolicyCall, newEdit func(*namespace.Inode) (op.Op, error),
) (any, error) {
	r, err := n.beginRequest(call.Caller)
	if err != nil {
		return nil, err
	}
	defer n.endRequest(r)

	result, err := n.mutateNamespace(ctx, r, call.Op, call.Path, func(r *request) (edit op.Op, err error) {
		ino, err := r.authorizeECCallLocked(&call)
		if err == nil {
			edit, err = newEdit(ino)
		}

		// Policy edits are idempotent. They skip the retry cache, as one RPC can add several
		// policies.
		if edit != nil && ino == nil {
			*op.CommonHeader(edit) = r.newIdempotentOpHeader(0)
		} else if edit != nil {
			*op.CommonHeader(edit) = r.newAtMostOnceOpHeader(r.pathPermissionsHash(&r.walk, len(r.walk.Inodes)))
		}
		return edit, err
	})
	r.addAuditEntry(err, call.Op.name, call.Path, "", nil)
	return result, err
}
