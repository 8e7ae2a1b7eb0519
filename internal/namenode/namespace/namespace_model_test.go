package namespace

import (
	"fmt"
	"maps"
	"slices"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
	"pgregory.net/rapid"

	"redoubt/dfs"
	"redoubt/internal/namenode/namespace/op"
)

// model is the reference model of the tree: a flat map from path to node.
type model map[string]*modelNode

type modelNode struct {
	dir        bool
	mode       dfs.Mode
	group      string
	mtime      int64
	sizes      []int64 // length of each block of the file
	ids        []dfs.BlockID
	holder     string // the lease holder, if open for writing
	reopened   bool   // the last block was reopened by an append
	truncateTo int64  // target length of a pending truncate, or -1
	ns, ds     int64  // namespace and space quota limits, or -1
	policy     uint8
	striped    bool      // the file is erasure coded
	types      *[2]int64 // SSD and DISK quotas, or -1
}

func (m model) descendants(path string) []string {
	var list []string
	for p := range m {
		if strings.HasPrefix(p, strings.TrimSuffix(path, "/")+"/") && p != path {
			list = append(list, p)
		}
	}
	return list
}

func (m model) advanceModTime(path string, timeMillis int64) {
	n := m[path]
	n.mtime = max(n.mtime, timeMillis)
}

// Block size and replication of every file in the model.
const (
	modelBlock = 100
	modelRepl  = 2
)

// A striped file in the model has two data blocks of two cells each, and one parity block.
const (
	modelCell          = 1024
	modelInternalBlock = 2 * modelCell
)

// replicationFactor returns the factor by which quotas multiply the file's bytes.
func (n *modelNode) replicationFactor() int64 {
	if n.striped {
		return 1
	}
	return modelRepl
}

func (n *modelNode) spaceConsumed() (space int64) {
	for i, s := range n.sizes {
		if n.striped { // each stripe adds as much parity as its first cell has data
			space += s + min(s, modelCell) + min(max(s-2*modelCell, 0), modelCell)
			continue
		}
		if i == len(n.sizes)-1 && n.holder != "" && (s == 0 || n.truncateTo >= 0 || n.reopened) {
			s = modelBlock
		}
		space += s * modelRepl
	}
	return space
}

// fitsQuotas reports whether the quotas of dir and its ancestors allow more inodes and bytes, in
// total and on SSD and DISK. For a rename, renameSource is the source path, whose ancestors are
// skipped.
func (m model) fitsQuotas(dir string, inodes, bytes int64, renameSource string, bytesByType ...int64) bool {
	for p := dir; ; p, _ = dfs.SplitPath(p) {
		n := m[p]
		inside := renameSource != "" && (p == "/" || strings.HasPrefix(renameSource, p+"/"))
		if !inside && (n.ns >= 0 || n.ds >= 0) {
			uns, uds := int64(1), int64(0)
			for _, c := range m.descendants(p) {
				uns++
				uds += m[c].spaceConsumed()
			}
			if inodes > 0 && n.ns >= 0 && uns+inodes > n.ns || bytes > 0 && n.ds >= 0 && uds+bytes > n.ds {
				return false
			}
		}
		if !inside && n.types != nil && bytesByType != nil {
			use := m.subtreeStorageTypeUsage(p, m.effectivePolicy(p))
			for k := range use {
				if bytesByType[k] > 0 && n.types[k] >= 0 && use[k]+bytesByType[k] > n.types[k] {
					return false
				}
			}
		}
		if p == "/" {
			return true
		}
	}
}

// modelTest applies random ops to both a State and the model.
type modelTest struct {
	*testNamespace
	rt    *rapid.T
	m     model
	g     parityGroupModel
	paths []string
}

func (x *modelTest) pickRandomPath(label string) string {
	return rapid.SampledFrom(x.paths).Draw(x.rt, label)
}

// splitAtDeepestExistingDir resolves a path as the NameNode does, into the deepest existing
// directory and the missing components. ok is false if the path runs through a file.
func (x *modelTest) splitAtDeepestExistingDir(path string) (parent dfs.InodeID, names []string, ok bool) {
	comps, _ := dfs.PathComponents(path)
	var w ResolvedPath
	require.NoError(x.t, x.s.ResolvePath(&w, comps))
	if w.Last() != nil {
		return w.Inodes[max(len(w.Inodes)-2, 0)].ID, comps[max(len(comps)-1, 0):], true
	}
	return w.Inodes[len(w.Inodes)-1].ID, w.missingNames(), w.Inodes[len(w.Inodes)-1].IsDir()
}

