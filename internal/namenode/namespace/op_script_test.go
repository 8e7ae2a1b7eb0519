package namespace

import (
	"fmt"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"redoubt/dfs"
	"redoubt/internal/namenode/namespace/op"
	"redoubt/internal/test/golden"
)

// TestOpScriptsMatchExpectedOutput runs testdata/*.txt. A line that starts with "> " is a command,
// and the following lines are its expected output.
func TestOpScriptsMatchExpectedOutput(t *testing.T) {
	files, err := filepath.Glob("testdata/*.txt")
	require.NoError(t, err)
	require.NotEmpty(t, files)
	for _, name := range files {
		t.Run(strings.TrimSuffix(filepath.Base(name), ".txt"), func(t *testing.T) {
			text, err := os.ReadFile(name)
			require.NoError(t, err)
			x := &scriptRunner{testNamespace: newTestNamespace(t)}
			x.time = 1000
			var out strings.Builder
			for line := range strings.Lines(string(text)) {
				switch cmd, is := strings.CutPrefix(line, "> "); {
				case is:
					out.WriteString(line)
					out.WriteString(x.runCommand(strings.Fields(cmd)))
					require.NoError(t, x.s.CheckInvariants(), line)
				case strings.HasPrefix(line, "#") || line == "\n":
					out.WriteString(line)
				}
			}
			require.Equal(t, string(golden.ReadOrUpdateFile(t, name, []byte(out.String()))), out.String())
			x.replayAndCompareDigest()
			saveAndReloadImage(t, x.s)
		})
	}
}

// scriptRunner runs the commands of one script file.
type scriptRunner struct {
	*testNamespace
	auth         uint64 // path permission hash to put in the next op
	call         dfs.CallID
	blocks       []dfs.Block // allocated blocks, newest first
	lastGenStamp dfs.GenStamp
}

var errorKindNames = map[dfs.Kind]string{
	dfs.NotFound: "NotFound", dfs.AlreadyExists: "AlreadyExists", dfs.ParentNotDirectory: "ParentNotDirectory", dfs.NotDirectory: "NotDirectory", dfs.NotEmpty: "NotEmpty",
	dfs.InvalidPath: "InvalidPath", dfs.IllegalArgument: "IllegalArgument", dfs.BeingCreated: "BeingCreated", dfs.LeaseExpired: "LeaseExpired",
	dfs.TypeQuotaExceeded: "TypeQuotaExceeded", dfs.Unsupported: "Unsupported",
	dfs.Conflict: "Stale", dfs.NSQuotaExceeded: "NSQuotaExceeded", dfs.DSQuotaExceeded: "DSQuotaExceeded", dfs.Other: "Other",
	dfs.RecoveryInProgress: "RecoveryInProgress", dfs.NoXAttr: "NoXAttr", dfs.ACL: "ACL", dfs.RuntimeIllegal: "RuntimeIllegal",
	dfs.ComponentTooLong: "ComponentTooLong", dfs.DirectoryTooFull: "DirectoryTooFull",
}

func (x *scriptRunner) applyAndFormatResult(o op.Op) string {
	h := op.CommonHeader(o)
	h.Auth, h.Call = x.auth, x.call
	x.auth, x.call = 0, dfs.CallID{}
	r, err := x.apply(o)
	if err != nil {
		return formatError(err)
	}
	switch r := r.(type) {
	case nil:
		return "ok\n"
	case *op.CreateResult:
		return fmt.Sprintf("id=%d replaced=%d removed=%v retried=%v group=%s\n", r.Status.ID, r.Replaced, r.Removed, r.Retried, r.Status.Group)
	case *op.AddBlockResult:
		x.blocks = append([]dfs.Block{r.Block}, x.blocks...)
		return fmt.Sprintf("%s at %d retried=%v\n", r.Block, r.Offset, r.Retried)
	case *op.AppendResult:
		last := "none"
		if r.Last != nil {
			last = fmt.Sprintf("%s at %d", r.Last.Block, r.Last.Offset)
		}
		return fmt.Sprintf("last=%s\n", last)
	case *op.TruncateResult:
		x.blocks = append([]dfs.Block{r.Last}, x.blocks...)
		if r.GenStamp != 0 {
			x.lastGenStamp = r.GenStamp
		}
	}
	return strings.NewReplacer("&", "", " Groups:[]", "").Replace(fmt.Sprintf("%+v\n", r))
}

func formatError(err error) string {
	kind := dfs.ErrorKind(err)
	word, ok := errorKindNames[kind]
	if !ok {
		word = fmt.Sprint(kind)
	}
	return word + ": " + err.Error() + "\n"
}

// resolvePath resolves a path into its deepest existing parent and the components below it.
func (x *scriptRunner) resolvePath(path string) (dfs.InodeID, []string, *ResolvedPath) {
	names, err := dfs.PathComponents(path)
	require.NoError(x.t, err)
	w := new(ResolvedPath)
	require.NoError(x.t, x.s.ResolvePath(w, names))
	if n := len(w.Inodes); w.Last() != nil && n > 1 {
		return w.Inodes[n-2].ID, w.Names[n-2:], w
	}
	return w.Inodes[len(w.Inodes)-1].ID, w.missingNames(), w
}

