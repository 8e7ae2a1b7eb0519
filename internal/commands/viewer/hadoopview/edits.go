package hadoopview

import (
	"bufio"
	"encoding/hex"
	"fmt"
	"slices"
	"strconv"
	"strings"

	"redoubt/dfs"
	"redoubt/internal/hadoop/format"
	"redoubt/internal/protocol"
)

// EditSource calls visit for each edit of a segment, and returns the first error.
type EditSource func(visit func(*format.Edit) error) error

// WriteEditStats counts the edits of each type, like "hdfs oev -p stats". If read fails, the output
// covers the edits until then.
func WriteEditStats(w *bufio.Writer, layout int32, read EditSource) error {
	var counts [format.NumOpCodes]int64
	err := read(func(e *format.Edit) error {
		counts[e.Code]++
		return nil
	})
	const row = "    %-30.30s (%3d): %d\n"
	fmt.Fprintf(w, "    %-30s      : %d\n", "VERSION", layout)
	for code, n := range counts {
		fmt.Fprintf(w, row, format.OpCode(code), code, n)
	}
	fmt.Fprintf(w, row, "OP_INVALID", -1, 0)
	return err
}

// WriteEditsXML writes every edit, like "hdfs oev -p xml". If read fails, the output is a
// well-formed document with the edits until then.
func WriteEditsXML(w *bufio.Writer, layout int32, read EditSource) error {
	x := &editsXML{Writer: w}
	x.WriteString(`<?xml version="1.0" encoding="UTF-8" standalone="yes"?>` + "\n")
	x.openElement("EDITS")
	x.writeNumber("EDITS_VERSION", int64(layout))
	err := read(func(e *format.Edit) error {
		x.openElement("RECORD")
		x.writeText("OPCODE", e.Code.String())
		x.openElement("DATA")
		x.writeNumber("TXID", int64(e.TxID))
		x.writeFields(e)
		if e.HasCall {
			x.writeCall(e.Call)
		}
		x.closeElement()
		x.closeElement()
		return checkWriter(w)
	})
	x.closeElement()
	return err
}

type editsXML struct {
	*bufio.Writer
	open []string // the enclosing elements
}

// writeLine writes an indented line.
func (x *editsXML) writeLine(parts ...string) {
	for range x.open {
		x.WriteString("  ")
	}
	for _, part := range parts {
		x.WriteString(part)
	}
	x.WriteByte('\n')
}

func (x *editsXML) openElement(name string) {
	x.writeLine("<", name, ">")
	x.open = append(x.open, name)
}

func (x *editsXML) closeElement() {
	name := x.open[len(x.open)-1]
	x.open = x.open[:len(x.open)-1]
	x.writeLine("</", name, ">")
}

func (x *editsXML) writeNumber(name string, n int64) {
	x.writeLine("<", name, ">", strconv.FormatInt(n, 10), "</", name, ">")
}

func (x *editsXML) writeText(name, text string) {
	if text == "" {
		x.writeLine("<", name, "/>")
		return
	}
	b := x.AvailableBuffer()
	for _, c := range text {
		if c == '\r' || 0x7f <= c && c <= 0x9f || c > 0xffff { // as Java's XML serializer does
			b = fmt.Appendf(b, "&#%d;", c)
		} else {
			b = appendXMLRune(b, c)
		}
	}
	x.writeLine("<", name, ">", string(b), "</", name, ">")
}