func (x *modelTest) requireSuccessMatchesModel(err error, wantSuccess bool, format string, args ...any) {
	if (err == nil) != wantSuccess {
		x.rt.Fatalf("%s: want success %v, got %v", fmt.Sprintf(format, args...), wantSuccess, err)
	}
}

func (x *modelTest) applyRandomMkdirs() {
	path := x.pickRandomPath("dir")
	parent, names, _ := x.splitAtDeepestExistingDir(path)
	_, err := x.apply(&op.Mkdirs{Parent: parent, Names: names, Mode: 0o750, Owner: "u", CreateParent: true})
	var missing []string
	ok := true
	for p := path; ; p, _ = dfs.SplitPath(p) {
		if n := x.m[p]; n != nil {
			ok = n.dir
			if ok && len(missing) > 0 {
				ok = x.m.fitsQuotas(p, int64(len(missing)), 0, "")
			}
			break
		}
		missing = append(missing, p)
	}
	x.requireSuccessMatchesModel(err, ok, "mkdirs %s", path)
	if ok {
		x.addMissingDirsToModel(missing, 0o750, 0o750)
	}
}

func (x *modelTest) addMissingDirsToModel(missing []string, mode, parentMode dfs.Mode) {
	slices.Reverse(missing)
	for i, p := range missing {
		up, _ := dfs.SplitPath(p)
		n := &modelNode{dir: true, mode: parentMode | 0o300, group: x.m[up].group, mtime: x.time, ns: -1, ds: -1, truncateTo: -1}
		if i == len(missing)-1 {
			n.mode = mode
		}
		x.m[p] = n
		x.m.advanceModTime(up, x.time)
	}
}

func (x *modelTest) createRandomFile() {
	path := x.pickRandomPath("file")
	overwrite := rapid.Bool().Draw(x.rt, "overwrite")
	flags := dfs.CreateFlagCreate
	if overwrite {
		flags |= dfs.CreateFlagOverwrite
	}
	holder := rapid.SampledFrom([]string{"h1", "h2"}).Draw(x.rt, "holder")
	parent, names, _ := x.splitAtDeepestExistingDir(path)
	o := &op.Create{Parent: parent, Names: names, Mode: 0o640, Owner: "u", Holder: holder, Machine: "m", Flags: flags,
		CreateParent: true, Replication: modelRepl, BlockSize: modelBlock}
	if rapid.IntRange(0, 2).Draw(x.rt, "striped") == 1 {
		o.ECPolicy = x.mustApply(newAddECPolicyOp("xor", 2, 1, modelCell)).(*dfs.ECPolicy).ID
		o.BlockSize = modelInternalBlock
	}
	r, err := x.apply(o)
	up, _ := dfs.SplitPath(path)
	var missing []string
	ok, have := path != "/", x.m[path]
	if have != nil {
		ok = ok && !have.dir && overwrite
	} else {
		p := up
		for ; x.m[p] == nil; p, _ = dfs.SplitPath(p) {
			missing = append(missing, p)
		}
		ok = x.m[p].dir && x.m.fitsQuotas(p, int64(len(missing)+1), 0, "")
		if ok && len(missing) > 0 {
			implicit := x.m[p].mode & 0o777
			x.addMissingDirsToModel(missing, implicit|0o300, implicit)
		}
	}
	x.requireSuccessMatchesModel(err, ok, "create %s", path)
	if ok {
		if have != nil {
			x.removeBlocksAndCheckResult(have.ids, r.(*op.CreateResult).Removed, r.(*op.CreateResult).Groups)
		}
		x.m[path] = &modelNode{mode: 0o640, group: x.m[up].group, mtime: x.time, holder: holder, striped: o.ECPolicy != 0, ns: -1, ds: -1, truncateTo: -1}
		x.m.advanceModTime(up, x.time)
	}
}

