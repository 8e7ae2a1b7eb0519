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
	"redoubt/internal/protocol"
	"redoubt/internal/test/long"
	"redoubt/internal/test/property"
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
		if n.striped { // a stripe's parity cell is as long as its first data cell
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

// modelTest applies the same random ops to a real namespace and to a simple reference model of it.
type modelTest struct {
	*testNamespace
	rt    *rapid.T
	m     model
	g     parityGroupModel
	paths []string
}

func (mt *modelTest) pickRandomPath(label string) string {
	return rapid.SampledFrom(mt.paths).Draw(mt.rt, label)
}

// splitAtDeepestExistingDir resolves a path as the NameNode does, into the deepest existing
// directory and the missing components. ok is false if the path runs through a file.
func (mt *modelTest) splitAtDeepestExistingDir(path string) (parent dfs.InodeID, names []string, ok bool) {
	comps, _ := dfs.PathComponents(path)
	var w ResolvedPath
	require.NoError(mt.t, mt.s.ResolvePath(&w, comps))
	if w.Last() != nil {
		return w.Inodes[max(len(w.Inodes)-2, 0)].ID, comps[max(len(comps)-1, 0):], true
	}
	return w.Inodes[len(w.Inodes)-1].ID, w.missingNames(), w.Inodes[len(w.Inodes)-1].IsDir()
}

func (mt *modelTest) requireSuccessMatchesModel(err error, wantSuccess bool, format string, args ...any) {
	if (err == nil) != wantSuccess {
		mt.rt.Fatalf("%s: want success %v, got %v", fmt.Sprintf(format, args...), wantSuccess, err)
	}
}

func (mt *modelTest) applyRandomMkdirs() {
	path := mt.pickRandomPath("dir")
	parent, names, _ := mt.splitAtDeepestExistingDir(path)
	_, err := mt.apply(&op.Mkdirs{Parent: parent, Names: names, Mode: 0o750, Owner: "u", CreateParent: true})
	var missing []string
	ok := true
	for p := path; ; p, _ = dfs.SplitPath(p) {
		if n := mt.m[p]; n != nil {
			ok = n.dir
			if ok && len(missing) > 0 {
				ok = mt.m.fitsQuotas(p, int64(len(missing)), 0, "")
			}
			break
		}
		missing = append(missing, p)
	}
	mt.requireSuccessMatchesModel(err, ok, "mkdirs %s", path)
	if ok {
		mt.addMissingDirsToModel(missing, 0o750, 0o750)
	}
}

func (mt *modelTest) addMissingDirsToModel(missing []string, mode, parentMode dfs.Mode) {
	slices.Reverse(missing)
	for i, p := range missing {
		up, _ := dfs.SplitPath(p)
		n := &modelNode{dir: true, mode: parentMode | 0o300, group: mt.m[up].group, mtime: mt.time, ns: -1, ds: -1, truncateTo: -1}
		if i == len(missing)-1 {
			n.mode = mode
		}
		mt.m[p] = n
		mt.m.advanceModTime(up, mt.time)
	}
}

func (mt *modelTest) createRandomFile() {
	path := mt.pickRandomPath("file")
	overwrite := rapid.Bool().Draw(mt.rt, "overwrite")
	flags := protocol.CreateFlagCreate
	if overwrite {
		flags |= protocol.CreateFlagOverwrite
	}
	holder := rapid.SampledFrom([]string{"h1", "h2"}).Draw(mt.rt, "holder")
	parent, names, _ := mt.splitAtDeepestExistingDir(path)
	o := &op.Create{Parent: parent, Names: names, Mode: 0o640, Owner: "u", Holder: holder, Machine: "m", Flags: flags,
		CreateParent: true, Replication: modelRepl, BlockSize: modelBlock}
	if rapid.IntRange(0, 2).Draw(mt.rt, "striped") == 1 {
		o.ECPolicy = mt.mustApply(newAddECPolicyOp("xor", 2, 1, modelCell)).(*dfs.ECPolicy).ID
		o.BlockSize = modelInternalBlock
	}
	r, err := mt.apply(o)
	up, _ := dfs.SplitPath(path)
	var missing []string
	ok, have := path != "/", mt.m[path]
	if have != nil {
		ok = ok && !have.dir && overwrite
	} else {
		p := up
		for ; mt.m[p] == nil; p, _ = dfs.SplitPath(p) {
			missing = append(missing, p)
		}
		ok = mt.m[p].dir && mt.m.fitsQuotas(p, int64(len(missing)+1), 0, "")
		if ok && len(missing) > 0 {
			implicit := mt.m[p].mode & 0o777
			mt.addMissingDirsToModel(missing, implicit|0o300, implicit)
		}
	}
	mt.requireSuccessMatchesModel(err, ok, "create %s", path)
	if ok {
		if have != nil {
			mt.removeBlocksAndCheckResult(have.ids, r.(*op.CreateResult).Removed, r.(*op.CreateResult).Groups)
		}
		mt.m[path] = &modelNode{mode: 0o640, group: mt.m[up].group, mtime: mt.time, holder: holder, striped: o.ECPolicy != 0, ns: -1, ds: -1, truncateTo: -1}
		mt.m.advanceModTime(up, mt.time)
	}
}

// writeToRandomOpenFile adds a block to an open file, closes it, or both.
func (mt *modelTest) writeToRandomOpenFile() {
	path := mt.pickRandomPath("file")
	n := mt.m[path]
	if n == nil || n.dir || n.truncateTo >= 0 {
		return
	}
	id := mt.inodeID(path)
	size := rapid.Int64Range(1, modelBlock).Draw(mt.rt, "size")
	last, _ := mt.s.LastBlock(id)
	open := n.holder != ""
	if last.State == protocol.BlockCompleted && rapid.Bool().Draw(mt.rt, "none") {
		// Send no previous block, as a client does when append gave it no block to continue.
		last.Block = dfs.Block{}
	}
	r, err := mt.apply(&op.AddBlock{File: id, Holder: n.holder, Previous: last.Block})
	up, _ := dfs.SplitPath(path)
	more := int64(modelBlock)
	if n.reopened { // a block reopened by an append is already charged to quotas at full size
		more += n.sizes[len(n.sizes)-1] - modelBlock
	}
	if n.striped {
		size, more = rapid.Int64Range(1, 2*modelInternalBlock).Draw(mt.rt, "size of the group"), 3*modelInternalBlock
	}
	ok := open && mt.m.fitsQuotas(up, 0, more*n.replicationFactor(), "", mt.m.storageTypeUsage(path, more)...)
	mt.requireSuccessMatchesModel(err, ok, "add block to %s", path)
	if ok {
		b := r.(*op.AddBlockResult).Block
		b.Length = size
		_, err = mt.apply(&op.UpdateBlocks{File: id, Holder: n.holder, Action: op.BlockCommit, Block: b})
		mt.requireSuccessMatchesModel(err, true, "commit")
		n.sizes = append(n.sizes, size)
		n.ids = append(n.ids, b.ID)
		n.reopened = false
	}
	if open && rapid.Bool().Draw(mt.rt, "close") {
		_, err = mt.apply(&op.Close{File: id, Holder: n.holder})
		mt.requireSuccessMatchesModel(err, true, "close %s", path)
		n.holder = ""
		n.mtime = mt.time
		n.reopened = false
	}
}

// appendToRandomFile reopens a random file. Writing continues in the last block unless that is full
// or in a parity group.
func (mt *modelTest) appendToRandomFile() {
	path := mt.pickRandomPath("file")
	n := mt.m[path]
	if n == nil || n.dir {
		return
	}
	last := len(n.sizes) - 1
	again := !n.striped && last >= 0 && n.sizes[last] < modelBlock && mt.g.parityByBlock[n.ids[last]] == 0 && !rapid.Bool().Draw(mt.rt, "new block")
	r, err := mt.apply(
		&op.Append{File: mt.inodeID(path), Holder: "h1", Machine: "m", NewBlock: n.striped || last >= 0 && !again && mt.g.parityByBlock[n.ids[last]] == 0},
	)
	up, _ := dfs.SplitPath(path)
	ok := n.holder == "" &&
		(!again || mt.m.fitsQuotas(up, 0, (modelBlock-n.sizes[last])*modelRepl, "", mt.m.storageTypeUsage(path, modelBlock-n.sizes[last])...))
	mt.requireSuccessMatchesModel(err, ok, "append to %s", path)
	if ok {
		n.holder, n.reopened = "h1", again
		require.Equal(mt.t, again, r.(*op.AppendResult).Last != nil)
	}
}

func (mt *modelTest) truncateRandomFile() {
	path := mt.pickRandomPath("file")
	n := mt.m[path]
	if n == nil || n.dir {
		return
	}
	id := mt.inodeID(path)
	size := int64(0)
	for _, s := range n.sizes {
		size += s
	}
	to := rapid.Int64Range(0, size+1).Draw(mt.rt, "to")
	r, err := mt.apply(&op.Truncate{File: id, Length: to, Holder: "t", Machine: "m"})
	up, _ := dfs.SplitPath(path)
	growth := n.truncateQuotaDelta(to)
	fitsQuotas := mt.m.fitsQuotas(up, 0, growth*n.replicationFactor(), "", mt.m.storageTypeUsage(path, growth)...)
	ok := !n.striped && n.holder == "" && to <= size && fitsQuotas || n.truncateTo == to
	mt.requireSuccessMatchesModel(err, ok, "truncate %s to %d of %d", path, to, size)
	if !ok || n.truncateTo >= 0 || to == size {
		return
	}
	n.mtime = mt.time
	isCopied := mt.g.wouldTruncateParityGroupBlock(n, to)
	var sizes []int64
	end := int64(0)
	for _, s := range n.sizes {
		if end >= to {
			break
		}
		sizes = append(sizes, s)
		end += s
	}
	mt.removeBlocksAndCheckResult(n.ids[len(sizes):], r.(*op.TruncateResult).Removed, r.(*op.TruncateResult).Groups)
	n.sizes, n.ids = sizes, n.ids[:len(sizes):len(sizes)]
	done := end == to
	require.Equal(mt.t, done, r.(*op.TruncateResult).Done)
	if done {
		return
	}
	sizes[len(sizes)-1] -= end - to
	n.holder, n.truncateTo = "t", to
	if isCopied || rapid.Bool().Draw(mt.rt, "recover") { // the model has no place for a copy's source
		tr := r.(*op.TruncateResult)
		change, err := mt.apply(&op.CommitSync{Block: tr.Last, GenStamp: tr.GenStamp, Length: tr.NewLength, Close: true})
		mt.requireSuccessMatchesModel(err, true, "recovery of %s", path)
		if last := len(n.ids) - 1; isCopied {
			mt.removeBlocksAndCheckResult(n.ids[last:], change.(*op.BlockChange).Removed, change.(*op.BlockChange).Groups)
			n.ids = append(n.ids[:last:last], tr.Last.ID)
		}
		n.holder = ""
		n.truncateTo = -1
		n.mtime = mt.time
	}
}

func (mt *modelTest) deleteRandomPath() {
	path := mt.pickRandomPath("victim")
	if path == "/" {
		return
	}
	recursive := rapid.Bool().Draw(mt.rt, "recursive")
	parent, names, ok := mt.splitAtDeepestExistingDir(path)
	if !ok || len(names) != 1 {
		return
	}
	r, err := mt.apply(&op.Delete{Parent: parent, Name: names[0], Recursive: recursive})
	n := mt.m[path]
	good := n == nil || recursive || len(mt.m.descendants(path)) == 0
	mt.requireSuccessMatchesModel(err, good, "delete %s", path)
	if !good {
		return
	}
	require.Equal(mt.t, n != nil, r.(*op.DeleteResult).OK)
	if n != nil {
		up, _ := dfs.SplitPath(path)
		ids := slices.Clone(n.ids)
		for _, p := range mt.m.descendants(path) {
			ids = append(ids, mt.m[p].ids...)
			delete(mt.m, p)
		}
		delete(mt.m, path)
		mt.m.advanceModTime(up, mt.time)
		mt.removeBlocksAndCheckResult(ids, r.(*op.DeleteResult).Blocks, r.(*op.DeleteResult).Groups)
	}
}

func (mt *modelTest) renameRandomPath() {
	src, dst := mt.pickRandomPath("src"), mt.pickRandomPath("dst")
	o := &op.Rename{Overwrite: rapid.Bool().Draw(mt.rt, "overwrite"), Legacy: rapid.Bool().Draw(mt.rt, "legacy")}
	sp, sn, sok := mt.splitAtDeepestExistingDir(src)
	dp, dn, dok := mt.splitAtDeepestExistingDir(dst)
	if src == "/" || dst == "/" || !sok || !dok || len(sn) != 1 || len(dn) != 1 {
		return
	}
	o.SrcParent = sp
	o.SrcName = sn[0]
	o.DstParent = dp
	o.DstName = dn[0]
	r, err := mt.apply(o)
	s, d := mt.m[src], mt.m[dst]
	from, _ := dfs.SplitPath(src)
	to, _ := dfs.SplitPath(dst)
	moved := s != nil && src != dst && !strings.HasPrefix(dst, src+"/")
	if moved && d != nil {
		moved = !o.Legacy && o.Overwrite && d.dir == s.dir && len(mt.m.descendants(dst)) == 0
	}
	quota := true
	if moved {
		ns, ds := int64(1), s.spaceConsumed()
		for _, p := range mt.m.descendants(src) {
			ns++
			ds += mt.m[p].spaceConsumed()
		}
		types := mt.m.subtreeStorageTypeUsage(src, mt.m.effectivePolicy(to))
		if d != nil {
			ns--
			ds -= d.spaceConsumed()
			overwritten := mt.m.subtreeStorageTypeUsage(dst, mt.m.effectivePolicy(to))
			types[0], types[1] = types[0]-overwritten[0], types[1]-overwritten[1]
		}
		quota = mt.m.fitsQuotas(to, ns, ds, src, types[:]...)
	}
	same := src == dst && s != nil
	if o.Legacy {
		mt.requireSuccessMatchesModel(err, quota, "legacy rename %s to %s", src, dst)
		if err == nil {
			require.Equal(mt.t, moved || same, r.(*op.RenameResult).OK, "legacy rename %s to %s", src, dst)
		}
	} else {
		mt.requireSuccessMatchesModel(err, moved && quota, "rename %s to %s", src, dst)
	}
	if !moved || !quota {
		return
	}
	if d != nil {
		mt.removeBlocksAndCheckResult(d.ids, r.(*op.RenameResult).Blocks, r.(*op.RenameResult).Groups)
	}
	delete(mt.m, dst)
	for _, p := range mt.m.descendants(src) {
		mt.m[dst+p[len(src):]] = mt.m[p]
		delete(mt.m, p)
	}
	mt.m[dst] = s
	delete(mt.m, src)
	mt.m.advanceModTime(from, mt.time)
	mt.m.advanceModTime(to, mt.time)
}

func (mt *modelTest) setRandomAttr() {
	path := mt.pickRandomPath("target")
	n := mt.m[path]
	if n == nil {
		return
	}
	id := mt.inodeID(path)
	if n.dir && rapid.Bool().Draw(mt.rt, "quota") {
		ns := rapid.Int64Range(-1, 6).Draw(mt.rt, "ns")
		ds := rapid.SampledFrom([]int64{-1, 200, 500, 2000, 9000}).Draw(mt.rt, "ds")
		_, err := mt.apply(&op.SetAttr{Target: id, Mask: op.AttrNSQuota | op.AttrDSQuota, NSQuota: ns, DSQuota: ds})
		mt.requireSuccessMatchesModel(err, true, "quota of %s", path)
		n.ns, n.ds = ns, ds
		return
	}
	if rapid.Bool().Draw(mt.rt, "media") {
		mt.setRandomStoragePolicyOrQuota(path, n)
		return
	}
	n.mode = rapid.SampledFrom([]dfs.Mode{0o700, 0o755, 0o1777}).Draw(mt.rt, "mode")
	n.group = rapid.SampledFrom([]string{"g1", "g2"}).Draw(mt.rt, "group")
	_, err := mt.apply(&op.SetAttr{Target: id, Mask: op.AttrMode | op.AttrGroup, Mode: n.mode, Group: n.group})
	mt.requireSuccessMatchesModel(err, true, "attributes of %s", path)
}

func (mt *modelTest) concatRandomFiles() {
	target, src := mt.pickRandomPath("target"), mt.pickRandomPath("src")
	t, s := mt.m[target], mt.m[src]
	if t == nil || s == nil || t.dir {
		return
	}
	up, _ := dfs.SplitPath(target)
	bears := true
	if !s.dir {
		more, less := mt.m.storageTypeUsage(
			target,
			s.spaceConsumed()/s.replicationFactor(),
		), mt.m.storageTypeUsage(
			src,
			s.spaceConsumed()/s.replicationFactor(),
		)
		bears = mt.m.fitsQuotas(up, 0, 0, "", more[0]-less[0], more[1]-less[1])
	}
	_, err := mt.apply(&op.Concat{Target: mt.inodeID(target), Sources: []dfs.InodeID{mt.inodeID(src)}})
	upS, _ := dfs.SplitPath(src)
	ok := bears && !s.dir && s.striped == t.striped && t.holder == "" && s.holder == "" && len(s.sizes) > 0 && target != src && up == upS
	mt.requireSuccessMatchesModel(err, ok, "concat %s to %s", src, target)
	if ok {
		t.sizes, t.ids = append(t.sizes, s.sizes...), append(t.ids, s.ids...)
		t.mtime = mt.time
		delete(mt.m, src)
		mt.m.advanceModTime(up, mt.time)
	}
}

func (mt *modelTest) compareTreeWithModel() {
	require.NoError(mt.rt, mt.s.CheckInvariants())
	seen := 0
	for path, n := range mt.m {
		comps, _ := dfs.PathComponents(path)
		var w ResolvedPath
		require.NoError(mt.rt, mt.s.ResolvePath(&w, comps))
		in := w.Last()
		require.NotNil(mt.rt, in, path)
		seen++
		require.Equal(mt.rt, n.dir, in.IsDir(), path)
		require.Equal(mt.rt, []any{n.mode, n.group, n.mtime, n.holder != ""}, []any{in.Mode, in.Group, in.ModTime, in.UnderConstruction}, path)
		space := n.spaceConsumed()
		for _, p := range mt.m.descendants(path) {
			space += mt.m[p].spaceConsumed()
		}
		_, counted := mt.s.tree.QuotaUsage(in.slot)
		require.Equal(mt.rt, space, counted, path)
		if n.dir {
			mt.compareStorageTypeQuotas(path, n, in.ID)
			var names []string
			for _, p := range slices.Sorted(maps.Keys(mt.m)) {
				if up, name := dfs.SplitPath(p); up == path && name != "" {
					names = append(names, name)
				}
			}
			page, rest := mt.s.ListDir(nil, in.ID, "", 1000)
			require.Len(mt.rt, page, len(names))
			require.Zero(mt.rt, rest)
			for i := range page {
				require.Equal(mt.rt, names[i], page[i].Name)
			}
			continue
		}
		var sizes []int64
		var ids []dfs.BlockID
		for _, b := range mt.s.Blocks(nil, in.ID, 0, 1<<40) {
			sizes, ids = append(sizes, b.Length), append(ids, b.ID)
			require.Equal(mt.rt, mt.g.parityByBlock[b.ID], b.Group)
			require.Equal(mt.rt, []bool{n.striped, n.striped}, []bool{b.ID.IsStriped(), b.EC != nil})
		}
		require.Equal(mt.rt, n.sizes, sizes, path)
		require.True(mt.rt, slices.Equal(n.ids, ids), path)
		f, open := mt.s.LookupOpenFile(in.ID)
		require.Equal(mt.rt, n.holder != "", open)
		require.Equal(mt.rt, n.holder, f.Holder)
	}
	c := mt.s.Counts()
	require.EqualValues(mt.rt, seen, c.Files+c.Directories)
	mt.compareParityGroups()
	mt.mirror.compareWithModel(mt)
}

func TestRandomOpsMatchModel(t *testing.T) {
	long.ReducePropertyTestCases(t)
	property.Check(t, func(rt *rapid.T) {
		h := newTestNamespace(t)
		x := &modelTest{
			testNamespace: h,
			rt:            rt,
			g:             newParityGroupModel(),
			m:             model{"/": {dir: true, mode: 0o755, group: "supergroup", ns: -1, ds: -1, truncateTo: -1}},
		}
		x.paths = []string{"/", "/a", "/b", "/a/b", "/a/c", "/a/b/c", "/a/b/d", "/b/a", "/b/a/e", "/f", "/g"}
		h.s.EnableEvents()
		h.mirror = treeFromInotifyEvents{"/": {dir: true, mode: 0o755, group: "supergroup"}}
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
				// The frozen view from which an fsimage is written must not see later ops.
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