func mustParseInt(s string) int64 {
	n, err := strconv.ParseInt(s, 0, 64)
	if err != nil {
		panic(err)
	}
	return n
}

func (x *scriptRunner) runCommand(args []string) string {
	args = append(args, "", "", "", "")
	switch args[0] {
	case "mkdir", "mkdir-p":
		parent, names, _ := x.resolvePath(args[1])
		return x.applyAndFormatResult(&op.Mkdirs{Parent: parent, Names: names, Mode: 0o1750, Owner: "alice", CreateParent: args[0] == "mkdir-p"})
	case "create", "overwrite", "overwrite-only":
		flags := map[string]uint32{"create": 1, "overwrite": 3, "overwrite-only": 2}[args[0]]
		parent, names, _ := x.resolvePath(args[1])
		return x.applyAndFormatResult(&op.Create{Parent: parent, Names: names, Mode: 0o640, Owner: "alice", Holder: args[2], Machine: "host1", Flags: flags,
			CreateParent: args[3] != "noparent", Replication: 3, BlockSize: 100})
	case "addblock": // "addblock PATH HOLDER LENGTH" also commits the previous block
		n, _ := x.s.LastBlock(x.inodeID(args[1]))
		if args[3] != "" && n.ID != 0 {
			n.Length = mustParseInt(args[3])
		}
		return x.applyAndFormatResult(&op.AddBlock{File: x.inodeID(args[1]), Holder: args[2], Previous: n.Block})
	case "addblock-again": // retry addBlock, as if its response was lost
		n, _ := x.s.PenultimateBlock(x.inodeID(args[1]))
		return x.applyAndFormatResult(&op.AddBlock{File: x.inodeID(args[1]), Holder: args[2], Previous: n.Block})
	case "addblock-wrong":
		return x.applyAndFormatResult(&op.AddBlock{File: x.inodeID(args[1]), Holder: args[2], Previous: dfs.Block{ID: 99, GenStamp: 1}})
	case "close":
		n, _ := x.s.LastBlock(x.inodeID(args[1]))
		if args[3] != "" {
			n.Length = mustParseInt(args[3])
		}
		return x.applyAndFormatResult(&op.Close{File: x.inodeID(args[1]), Holder: args[2], Last: n.Block})
	case "fsync":
		n, _ := x.s.LastBlock(x.inodeID(args[1]))
		n.Length = mustParseInt(args[3])
		return x.applyAndFormatResult(&op.UpdateBlocks{File: x.inodeID(args[1]), Holder: args[2], Action: op.BlockLength, Block: n.Block})
	case "stamp":
		r := x.mustApply(&op.NextStamp{}).(dfs.GenStamp)
		x.lastGenStamp = r
		return fmt.Sprintln(r)
	case "pipeline":
		n, _ := x.s.LastBlock(x.inodeID(args[1]))
		old := n.GenStamp
		n.GenStamp, n.Length = x.lastGenStamp, mustParseInt(args[3])
		return x.applyAndFormatResult(&op.UpdateBlocks{File: x.inodeID(args[1]), Holder: args[2], Action: op.BlockPipeline, Old: old, Block: n.Block})
	case "abandon":
		n, _ := x.s.LastBlock(x.inodeID(args[1]))
		return x.applyAndFormatResult(&op.AbandonBlock{File: x.inodeID(args[1]), Holder: args[2], Block: n.Block})
	}
	return x.runModifyCommand(args)
}

