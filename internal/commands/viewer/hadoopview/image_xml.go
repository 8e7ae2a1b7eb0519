package hadoopview

import (
	"bufio"
	"cmp"
	"encoding/hex"
	"fmt"
	"time"
	"unicode/utf8"

	"redoubt/dfs"
	"redoubt/internal/hadoop/format"
	"redoubt/internal/version"
)

// WriteImageXML writes all of an image, like "hdfs oiv -p XML".
func WriteImageXML(w *bufio.Writer, img Image) error {
	x := imageXML{w, img}
	x.WriteString("<?xml version=\"1.0\"?>\n<fsimage><version>")
	x.writeNumber("layoutVersion", int64(img.Describe().Layout))
	x.writeNumber("onDiskVersion", 1)
	x.writeText("oivRevision", "redoubt-"+version.String())

	x.WriteString("</version>\n<NameSection>")
	x.writeNumber("namespaceId", int64(int32(img.Describe().NamespaceID)))
	x.writeNumber("genstampV1", int64(img.Describe().LegacyGenStamp))
	x.writeNumber("genstampV2", int64(img.Describe().GenStamp))
	x.writeNumber("genstampV1Limit", int64(img.Describe().LegacyGenStampLimit))
	x.writeNumber("lastAllocatedBlockId", int64(img.Describe().LastBlockID))
	x.writeNumber("txid", int64(img.Describe().TxID))
	x.WriteString("</NameSection>\n")

	if err := x.writeECPolicies(); err != nil {
		return err
	}

	// The remaining sections, in the order in which Hadoop prints them.
	sections := []struct {
		section, element, suffix string
		write                    func() error
	}{
		{format.SectionInodes, "INodeSection", "\n", x.writeInodes},
		{format.SectionReferences, "INodeReferenceSection", "", x.writeReferences},
		{format.SectionSnapshots, "SnapshotSection", "\n", x.writeSnapshots},
		{format.SectionDirEntries, "INodeDirectorySection", "\n", x.writeDirEntries},
		{format.SectionOpenFiles, "FileUnderConstructionSection", "\n", x.writeOpenFiles},
		{format.SectionDiffs, "SnapshotDiffSection", "\n", x.writeDiffs},
		{format.SectionSecrets, "SecretManagerSection", "", x.writeSecrets},
		{format.SectionCaches, "CacheManagerSection", "\n", x.writeCaches},
	}
	for _, s := range sections {
		if !img.HasSection(s.section) {
			continue
		}
		x.writeTag("<", s.element)
		if err := s.write(); err != nil {
			return err
		}
		x.writeTag("</", s.element)
		x.WriteString(s.suffix)
	}

	x.WriteString("</fsimage>\n")
	return nil
}

type imageXML struct {
	*bufio.Writer
	img Image
}

func (x imageXML) writeTag(opening, name string) {
	x.WriteString(opening)
	x.WriteString(name)
	x.WriteByte('>')
}

func (x imageXML) writeNumber(name string, n int64) {
	x.writeTag("<", name)
	writeInt(x.Writer, n)
	x.writeTag("</", name)
}

func (x imageXML) writeText(name, text string) {
	x.writeTag("<", name)
	b := x.AvailableBuffer()
	for _, c := range text {
		switch c {
		case '"':
			b = append(b, "&quot;"...)
		case '\'':
			b = append(b, "&apos;"...)
		default:
			b = appendXMLRune(b, c)
		}
	}
	x.Write(b)
	x.writeTag("</", name)
}

func (x imageXML) writeDate(name string, millis int64) {
	x.writeText(name, time.UnixMilli(millis).UTC().Format("2006-01-02T15:04:05.000"))
}