// writeToRandomOpenFile adds a block to an open file, closes it, or both.
func (x *modelTest) writeToRandomOpenFile() {
	path := x.pickRandomPath("file")
	n := x.m[path]
	if n == nil || n.dir || n.truncateTo >= 0 {
		return
	}
	id := x.inodeID(path)
	size := rapid.Int64Range(1, modelBlock).Draw(x.rt, "size")
	last, _ := x.s.LastBlock(id)
	open := n.holder != ""
	if last.State == dfs.BlockCompleted && rapid.Bool().Draw(x.rt, "none") {
		// Send no previous block, as a client does when append gave it no block to continue.
		last.Block = dfs.Block{}
	}
	r, err := x.apply(&op.AddBlock{File: id, Holder: n.holder, Previous: last.Block})
	up, _ := dfs.SplitPath(path)
	more := int64(modelBlock)
	if n.reopened { // a block reopened by an append is already charged to quotas at full size
		more += n.sizes[len(n.sizes)-1] - modelBlock
	}
	if n.striped {
		size, more = rapid.Int64Range(1, 2*modelInternalBlock).Draw(x.rt, "size of the group"), 3*modelInternalBlock
	}
	ok := open && x.m.fitsQuotas(up, 0, more*n.replicationFactor(), "", x.m.storageTypeUsage(path, more)...)
	x.requireSuccessMatchesModel(err, ok, "add block to %s", path)
	if ok {
		b := r.(*op.AddBlockResult).Block
		b.Length = size
		_, err = x.apply(&op.UpdateBlocks{File: id, Holder: n.holder, Action: op.BlockCommit, Block: b})
		x.requireSuccessMatchesModel(err, true, "commit")
		n.sizes = append(n.sizes, size)
		n.ids = append(n.ids, b.ID)
		n.reopened = false
	}
	if open && rapid.Bool().Draw(x.rt, "close") {
		_, err = x.apply(&op.Close{File: id, Holder: n.holder})
		x.requireSuccessMatchesModel(err, true, "close %s", path)
		n.holder = ""
		n.mtime = x.time
		n.reopened = false
	}
}

// appendToRandomFile reopens a random file. Writing continues in the last block unless that is full
// or in a parity group.
func (x *modelTest) appendToRandomFile() {
	path := x.pickRandomPath("file")
	n := x.m[path]
	if n == nil || n.dir {
		return
	}
	last := len(n.sizes) - 1
	again := !n.striped && last >= 0 && n.sizes[last] < modelBlock && x.g.parityByBlock[n.ids[last]] == 0 && !rapid.Bool().Draw(x.rt, "new block")
	r, err := x.apply(&op.Append{File: x.inodeID(path), Holder: "h1", Machine: "m", NewBlock: n.striped || last >= 0 && !again && x.g.parityByBlock[n.ids[last]] == 0})
	up, _ := dfs.SplitPath(path)
	ok := n.holder == "" && (!again || x.m.fitsQuotas(up, 0, (modelBlock-n.sizes[last])*modelRepl, "", x.m.storageTypeUsage(path, modelBlock-n.sizes[last])...))
	x.requireSuccessMatchesModel(err, ok, "append to %s", path)
	if ok {
		n.holder, n.reopened = "h1", again
		require.Equal(x.t, again, r.(*op.AppendResult).Last != nil)
	}
}

