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
	"redoubt/internal/protocol"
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
	call         protocol.CallID
	blocks       []dfs.Block // allocated blocks, newest first
	lastGenStamp dfs.GenStamp
}

var errorKindNames = map[dfs.Kind]string{
	dfs.NotFound:           "NotFound",
	dfs.AlreadyExists:      "AlreadyExists",
	dfs.ParentNotDirectory: "ParentNotDirectory",
	dfs.NotDirectory:       "NotDirectory",
	dfs.NotEmpty:           "NotEmpty",
	dfs.InvalidPath:        "InvalidPath",
	dfs.IllegalArgument:    "IllegalArgument",
	dfs.BeingCreated:       "BeingCreated",
	dfs.LeaseExpired:       "LeaseExpired",
	dfs.TypeQuotaExceeded:  "TypeQuotaExceeded",
	dfs.Unsupported:        "Unsupported",
	dfs.Conflict:           "Stale",
	dfs.NSQuotaExceeded:    "NSQuotaExceeded",
	dfs.DSQuotaExceeded:    "DSQuotaExceeded",
	dfs.Other:              "Other",
	dfs.RecoveryInProgress: "RecoveryInProgress",
	dfs.NoXAttr:            "NoXAttr",
	dfs.ACL:                "ACL",
	dfs.RuntimeIllegal:     "RuntimeIllegal",
	dfs.ComponentTooLong:   "ComponentTooLong",
	dfs.DirectoryTooFull:   "DirectoryTooFull",
}