// writeFields writes the fields that depend on the operation. LENGTH is a relic, and always 0.
func (x *editsXML) writeFields(e *format.Edit) {
	switch e.Code {
	case format.OpAdd, format.OpClose:
		x.writeNumber("LENGTH", 0)
		x.writeNumber("INODEID", int64(e.Inode))
		x.writeText("PATH", e.Path)
		x.writeNumber("REPLICATION", int64(e.Replication))
		x.writeNumber("MTIME", e.Time)
		x.writeNumber("ATIME", e.AccessTime)
		x.writeNumber("BLOCKSIZE", e.BlockSize)
		x.writeText("CLIENT_NAME", e.ClientName)
		x.writeText("CLIENT_MACHINE", e.ClientMachine)
		x.writeText("OVERWRITE", strconv.FormatBool(e.Overwrite))
		x.writeBlocks(e.Blocks)
		x.writePermission(e)
		if e.Code == format.OpAdd {
			x.writeACL(e.ACL)
			x.writeNumber("ERASURE_CODING_POLICY_ID", int64(e.ECPolicyID))
		}
	case format.OpAppend:
		x.writeText("PATH", e.Path)
		x.writeText("CLIENT_NAME", e.ClientName)
		x.writeText("CLIENT_MACHINE", e.ClientMachine)
		x.writeText("NEWBLOCK", strconv.FormatBool(e.NewBlock))
	case format.OpAddBlock, format.OpUpdateBlocks:
		x.writeText("PATH", e.Path)
		x.writeBlocks(e.Blocks)
	case format.OpTruncate:
		x.writeText("SRC", e.Path)
		x.writeText("CLIENTNAME", e.ClientName)
		x.writeText("CLIENTMACHINE", e.ClientMachine)
		x.writeNumber("NEWLENGTH", e.Length)
		x.writeNumber("TIMESTAMP", e.Time)
		x.writeBlocks(e.Blocks)
	case format.OpReassignLease:
		x.writeText("LEASEHOLDER", e.ClientName)
		x.writeText("PATH", e.Path)
		x.writeText("NEWHOLDER", e.NewName)
	case format.OpAllocateBlockID:
		x.writeNumber("BLOCK_ID", int64(e.BlockID))
	case format.OpSetGenStampV1:
		x.writeNumber("GENSTAMP", int64(e.GenStamp))
	case format.OpSetGenStampV2:
		x.writeNumber("GENSTAMPV2", int64(e.GenStamp))
	case format.OpMkdir:
		x.writeNumber("LENGTH", 0)
		x.writeNumber("INODEID", int64(e.Inode))
		x.writeText("PATH", e.Path)
		x.writeNumber("TIMESTAMP", e.Time)
		x.writePermission(e)
		x.writeACL(e.ACL)
		x.writeXAttrs(e.XAttrs)
	case format.OpSymlink:
		x.writeNumber("LENGTH", 0)
		x.writeNumber("INODEID", int64(e.Inode))
		x.writeText("PATH", e.Path)
		x.writeText("VALUE", e.Dst)
		x.writeNumber("MTIME", e.Time)
		x.writeNumber("ATIME", e.AccessTime)
		x.writePermission(e)
	case format.OpDelete:
		x.writeNumber("LENGTH", 0)
		x.writeText("PATH", e.Path)
		x.writeNumber("TIMESTAMP", e.Time)
	case format.OpRenameOld, format.OpRename:
		x.writeNumber("LENGTH", 0)
		x.writeText("SRC", e.Path)
		x.writeText("DST", e.Dst)
		x.writeNumber("TIMESTAMP", e.Time)
		if e.Code == format.OpRename {
			var names []string
			for _, option := range e.RenameOptions {
				names = append(names, renameOptions[option])
			}
			x.writeText("OPTIONS", strings.Join(names, "|"))
		}
	case format.OpConcat:
		x.writeNumber("LENGTH", 0)
		x.writeText("TRG", e.Path)
		x.writeNumber("TIMESTAMP", e.Time)
		x.openElement("SOURCES")
		for i, source := range e.Sources {
			x.writeText("SOURCE"+strconv.Itoa(i+1), source)
		}
		x.closeElement()
	case format.OpSetReplication:
		x.writeText("PATH", e.Path)
		x.writeNumber("REPLICATION", int64(e.Replication))
	case format.OpSetPermissions:
		x.writeText("SRC", e.Path)
		x.writeNumber("MODE", int64(e.Mode))
	case format.OpSetOwner:
		x.writeText("SRC", e.Path)
		if e.Owner != "" {
			x.writeText("USERNAME", e.Owner)
		}
		if e.Group != "" {
			x.writeText("GROUPNAME", e.Group)
		}
	case format.OpTimes:
		x.writeNumber("LENGTH", 0)
		x.writeText("PATH", e.Path)
		x.writeNumber("MTIME", e.Time)
		x.writeNumber("ATIME", e.AccessTime)
	case format.OpSetStoragePolicy:
		x.writeText("PATH", e.Path)
		x.writeNumber("POLICYID", int64(e.StoragePolicy))
	case format.OpClearNSQuota:
		x.writeText("SRC", e.Path)
	case format.OpSetNSQuota:
		x.writeText("SRC", e.Path)
		x.writeNumber("NSQUOTA", e.NameQuota)
	case format.OpSetQuota:
		x.writeText("SRC", e.Path)
		x.writeNumber("NSQUOTA", e.NameQuota)
		x.writeNumber("DSQUOTA", e.SpaceQuota)
	case format.OpSetTypeQuota:
		x.writeText("SRC", e.Path)
		x.writeNumber("STORAGETYPE", int64(slices.Index(format.StorageTypes, e.StorageType)))
		x.writeNumber("DSQUOTA", e.SpaceQuota)
	case format.OpSetACL:
		x.writeText("SRC", e.Path)
		x.writeACL(e.ACL)
	case format.OpSetXAttr, format.OpRemoveXAttr:
		x.writeText("SRC", e.Path)
		x.writeXAttrs(e.XAttrs)
	case format.OpAllowSnapshot, format.OpDisallowSnapshot:
		x.writeText("SNAPSHOTROOT", e.Path)
	case format.OpCreateSnapshot, format.OpDeleteSnapshot:
		x.writeText("SNAPSHOTROOT", e.Path)
		x.writeText("SNAPSHOTNAME", e.Name)
		x.writeNumber("MTIME", e.Time)
	case format.OpRenameSnapshot:
		x.writeText("SNAPSHOTROOT", e.Path)
		x.writeText("SNAPSHOTOLDNAME", e.Name)
		x.writeText("SNAPSHOTNEWNAME", e.NewName)
		x.writeNumber("MTIME", e.Time)
	case format.OpGetDelegationToken, format.OpRenewDelegationToken:
		x.writeToken(&e.Token)
		x.writeNumber("EXPIRY_TIME", e.Token.Expiry)
	case format.OpCancelDelegationToken:
		x.writeToken(&e.Token)
	case format.OpUpdateMasterKey:
		x.openElement("DELEGATION_KEY")
		x.writeNumber("KEY_ID", int64(e.Key.ID))
		x.writeNumber("EXPIRY_DATE", e.Key.Expiry)
		if e.Key.Secret != nil {
			x.writeText("KEY", hex.EncodeToString(e.Key.Secret))
		}
		x.closeElement()
	case format.OpAddCacheDirective, format.OpModifyCacheDirective,
		format.OpRemoveCacheDirective:
		x.writeCacheDirective(&e.Directive)
	case format.OpAddCachePool, format.OpModifyCachePool, format.OpRemoveCachePool:
		x.writeCachePool(&e.Pool)
	case format.OpAddECPolicy:
		x.writeECPolicy(&e.ECPolicy)
	case format.OpEnableECPolicy, format.OpDisableECPolicy, format.OpRemoveECPolicy:
		x.writeText("POLICYNAME", e.Name)
	case format.OpRollingUpgradeStart:
		x.writeNumber("STARTTIME", e.Time)
	case format.OpRollingUpgradeFinalize:
		x.writeNumber("FINALIZETIME", e.Time)
	}
}