func (x *modelTest) truncateRandomFile() {
	path := x.pickRandomPath("file")
	n := x.m[path]
	if n == nil || n.dir {
		return
	}
	id := x.inodeID(path)
	size := int64(0)
	for _, s := range n.sizes {
		size += s
	}
	to := rapid.Int64Range(0, size+1).Draw(x.rt, "to")
	r, err := x.apply(&op.Truncate{File: id, Length: to, Holder: "t", Machine: "m"})
	up, _ := dfs.SplitPath(path)
	ok := !n.striped && n.holder == "" && to <= size && !x.g.wouldTruncateParityGroupBlock(n, to) && x.m.fitsQuotas(up, 0, 0, "", x.m.storageTypeUsage(path, n.truncateQuotaDelta(to))...) || n.truncateTo == to
	x.requireSuccessMatchesModel(err, ok, "truncate %s to %d of %d", path, to, size)
	if !ok || n.truncateTo >= 0 || to == size {
		return
	}
	n.mtime = x.time
	var sizes []int64
	end := int64(0)
	for _, s := range n.sizes {
		if end >= to {
			break
		}
		sizes = append(sizes, s)
		end += s
	}
	x.removeBlocksAndCheckResult(n.ids[len(sizes):], r.(*op.TruncateResult).Removed, r.(*op.TruncateResult).Groups)
	n.sizes, n.ids = sizes, n.ids[:len(sizes):len(sizes)]
	done := end == to
	require.Equal(x.t, done, r.(*op.TruncateResult).Done)
	if done {
		return
	}
	sizes[len(sizes)-1] -= end - to
	n.holder, n.truncateTo = "t", to
	if rapid.Bool().Draw(x.rt, "recover") {
		tr := r.(*op.TruncateResult)
		_, err := x.apply(&op.CommitSync{Block: tr.Last, Stamp: tr.GenStamp, Length: tr.NewLength, Close: true})
		x.requireSuccessMatchesModel(err, true, "recovery of %s", path)
		n.holder = ""
		n.truncateTo = -1
		n.mtime = x.time
	}
}

func (x *modelTest) deleteRandomPath() {
	path := x.pickRandomPath("victim")
	if path == "/" {
		return
	}
	recursive := rapid.Bool().Draw(x.rt, "recursive")
	parent, names, ok := x.splitAtDeepestExistingDir(path)
	if !ok || len(names) != 1 {
		return
	}
	r, err := x.apply(&op.Delete{Parent: parent, Name: names[0], Recursive: recursive})
	n := x.m[path]
	good := n == nil || recursive || len(x.m.descendants(path)) == 0
	x.requireSuccessMatchesModel(err, good, "delete %s", path)
	if !good {
		return
	}
	require.Equal(x.t, n != nil, r.(*op.DeleteResult).OK)
	if n != nil {
		up, _ := dfs.SplitPath(path)
		ids := slices.Clone(n.ids)
		for _, p := range x.m.descendants(path) {
			ids = append(ids, x.m[p].ids...)
			delete(x.m, p)
		}
		delete(x.m, path)
		x.m.advanceModTime(up, x.time)
		x.removeBlocksAndCheckResult(ids, r.(*op.DeleteResult).Blocks, r.(*op.DeleteResult).Groups)
	}
}

func (x *modelTest) renameRandomPath() {
	src, dst := x.pickRandomPath("src"), x.pickRandomPath("dst")
	o := &op.Rename{Overwrite: rapid.Bool().Draw(x.rt, "overwrite"), Legacy: rapid.Bool().Draw(x.rt, "legacy")}
	sp, sn, sok := x.splitAtDeepestExistingDir(src)
	dp, dn, dok := x.splitAtDeepestExistingDir(dst)
	if src == "/" || dst == "/" || !sok || !dok || len(sn) != 1 || len(dn) != 1 {
		return
	}
	o.SrcParent = sp
	o.SrcName = sn[0]
	o.DstParent = dp
	o.DstName = dn[0]
	r, err := x.apply(o)
	s, d := x.m[src], x.m[dst]
	from, _ := dfs.SplitPath(src)
	to, _ := dfs.SplitPath(dst)
	moved := s != nil && src != dst && !strings.HasPrefix(dst, src+"/")
	if moved && d != nil {
		moved = !o.Legacy && o.Overwrite && d.dir == s.dir && len(x.m.descendants(dst)) == 0
	}
	quota := true
	if moved {
		ns, ds := int64(1), s.spaceConsumed()
		for _, p := range x.m.descendants(src) {
			ns++
			ds += x.m[p].spaceConsumed()
		}
		types := x.m.subtreeStorageTypeUsage(src, x.m.effectivePolicy(to))
		if d != nil {
			ns--
			ds -= d.spaceConsumed()
			overwritten := x.m.subtreeStorageTypeUsage(dst, x.m.effectivePolicy(to))
			types[0], types[1] = types[0]-overwritten[0], types[1]-overwritten[1]
		}
		quota = x.m.fitsQuotas(to, ns, ds, src, types[:]...)
	}
	same := src == dst && s != nil
	if o.Legacy {
		x.requireSuccessMatchesModel(err, quota, "legacy rename %s to %s", src, dst)
		if err == nil {
			require.Equal(x.t, moved || same, r.(*op.RenameResult).OK, "legacy rename %s to %s", src, dst)
		}
	} else {
		x.requireSuccessMatchesModel(err, moved && quota, "rename %s to %s", src, dst)
	}
	if !moved || !quota {
		return
	}
	if d != nil {
		x.removeBlocksAndCheckResult(d.ids, r.(*op.RenameResult).Blocks, r.(*op.RenameResult).Groups)
	}
	delete(x.m, dst)
	for _, p := range x.m.descendants(src) {
		x.m[dst+p[len(src):]] = x.m[p]
		delete(x.m, p)
	}
	x.m[dst] = s
	delete(x.m, src)
	x.m.advanceModTime(from, x.time)
	x.m.advanceModTime(to, x.time)
}