func (x imageXML) writeECPolicies() error {
	policies, err := x.img.ReadECPolicies()
	if err != nil || len(policies) == 0 {
		return err
	}

	x.WriteString("<ErasureCodingSection>\n")
	for _, policy := range policies {
		x.WriteString("<erasureCodingPolicy>\n")
		x.writeNumber("policyId", int64(policy.ID))
		x.writeText("policyName", policy.Name)
		x.writeNumber("cellSize", int64(policy.CellSize))
		x.writeText("policyState", policy.State.String())

		x.WriteString("<ecSchema>\n")
		x.writeText("codecName", policy.Codec)
		x.writeNumber("dataUnits", int64(policy.Data))
		x.writeNumber("parityUnits", int64(policy.Parity))
		if len(policy.Options) > 0 {
			x.WriteString("<extraOptions>\n")
			for _, option := range policy.Options {
				x.WriteString("<option>\n")
				x.writeText("key", option.Key)
				x.writeText("value", option.Value)
				x.WriteString("</option>\n")
			}
			x.WriteString("</extraOptions>\n")
		}
		x.WriteString("</ecSchema>\n</erasureCodingPolicy>\n\n")
	}
	x.WriteString("</ErasureCodingSection>\n\n")
	return nil
}

func (x imageXML) writeInodes() error {
	x.writeNumber("lastInodeId", int64(x.img.Describe().LastInodeID))
	x.writeNumber("numInodes", x.img.Describe().NumInodes)
	return x.img.ReadInodes(func(inode *format.Inode) error {
		x.WriteString("<inode>")
		x.writeInode(inode)
		x.WriteString("</inode>\n")
		return checkWriter(x.Writer)
	})
}

var inodeTypes = [...]string{
	format.File: "FILE", format.Directory: "DIRECTORY", format.Symlink: "SYMLINK",
}

func (x imageXML) writeInode(inode *format.Inode) {
	x.writeNumber("id", int64(inode.ID))
	x.writeText("type", inodeTypes[inode.Type])
	x.writeText("name", string(inode.Name))

	switch inode.Type {
	case format.File:
		x.writeFile(inode)
	case format.Directory:
		x.writeDirectory(inode)
	case format.Symlink:
		x.writeAttributes(inode)
		x.writeText("target", string(inode.Target))
		x.writeNumber("mtime", inode.ModTime)
		x.writeNumber("atime", inode.AccessTime)
	}
}

// missingFile is what Hadoop prints for a file diff without a copy of the attributes.
var missingFile = new(format.Inode)

func (x imageXML) writeFile(inode *format.Inode) {
	if inode.Striped {
		x.writeNumber("replication", 1)
	} else {
		x.writeNumber("replication", int64(inode.Replication))
	}
	x.writeNumber("mtime", inode.ModTime)
	x.writeNumber("atime", inode.AccessTime)
	x.writeNumber("preferredBlockSize", inode.BlockSize)
	x.writeAttributes(inode)
	x.writeBlocks(inode.Blocks)

	if inode != missingFile {
		x.writeNumber("storagePolicyId", int64(inode.StoragePolicy))
	}
	if inode.Striped {
		x.writeText("blockType", "STRIPED")
		x.writeNumber("erasureCodingPolicyId", int64(inode.ECPolicy))
	}
	if inode.UnderConstruction {
		x.WriteString("<file-under-construction>")
		x.writeText("clientName", inode.ClientName)
		x.writeText("clientMachine", inode.ClientMachine)
		x.WriteString("</file-under-construction>\n")
	}
}

func (x imageXML) writeBlocks(blocks []dfs.Block) {
	if len(blocks) == 0 {
		return
	}

	x.WriteString("<blocks>")
	for _, block := range blocks {
		x.WriteString("<block>")
		x.writeNumber("id", int64(block.ID))
		x.writeNumber("genstamp", int64(block.GenStamp))
		x.writeNumber("numBytes", block.Length)
		x.WriteString("</block>\n")
	}
	x.WriteString("</blocks>\n")
}

func (x imageXML) writeDirectory(inode *format.Inode) {
	x.writeNumber("mtime", inode.ModTime)
	x.writeAttributes(inode)
	x.writeNumber("nsquota", inode.NameQuota)
	x.writeNumber("dsquota", inode.SpaceQuota)
	for _, quota := range inode.TypeQuotas {
		x.WriteString("<typeQuota>")
		x.writeText("type", quota.Type.String())
		x.writeNumber("quota", quota.Limit)
		x.WriteString("</typeQuota>")
	}
}