var (
	renameOptions = [...]string{"NONE", "OVERWRITE", "TO_TRASH"}
	aclScopes     = [...]string{"ACCESS", "DEFAULT"}
	aclTypes      = [...]string{"USER", "GROUP", "MASK", "OTHER"}
)

func (x *editsXML) writeCall(call protocol.CallID) {
	var uuid string
	if c := call.Client; c != [16]byte{} {
		uuid = fmt.Sprintf("%x-%x-%x-%x-%x", c[:4], c[4:6], c[6:8], c[8:10], c[10:])
	}
	x.writeText("RPC_CLIENTID", uuid)
	x.writeNumber("RPC_CALLID", int64(call.Call))
}

func (x *editsXML) writeBlocks(blocks []dfs.Block) {
	for _, b := range blocks {
		x.openElement("BLOCK")
		x.writeNumber("BLOCK_ID", int64(b.ID))
		x.writeNumber("NUM_BYTES", b.Length)
		x.writeNumber("GENSTAMP", int64(b.GenStamp))
		x.closeElement()
	}
}

func (x *editsXML) writePermission(e *format.Edit) {
	x.openElement("PERMISSION_STATUS")
	x.writeText("USERNAME", e.Owner)
	x.writeText("GROUPNAME", e.Group)
	x.writeNumber("MODE", int64(e.Mode))
	x.closeElement()
}