func (x *modelTest) setRandomAttr() {
	path := x.pickRandomPath("target")
	n := x.m[path]
	if n == nil {
		return
	}
	id := x.inodeID(path)
	if n.dir && rapid.Bool().Draw(x.rt, "quota") {
		ns := rapid.Int64Range(-1, 6).Draw(x.rt, "ns")
		ds := rapid.SampledFrom([]int64{-1, 200, 500, 2000, 9000}).Draw(x.rt, "ds")
		_, err := x.apply(&op.SetAttr{Target: id, Mask: op.AttrNSQuota | op.AttrDSQuota, NSQuota: ns, DSQuota: ds})
		x.requireSuccessMatchesModel(err, true, "quota of %s", path)
		n.ns, n.ds = ns, ds
		return
	}
	if rapid.Bool().Draw(x.rt, "media") {
		x.setRandomStoragePolicyOrQuota(path, n)
		return
	}
	n.mode = rapid.SampledFrom([]dfs.Mode{0o700, 0o755, 0o1777}).Draw(x.rt, "mode")
	n.group = rapid.SampledFrom([]string{"g1", "g2"}).Draw(x.rt, "group")
	_, err := x.apply(&op.SetAttr{Target: id, Mask: op.AttrMode | op.AttrGroup, Mode: n.mode, Group: n.group})
	x.requireSuccessMatchesModel(err, true, "attributes of %s", path)
}

func (x *modelTest) concatRandomFiles() {
	target, src := x.pickRandomPath("target"), x.pickRandomPath("src")
	t, s := x.m[target], x.m[src]
	if t == nil || s == nil || t.dir {
		return
	}
	up, _ := dfs.SplitPath(target)
	bears := true
	if !s.dir {
		more, less := x.m.storageTypeUsage(target, s.spaceConsumed()/s.replicationFactor()), x.m.storageTypeUsage(src, s.spaceConsumed()/s.replicationFactor())
		bears = x.m.fitsQuotas(up, 0, 0, "", more[0]-less[0], more[1]-less[1])
	}
	_, err := x.apply(&op.Concat{Target: x.inodeID(target), Sources: []dfs.InodeID{x.inodeID(src)}})
	upS, _ := dfs.SplitPath(src)
	ok := bears && !s.dir && s.striped == t.striped && t.holder == "" && s.holder == "" && len(s.sizes) > 0 && target != src && up == upS
	x.requireSuccessMatchesModel(err, ok, "concat %s to %s", src, target)
	if ok {
		t.sizes, t.ids = append(t.sizes, s.sizes...), append(t.ids, s.ids...)
		t.mtime = x.time
		delete(x.m, src)
		x.m.advanceModTime(up, x.time)
	}
}