func (s *scriptRunner) applyAndFormatResult(o op.Op) string {
	h := op.CommonHeader(o)
	h.Auth, h.Call = s.auth, s.call
	s.auth, s.call = 0, protocol.CallID{}
	r, err := s.apply(o)
	if err != nil {
		return formatError(err)
	}
	switch r := r.(type) {
	case nil:
		return "ok\n"
	case *op.CreateResult:
		return fmt.Sprintf("id=%d replaced=%d removed=%v retried=%v group=%s\n", r.Status.ID, r.Replaced, r.Removed, r.Retried, r.Status.Group)
	case *op.AddBlockResult:
		s.blocks = append([]dfs.Block{r.Block}, s.blocks...)
		return fmt.Sprintf("%s at %d retried=%v\n", r.Block, r.Offset, r.Retried)
	case *op.AppendResult:
		last := "none"
		if r.Last != nil {
			last = fmt.Sprintf("%s at %d", r.Last.Block, r.Last.Offset)
		}
		return fmt.Sprintf("last=%s\n", last)
	case *op.TruncateResult:
		s.blocks = append([]dfs.Block{r.Last}, s.blocks...)
		if r.GenStamp != 0 {
			s.lastGenStamp = r.GenStamp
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
func (s *scriptRunner) resolvePath(path string) (dfs.InodeID, []string, *ResolvedPath) {
	names, err := dfs.PathComponents(path)
	require.NoError(s.t, err)
	w := new(ResolvedPath)
	require.NoError(s.t, s.s.ResolvePath(w, names))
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

func (s *scriptRunner) runCommand(args []string) string {
	args = append(args, "", "", "", "")
	switch args[0] {
	case "mkdir", "mkdir-p":
		parent, names, _ := s.resolvePath(args[1])
		return s.applyAndFormatResult(&op.Mkdirs{Parent: parent, Names: names, Mode: 0o1750, Owner: "alice", CreateParent: args[0] == "mkdir-p"})
	case "create", "overwrite", "overwrite-only":
		flags := map[string]uint32{"create": 1, "overwrite": 3, "overwrite-only": 2}[args[0]]
		parent, names, _ := s.resolvePath(args[1])
		return s.applyAndFormatResult(&op.Create{Parent: parent, Names: names, Mode: 0o640, Owner: "alice", Holder: args[2], Machine: "host1", Flags: flags,
			CreateParent: args[3] != "noparent", Replication: 3, BlockSize: 100})
	case "addblock": // "addblock PATH HOLDER LENGTH" also commits the previous block
		n, _ := s.s.LastBlock(s.inodeID(args[1]))
		if args[3] != "" && n.ID != 0 {
			n.Length = mustParseInt(args[3])
		}
		return s.applyAndFormatResult(&op.AddBlock{File: s.inodeID(args[1]), Holder: args[2], Previous: n.Block})
	case "addblock-again": // retry addBlock, as if its response was lost
		n, _ := s.s.PenultimateBlock(s.inodeID(args[1]))
		return s.applyAndFormatResult(&op.AddBlock{File: s.inodeID(args[1]), Holder: args[2], Previous: n.Block})
	case "addblock-wrong":
		return s.applyAndFormatResult(&op.AddBlock{File: s.inodeID(args[1]), Holder: args[2], Previous: dfs.Block{ID: 99, GenStamp: 1}})
	case "close":
		n, _ := s.s.LastBlock(s.inodeID(args[1]))
		if args[3] != "" {
			n.Length = mustParseInt(args[3])
		}
		return s.applyAndFormatResult(&op.Close{File: s.inodeID(args[1]), Holder: args[2], Last: n.Block})
	case "fsync":
		n, _ := s.s.LastBlock(s.inodeID(args[1]))
		n.Length = mustParseInt(args[3])
		return s.applyAndFormatResult(&op.UpdateBlocks{File: s.inodeID(args[1]), Holder: args[2], Action: op.BlockLength, Block: n.Block})
	case "stamp":
		r := s.mustApply(&op.NextStamp{}).(dfs.GenStamp)
		s.lastGenStamp = r
		return fmt.Sprintln(r)
	case "pipeline":
		n, _ := s.s.LastBlock(s.inodeID(args[1]))
		old := n.GenStamp
		n.GenStamp, n.Length = s.lastGenStamp, mustParseInt(args[3])
		return s.applyAndFormatResult(&op.UpdateBlocks{File: s.inodeID(args[1]), Holder: args[2], Action: op.BlockPipeline, Old: old, Block: n.Block})
	case "abandon":
		n, _ := s.s.LastBlock(s.inodeID(args[1]))
		return s.applyAndFormatResult(&op.AbandonBlock{File: s.inodeID(args[1]), Holder: args[2], Block: n.Block})
	}
	return s.runModifyCommand(args)
}

func (s *scriptRunner) runModifyCommand(args []string) string {
	switch args[0] {
	case "append":
		return s.applyAndFormatResult(&op.Append{File: s.inodeID(args[1]), Holder: args[2], Machine: "host2", NewBlock: args[3] == "new"})
	case "truncate":
		return s.applyAndFormatResult(&op.Truncate{File: s.inodeID(args[1]), Length: mustParseInt(args[2]), Holder: args[3], Machine: "host2"})
	case "commitsync": // script command syntax: commitsync PATH LENGTH
		return s.applyAndFormatResult(&op.CommitSync{Block: s.blocks[0], GenStamp: s.lastGenStamp, Length: mustParseInt(args[2]), Close: true})
	case "rm", "rm-r":
		parent, names, w := s.resolvePath(args[1])
		o := &op.Delete{Parent: parent, Name: names[0], Recursive: args[0] == "rm-r"}
		if w.Last() != nil {
			o.Target = w.Last().ID
		}
		return s.applyAndFormatResult(o)
	case "mv", "rename", "rename-over":
		sp, sn, _ := s.resolvePath(args[1])
		dp, dn, _ := s.resolvePath(args[2])
		return s.applyAndFormatResult(
			&op.Rename{SrcParent: sp, SrcName: sn[0], DstParent: dp, DstName: dn[0], Legacy: args[0] == "mv", Overwrite: args[0] == "rename-over"},
		)
	case "concat":
		return s.applyAndFormatResult(&op.Concat{Target: s.inodeID(args[1]), Sources: []dfs.InodeID{s.inodeID(args[2])}})
	case "chmod":
		return s.applyAndFormatResult(&op.SetAttr{Target: s.inodeID(args[1]), Mask: op.AttrMode, Mode: dfs.Mode(mustParseInt(args[2]))})
	case "chgrp":
		return s.applyAndFormatResult(&op.SetAttr{Target: s.inodeID(args[1]), Mask: op.AttrGroup, Group: args[2]})
	case "setrep":
		return s.applyAndFormatResult(&op.SetAttr{Target: s.inodeID(args[1]), Mask: op.AttrReplication, Replication: uint16(mustParseInt(args[2]))})
	case "policy":
		return s.applyAndFormatResult(&op.SetAttr{Target: s.inodeID(args[1]), Mask: op.AttrPolicy, Policy: uint8(mustParseInt(args[2]))})
	case "quota":
		return s.applyAndFormatResult(
			&op.SetAttr{Target: s.inodeID(args[1]), Mask: op.AttrNSQuota | op.AttrDSQuota, NSQuota: mustParseInt(args[2]), DSQuota: mustParseInt(args[3])},
		)
	case "typequota": // script command syntax: typequota PATH TYPE BYTES
		t, _ := dfs.ParseStorageType(args[2])
		return s.applyAndFormatResult(&op.SetAttr{Target: s.inodeID(args[1]), Mask: op.AttrTypeQuota, DSQuota: mustParseInt(args[3]), QuotaType: uint8(t)})
	case "setxattr":
		return s.applyAndFormatResult(&op.SetXAttr{Target: s.inodeID(args[1]), Flags: uint8(mustParseInt(args[2])), Name: args[3], Value: []byte("v")})
	case "setacl": // "setacl PATH default|access" grants rwx to user bob
		scope := map[string]dfs.ACLScope{"access": dfs.ACLAccess, "default": dfs.ACLDefault}[args[2]]
		return s.applyAndFormatResult(
			&op.SetACL{
				Target:  s.inodeID(args[1]),
				Mode:    0o770,
				Entries: []dfs.ACLEntry{{Type: 0, Scope: scope, Perm: 7, Name: "bob"}, {Type: 2, Scope: scope, Perm: 7}},
			},
		)
	case "reassign":
		return s.applyAndFormatResult(&op.ReassignLease{File: s.inodeID(args[1]), OldHolder: args[2], Holder: args[3]})
	case "as": // "as PATH" puts PATH's current permission hash into the next op
		_, _, w := s.resolvePath(args[1])
		s.auth = s.s.PathPermissionHash(&w.Inodes[len(w.Inodes)-1])
		return "ok\n"
	case "call": // set the next op's call ID
		s.call = protocol.CallID{Client: [16]byte{1}, Call: int32(mustParseInt(args[1]))}
		return "ok\n"
	case "pass": // "pass MS" advances the clock by MS milliseconds
		s.time += mustParseInt(args[1])
		return "ok\n"
	}
	return s.runQueryCommand(args)
}

func (s *scriptRunner) runQueryCommand(args []string) string {
	switch args[0] {
	case "stat":
		_, _, w := s.resolvePath(args[1])
		if w.Last() == nil {
			return fmt.Sprintf("none, %d missing\n", len(w.missingNames()))
		}
		st := s.s.Status(w.Last())
		return fmt.Sprintf("%d %d %o %s:%s len=%d mtime=%d repl=%d kids=%d policy=%d open=%v\n", st.Type, st.ID, st.Mode, st.Owner, st.Group,
			st.Length, st.ModTime, st.Replication, st.Children, st.StoragePolicy, w.Last().UnderConstruction)
	case "ls": // script command syntax: ls PATH MAX AFTER
		page, rest := s.s.ListDir(nil, s.inodeID(args[1]), args[3], int(mustParseInt(args[2])))
		var names []string
		for i := range page {
			names = append(names, page[i].Name)
		}
		return fmt.Sprintln(names, "and", rest)
	case "blocks":
		var b strings.Builder
		for _, i := range s.s.Blocks(nil, s.inodeID(args[1]), 0, 1<<40) {
			fmt.Fprintf(&b, "%s at %d len %d %s\n", i.Block, i.Offset, i.Length, i.State)
		}
		return b.String()
	case "sum":
		c, _ := s.s.StartContentSummary(s.inodeID(args[1]))
		for !c.CountMoreInodes(s.s, 1) {
		}
		return fmt.Sprintf("%+v\n", c.Sum)
	case "types":
		q, ok := s.s.storageTypeQuota(s.inodeID(args[1]))
		return fmt.Sprintln("limits", q.Limit, "used", q.Used, ok)
	case "lease":
		return fmt.Sprintln(s.s.AppendLeasedFiles(nil, args[1]), s.s.leaseHolders())
	case "writable":
		if err := s.s.checkLease(s.inodeID(args[1]), args[2]); err != nil {
			return formatError(err)
		}
		return "ok\n"
	}
	return "unknown command " + args[0] + "\n"
}

// missingNames returns the trailing path components that do not exist.
func (p *ResolvedPath) missingNames() []string { return p.Names[len(p.Inodes)-1:] }

// leaseHolders returns all lease holders, sorted bytewise.
func (s *State) leaseHolders() []string { return s.tree.LeaseHolders() }