func (x *editsXML) writeACL(acl []dfs.ACLEntry) {
	for _, entry := range acl {
		x.openElement("ENTRY")
		x.writeText("SCOPE", aclScopes[entry.Scope])
		x.writeText("TYPE", aclTypes[entry.Type])
		if entry.Name != "" {
			x.writeText("NAME", entry.Name)
		}
		x.writeText("PERM", entry.Perm.RWXString())
		x.closeElement()
	}
}

func (x *editsXML) writeXAttrs(attrs []dfs.XAttr) {
	for _, a := range attrs {
		x.openElement("XATTR")
		x.writeText("NAMESPACE", xattrNamespaces[a.Space])
		x.writeText("NAME", a.Name)
		if a.Value != nil {
			x.writeText("VALUE", "0x"+hex.EncodeToString(a.Value))
		}
		x.closeElement()
	}
}

func (x *editsXML) writeToken(t *format.DelegationToken) {
	x.openElement("DELEGATION_TOKEN_IDENTIFIER")
	x.writeText("KIND", "HDFS_DELEGATION_TOKEN")
	x.writeNumber("SEQUENCE_NUMBER", int64(t.Sequence))
	x.writeText("OWNER", t.Owner)
	x.writeText("RENEWER", t.Renewer)
	x.writeText("REALUSER", t.RealUser)
	x.writeNumber("ISSUE_DATE", t.Issued)
	x.writeNumber("MAX_DATE", t.MaxDate)
	x.writeNumber("MASTER_KEY_ID", int64(t.KeyID))
	x.closeElement()
}

func (x *editsXML) writeCacheDirective(d *format.CacheDirective) {
	x.writeNumber("ID", d.ID)
	if d.Path != nil {
		x.writeText("PATH", *d.Path)
	}
	if d.Replication != nil {
		x.writeNumber("REPLICATION", *d.Replication)
	}
	if d.Pool != nil {
		x.writeText("POOL", *d.Pool)
	}
	if d.Expiry != nil {
		x.writeNumber("EXPIRATION", *d.Expiry)
	}
}

func (x *editsXML) writeCachePool(p *format.CachePool) {
	x.writeText("POOLNAME", p.Name)
	if p.Owner != nil {
		x.writeText("OWNERNAME", *p.Owner)
	}
	if p.Group != nil {
		x.writeText("GROUPNAME", *p.Group)
	}
	if p.Mode != nil {
		x.writeNumber("MODE", *p.Mode)
	}
	if p.Limit != nil {
		x.writeNumber("LIMIT", *p.Limit)
	}
	if p.MaxRelativeExpiry != nil {
		x.writeNumber("MAXRELATIVEEXPIRY", *p.MaxRelativeExpiry)
	}
	if p.Replication != nil {
		x.writeNumber("DEFAULTREPLICATION", *p.Replication)
	}
}

func (x *editsXML) writeECPolicy(p *format.ECPolicy) {
	x.writeText("CODEC", p.Codec)
	x.writeNumber("DATAUNITS", int64(p.Data))
	x.writeNumber("PARITYUNITS", int64(p.Parity))
	x.writeNumber("CELLSIZE", int64(p.CellSize))
	x.writeNumber("EXTRAOPTIONS", int64(len(p.Options)))
	for _, o := range p.Options {
		x.openElement("EXTRAOPTION")
		x.writeText("KEY", o.Key)
		x.writeText("VALUE", o.Value)
		x.closeElement()
	}
}