// writeAttributes writes the permissions, extended attributes and ACL.
func (x imageXML) writeAttributes(inode *format.Inode) {
	owner, group := cmp.Or(inode.Owner, "null"), cmp.Or(inode.Group, "null")
	x.writeText("permission", fmt.Sprintf("%s:%s:%04o", owner, group, uint16(inode.Mode)))

	if inode.HasXAttrs {
		x.WriteString("<xattrs>")
		for _, attr := range inode.XAttrs {
			x.WriteString("<xattr>")
			x.writeText("ns", xattrNamespaces[attr.Space])
			x.writeText("name", attr.Name)
			if utf8.Valid(attr.Value) {
				x.writeText("val", string(attr.Value))
			} else {
				x.writeText("valHex", hex.EncodeToString(attr.Value))
			}
			x.WriteString("</xattr>")
		}
		x.WriteString("</xattrs>")
	}

	if len(inode.ACL) > 0 {
		x.WriteString("<acls>")
		for _, entry := range inode.ACL {
			x.writeText("acl", entry.String())
		}
		x.WriteString("</acls>")
	}
}

func (x imageXML) writeReferences() error {
	return x.img.ReadReferences(func(ref *format.Reference) error {
		x.WriteString("<ref>")
		x.writeNumber("referredId", int64(ref.Inode))
		x.writeText("name", string(ref.Name))
		x.writeNumber("dstSnapshotId", int64(ref.DstSnapshot))
		x.writeNumber("lastSnapshotId", int64(ref.LastSnapshot))
		x.WriteString("</ref>\n")
		return checkWriter(x.Writer)
	})
}

func (x imageXML) writeSnapshots() error {
	table, err := x.img.ReadSnapshots()
	if err != nil {
		return err
	}

	x.writeNumber("snapshotCounter", int64(table.NextID))
	x.writeNumber("numSnapshots", int64(len(table.Snapshots)))
	if len(table.Snapshottable) > 0 {
		x.WriteString("<snapshottableDir>")
		for _, id := range table.Snapshottable {
			x.writeNumber("dir", int64(id))
		}
		x.WriteString("</snapshottableDir>\n")
	}

	for _, snapshot := range table.Snapshots {
		x.WriteString("<snapshot>")
		x.writeNumber("id", int64(snapshot.ID))
		x.WriteString("<root>")
		x.writeInode(&snapshot.Root)
		x.WriteString("</root></snapshot>")
	}
	return nil
}

func (x imageXML) writeDirEntries() error {
	return x.img.ReadDirEntries(func(entry *format.DirEntry) error {
		x.WriteString("<directory>")
		x.writeNumber("parent", int64(entry.Parent))
		for _, id := range entry.Children {
			x.writeNumber("child", int64(id))
		}
		for _, index := range entry.RefChildren {
			x.writeNumber("refChild", int64(index))
		}
		x.WriteString("</directory>\n")
		return checkWriter(x.Writer)
	})
}

func (x imageXML) writeOpenFiles() error {
	return x.img.ReadOpenFiles(func(file *format.OpenFile) error {
		x.WriteString("<inode>")
		x.writeNumber("id", int64(file.Inode))
		x.writeText("path", file.Path)
		x.WriteString("</inode>\n")
		return checkWriter(x.Writer)
	})
}

func (x imageXML) writeDiffs() error {
	return x.img.ReadDiffs(func(list *format.DiffList) error {
		element, writeDiff := "fileDiffEntry", x.writeFileDiff
		if list.Type == format.Directory {
			element, writeDiff = "dirDiffEntry", x.writeDirectoryDiff
		}

		x.writeTag("<", element)
		x.writeNumber("inodeId", int64(list.Inode))
		x.writeNumber("count", int64(len(list.Diffs)))
		for i := range list.Diffs {
			writeDiff(&list.Diffs[i])
		}
		x.writeTag("</", element)
		return checkWriter(x.Writer)
	})
}