func (x *scriptRunner) runModifyCommand(args []string) string {
	switch args[0] {
	case "append":
		return x.applyAndFormatResult(&op.Append{File: x.inodeID(args[1]), Holder: args[2], Machine: "host2", NewBlock: args[3] == "new"})
	case "truncate":
		return x.applyAndFormatResult(&op.Truncate{File: x.inodeID(args[1]), Length: mustParseInt(args[2]), Holder: args[3], Machine: "host2"})
	case "commitsync": // script command syntax: commitsync PATH LENGTH
		return x.applyAndFormatResult(&op.CommitSync{Block: x.blocks[0], Stamp: x.lastGenStamp, Length: mustParseInt(args[2]), Close: true})
	case "rm", "rm-r":
		parent, names, w := x.resolvePath(args[1])
		o := &op.Delete{Parent: parent, Name: names[0], Recursive: args[0] == "rm-r"}
		if w.Last() != nil {
			o.Target = w.Last().ID
		}
		return x.applyAndFormatResult(o)
	case "mv", "rename", "rename-over":
		sp, sn, _ := x.resolvePath(args[1])
		dp, dn, _ := x.resolvePath(args[2])
		return x.applyAndFormatResult(&op.Rename{SrcParent: sp, SrcName: sn[0], DstParent: dp, DstName: dn[0], Legacy: args[0] == "mv", Overwrite: args[0] == "rename-over"})
	case "concat":
		return x.applyAndFormatResult(&op.Concat{Target: x.inodeID(args[1]), Sources: []dfs.InodeID{x.inodeID(args[2])}})
	case "chmod":
		return x.applyAndFormatResult(&op.SetAttr{Target: x.inodeID(args[1]), Mask: op.AttrMode, Mode: dfs.Mode(mustParseInt(args[2]))})
	case "chgrp":
		return x.applyAndFormatResult(&op.SetAttr{Target: x.inodeID(args[1]), Mask: op.AttrGroup, Group: args[2]})
	case "setrep":
		return x.applyAndFormatResult(&op.SetAttr{Target: x.inodeID(args[1]), Mask: op.AttrReplication, Replication: uint16(mustParseInt(args[2]))})
	case "policy":
		return x.applyAndFormatResult(&op.SetAttr{Target: x.inodeID(args[1]), Mask: op.AttrPolicy, Policy: uint8(mustParseInt(args[2]))})
	case "quota":
		return x.applyAndFormatResult(&op.SetAttr{Target: x.inodeID(args[1]), Mask: op.AttrNSQuota | op.AttrDSQuota, NSQuota: mustParseInt(args[2]), DSQuota: mustParseInt(args[3])})
	case "typequota": // script command syntax: typequota PATH TYPE BYTES
		t, _ := dfs.ParseStorageType(args[2])
		return x.applyAndFormatResult(&op.SetAttr{Target: x.inodeID(args[1]), Mask: op.AttrTypeQuota, DSQuota: mustParseInt(args[3]), QuotaType: uint8(t)})
	case "setxattr":
		return x.applyAndFormatResult(&op.SetXAttr{Target: x.inodeID(args[1]), Flags: uint8(mustParseInt(args[2])), Name: args[3], Value: []byte("v")})
	case "setacl": // "setacl PATH default|access" grants rwx to user bob
		scope := map[string]dfs.ACLScope{"access": dfs.ACLAccess, "default": dfs.ACLDefault}[args[2]]
		return x.applyAndFormatResult(&op.SetACL{Target: x.inodeID(args[1]), Mode: 0o770, Entries: []dfs.ACLEntry{{Type: 0, Scope: scope, Perm: 7, Name: "bob"}, {Type: 2, Scope: scope, Perm: 7}}})
	case "reassign":
		return x.applyAndFormatResult(&op.ReassignLease{File: x.inodeID(args[1]), OldHolder: args[2], Holder: args[3]})
	case "as": // authorize the next op against the path's current state
		_, _, w := x.resolvePath(args[1])
		x.auth = x.s.PathPermissionHash(&w.Inodes[len(w.Inodes)-1])
		return "ok\n"
	case "call": // set the next op's call ID
		x.call = dfs.CallID{Client: [16]byte{1}, Call: int32(mustParseInt(args[1]))}
		return "ok\n"
	case "pass": // "pass MS" advances the clock by MS milliseconds
		x.time += mustParseInt(args[1])
		return "ok\n"
	}
	return x.runQueryCommand(args)
}

func (x *scriptRunner) runQueryCommand(args []string) string {
	switch args[0] {
	case "stat":
		_, _, w := x.resolvePath(args[1])
		if w.Last() == nil {
			return fmt.Sprintf("none, %d missing\n", len(w.missingNames()))
		}
		st := x.s.Status(w.Last())
		return fmt.Sprintf("%d %d %o %s:%s len=%d mtime=%d repl=%d kids=%d policy=%d open=%v\n", st.Type, st.ID, st.Mode, st.Owner, st.Group,
			st.Length, st.ModTime, st.Replication, st.Children, st.StoragePolicy, w.Last().UnderConstruction)
	case "ls": // script command syntax: ls PATH MAX AFTER
		page, rest := x.s.ListDir(nil, x.inodeID(args[1]), args[3], int(mustParseInt(args[2])))
		var names []string
		for i := range page {
			names = append(names, page[i].Name)
		}
		return fmt.Sprintln(names, "and", rest)
	case "blocks":
		var b strings.Builder
		for _, i := range x.s.Blocks(nil, x.inodeID(args[1]), 0, 1<<40) {
			fmt.Fprintf(&b, "%s at %d len %d %s\n", i.Block, i.Offset, i.Length, i.State)
		}
		return b.String()
	case "sum":
		c, _ := x.s.StartContentSummary(x.inodeID(args[1]))
		for !c.CountMoreInodes(x.s, 1) {
		}
		return fmt.Sprintf("%+v\n", c.Sum)
	case "types":
		q, ok := x.s.storageTypeQuota(x.inodeID(args[1]))
		return fmt.Sprintln("limits", q.Limit, "used", q.Used, ok)
	case "lease":
		return fmt.Sprintln(x.s.AppendLeasedFiles(nil, args[1]), x.s.leaseHolders())
	case "writable":
		if err := x.s.checkLease(args[1], x.inodeID(args[1]), args[2]); err != nil {
			return formatError(err)
		}
		return "ok\n"
	}
	return "unknown command " + args[0] + "\n"
}

// missingNames returns the trailing path components that do not exist.
func (w *ResolvedPath) missingNames() []string { return w.Names[len(w.Inodes)-1:] }

// leaseHolders returns all lease holders, sorted bytewise.
func (s *State) leaseHolders() []string { return s.tree.LeaseHolders() }