func (x *modelTest) compareTreeWithModel() {
	require.NoError(x.rt, x.s.CheckInvariants())
	seen := 0
	for path, n := range x.m {
		comps, _ := dfs.PathComponents(path)
		var w ResolvedPath
		require.NoError(x.rt, x.s.ResolvePath(&w, comps))
		in := w.Last()
		require.NotNil(x.rt, in, path)
		seen++
		require.Equal(x.rt, n.dir, in.IsDir(), path)
		require.Equal(x.rt, []any{n.mode, n.group, n.mtime, n.holder != ""}, []any{in.Mode, in.Group, in.ModTime, in.UnderConstruction}, path)
		space := n.spaceConsumed()
		for _, p := range x.m.descendants(path) {
			space += x.m[p].spaceConsumed()
		}
		_, counted := x.s.tree.QuotaUsage(in.slot)
		require.Equal(x.rt, space, counted, path)
		if n.dir {
			x.compareStorageTypeQuotas(path, n, in.ID)
			var names []string
			for _, p := range slices.Sorted(maps.Keys(x.m)) {
				if up, name := dfs.SplitPath(p); up == path && name != "" {
					names = append(names, name)
				}
			}
			page, rest := x.s.ListDir(nil, in.ID, "", 1000)
			require.Len(x.rt, page, len(names))
			require.Zero(x.rt, rest)
			for i := range page {
				require.Equal(x.rt, names[i], page[i].Name)
			}
			continue
		}
		var sizes []int64
		var ids []dfs.BlockID
		for _, b := range x.s.Blocks(nil, in.ID, 0, 1<<40) {
			sizes, ids = append(sizes, b.Length), append(ids, b.ID)
			require.Equal(x.rt, x.g.parityByBlock[b.ID], b.Group)
			require.Equal(x.rt, []bool{n.striped, n.striped}, []bool{b.ID.IsStriped(), b.EC != nil})
		}
		require.Equal(x.rt, n.sizes, sizes, path)
		require.True(x.rt, slices.Equal(n.ids, ids), path)
		f, open := x.s.LookupOpenFile(in.ID)
		require.Equal(x.rt, n.holder != "", open)
		require.Equal(x.rt, n.holder, f.Holder)
	}
	c := x.s.Counts()
	require.EqualValues(x.rt, seen, c.Files+c.Directories)
	x.compareParityGroups()
	x.mirror.compareWithModel(x)
}

func TestRandomOpsMatchModel(t *testing.T) {
	rapid.Check(t, func(rt *rapid.T) {
		h := newTestNamespace(t)
		x := &modelTest{testNamespace: h, rt: rt, g: newParityGroupModel(), m: model{"/": {dir: true, mode: 0o755, group: "supergroup", ns: -1, ds: -1, truncateTo: -1}}}
		x.paths = []string{"/", "/a", "/b", "/a/b", "/a/c", "/a/b/c", "/a/b/d", "/b/a", "/b/a/e", "/f", "/g"}
		h.s.EnableEvents()
		h.mirror = eventMirror{"/": {dir: true, mode: 0o755, group: "supergroup"}}
		x.maybeCreateInitialParityGroup()
		var frozen *CheckpointView
		var was dfs.Digest
		rt.Repeat(map[string]func(*rapid.T){
			"mkdirs":   func(*rapid.T) { x.applyRandomMkdirs() },
			"create":   func(*rapid.T) { x.createRandomFile() },
			"write":    func(*rapid.T) { x.writeToRandomOpenFile() },
			"append":   func(*rapid.T) { x.appendToRandomFile() },
			"group":    func(*rapid.T) { x.createRandomParityGroup() },
			"regroup":  func(*rapid.T) { x.createRandomParityGroup() },
			"dissolve": func(*rapid.T) { x.dissolveRandomParityGroup() },
			"truncate": func(*rapid.T) { x.truncateRandomFile() },
			"delete":   func(*rapid.T) { x.deleteRandomPath() },
			"rename":   func(*rapid.T) { x.renameRandomPath() },
			"attr":     func(*rapid.T) { x.setRandomAttr() },
			"concat":   func(*rapid.T) { x.concatRandomFiles() },
			"snapshot": func(*rapid.T) {
				if frozen == nil {
					frozen, was = h.s.NewCheckpointView(), h.s.Digest()
					return
				}
				// A checkpoint view must be unaffected by later ops.
				r := New(Options{})
				require.NoError(rt, r.Restore(saveToMemImage(t, frozen)))
				require.Equal(rt, was, r.Digest())
				h.s.ReleaseCheckpointView(frozen)
				frozen = nil
			},
			"": func(*rapid.T) { x.compareTreeWithModel() },
		})
		h.replayAndCompareDigest()
		saveAndReloadImage(t, h.s)
	})
}