func (x imageXML) writeFileDiff(diff *format.Diff) {
	x.WriteString("<fileDiff>")
	x.writeNumber("snapshotId", int64(diff.Snapshot))
	x.writeNumber("size", diff.FileSize)
	x.writeText("name", string(diff.Name))
	x.WriteString("<snapshotCopy>")
	x.writeFile(cmp.Or(diff.Copy, missingFile))
	x.WriteString("</snapshotCopy>\n")
	x.writeBlocks(diff.Blocks)
	x.WriteString("</fileDiff>\n")
}

func (x imageXML) writeDirectoryDiff(diff *format.Diff) {
	x.WriteString("<dirDiff>")
	x.writeNumber("snapshotId", int64(diff.Snapshot))
	x.writeNumber("childrenSize", int64(diff.NumChildren))
	if diff.IsSnapshotRoot {
		x.WriteString("<isSnapshotRoot/>")
	}
	x.writeText("name", string(diff.Name))

	if diff.Copy != nil {
		x.WriteString("<snapshotCopy>")
		x.writeDirectory(diff.Copy)
		x.WriteString("</snapshotCopy>\n")
	}

	x.writeNumber("createdListSize", int64(len(diff.Created)))
	for _, id := range diff.Deleted {
		x.writeNumber("deletedInode", int64(id))
	}
	for _, index := range diff.DeletedRefs {
		x.writeNumber("deletedInoderef", int64(index))
	}
	for _, name := range diff.Created {
		x.WriteString("<created>")
		x.writeText("name", string(name))
		x.WriteString("</created>\n")
	}
	x.WriteString("</dirDiff>\n")
}

func (x imageXML) writeSecrets() error {
	secrets, err := x.img.ReadSecrets()
	if err != nil {
		return err
	}

	x.writeNumber("currentId", int64(secrets.LastKeyID))
	x.writeNumber("tokenSequenceNumber", int64(secrets.LastSequence))
	x.writeNumber("numDelegationKeys", int64(len(secrets.Keys)))
	x.writeNumber("numTokens", int64(len(secrets.Tokens)))

	for _, key := range secrets.Keys {
		x.WriteString("<delegationKey>")
		x.writeNumber("id", int64(key.ID))
		x.writeText("key", hex.EncodeToString(key.Secret))
		x.writeDate("expiry", key.Expiry)
		x.WriteString("</delegationKey>")
	}

	for _, token := range secrets.Tokens {
		x.WriteString("<token>")
		x.writeText("owner", token.Owner)
		x.writeText("renewer", token.Renewer)
		x.writeText("realUser", token.RealUser)
		x.writeDate("issueDate", token.Issued)
		x.writeDate("maxDate", token.MaxDate)
		x.writeNumber("sequenceNumber", int64(token.Sequence))
		x.writeNumber("masterKeyId", int64(token.KeyID))
		x.writeDate("expiryDate", token.Expiry)
		x.WriteString("</token>")
	}
	return nil
}

func (x imageXML) writeCaches() error {
	caches, err := x.img.ReadCaches()
	if err != nil {
		return err
	}

	x.writeNumber("nextDirectiveId", caches.NextDirectiveID)
	x.writeNumber("numDirectives", int64(len(caches.Directives)))
	x.writeNumber("numPools", int64(len(caches.Pools)))

	for _, pool := range caches.Pools {
		x.WriteString("<pool>")
		x.writeText("poolName", pool.Name)
		x.writeText("ownerName", *pool.Owner)
		x.writeText("groupName", *pool.Group)
		x.writeNumber("mode", *pool.Mode)
		x.writeNumber("limit", *pool.Limit)
		x.writeNumber("maxRelativeExpiry", *pool.MaxRelativeExpiry)
		x.WriteString("</pool>\n")
	}

	for _, directive := range caches.Directives {
		x.WriteString("<directive>")
		x.writeNumber("id", directive.ID)
		x.writeText("path", *directive.Path)
		x.writeNumber("replication", *directive.Replication)
		x.writeText("pool", *directive.Pool)
		x.WriteString("<expiration>")
		x.writeNumber("millis", *directive.Expiry)
		x.WriteString("</expiration>\n</directive>\n")
	}
	return nil
}
