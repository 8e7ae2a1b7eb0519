package namespace

import (
	"testing"

	"github.com/stretchr/testify/require"

	"redoubt/dfs"
	"redoubt/internal/namenode/namespace/op"
	"redoubt/internal/protocol/feature"
)

// newNamespaceWithPolicyDirs returns a namespace with a directory for each of the named policies,
// which has snapshots enabled and quotas by storage type. The first holds the file d/f.
func newNamespaceWithPolicyDirs(t *testing.T, level feature.Level, policies ...string) *testNamespace {
	h := newTestNamespace(t)
	h.mustApply(&op.Upgrade{Action: op.UpgradePrepare})
	h.mustApply(&op.Upgrade{Action: op.UpgradeFinalize, Level: level})
	for _, name := range policies {
		p, _ := dfs.PolicyByName(name)
		h.mkdir("/" + name)
		dir := h.inodeID("/" + name)
		h.mustApply(&op.SetAttr{Target: dir, Mask: op.AttrPolicy, Policy: p.ID})
		h.mustApply(newStorageTypeQuotaOp(dir, dfs.StorageSSD, 1<<40))
		h.mustApply(&op.DirSnapshot{Action: op.SnapshotAllow, Dir: dir})
	}
	h.mkdir("/" + policies[0] + "/d")
	h.writeFile("/"+policies[0]+"/d/f", 10)
	return h
}

func (tn *testNamespace) policyName(path string) string {
	p, _ := dfs.PolicyByID(tn.s.EffectiveStoragePolicy(tn.inodeID(path)))
	return p.Name
}

func TestRenameRetainsThePolicyOnlyBetweenSchemes(t *testing.T) {
	for _, c := range []struct {
		route []string
		want  string
	}{
		{[]string{"HOT", "ALL_SSD"}, "ALL_SSD"},
		{[]string{"RAID5", "HOT"}, "RAID5"},
		{[]string{"RAID5", "HOT", "ALL_SSD"}, "RAID5"},
		{[]string{"RAID5", "RAID5-2"}, "RAID5"},
		{[]string{"ALL_SSD", "RAID5"}, "ALL_SSD"},
		{[]string{"ALL_SSD", "RAID5", "HOT"}, "HOT"},
	} {
		h := newNamespaceWithPolicyDirs(t, feature.Latest, c.route...)
		point := h.createRestorePoint("")
		for i, to := range c.route[1:] {
			h.mustApply(&op.DirSnapshot{Action: op.SnapshotCreate, Dir: h.inodeID("/" + c.route[i]), Name: "s"})
			h.move("/"+c.route[i], "d", "/"+to)
			require.NoError(t, h.s.CheckInvariants())
		}
		require.Equal(t, c.want, h.policyName("/"+c.route[len(c.route)-1]+"/d/f"), c.route)
		h.replayAndCompareDigest()
		saveAndReloadImage(t, h.s)

		h.rollback(point)
		require.False(t, h.s.HasRetainedPolicy(h.inodeID("/"+c.route[0]+"/d")))
		require.NoError(t, h.s.CheckInvariants())
	}
}

func TestPolicySetAfterARenameOutlastsTheSatisfier(t *testing.T) {
	h := newNamespaceWithPolicyDirs(t, feature.Latest, "RAID5", "ALL_SSD")
	h.move("/RAID5", "d", "/ALL_SSD")
	dir := h.inodeID("/ALL_SSD/d")
	h.mustApply(&op.SetAttr{Target: dir, Mask: op.AttrPolicy, Policy: dfs.PolicyHot})
	_, err := h.apply(&op.SetXAttr{Target: dir, Space: dfs.XAttrSystem, Name: RetainedPolicyXAttr, Flags: op.XAttrRemove})
	require.Equal(t, dfs.NoXAttr, dfs.ErrorKind(err))
	require.Equal(t, "HOT", h.policyName("/ALL_SSD/d/f"))
}

func TestRenameRetainsNoPolicyBeforeItsFeatureLevel(t *testing.T) {
	h := newNamespaceWithPolicyDirs(t, feature.RetainedPolicies-1, "RAID5", "HOT")
	h.move("/RAID5", "d", "/HOT")
	require.Equal(t, "HOT", h.policyName("/HOT/d/f"))
}
