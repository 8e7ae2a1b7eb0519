package permissions

// operation is a test case: an RPC request, the equivalent WebHDFS request or both, with the
// permissions that HDFS requires for it. Requests refer to the test's files and directories by
// variables such as $file.
type operation struct {
	rpc string // RPC method name and request, in protobuf text format
	web string // WebHDFS request: HTTP method, path and the query after "op="

	// needs lists the permission bits that are necessary and sufficient, as in "parent:wx file:r".
	needs string
	// owner names an inode that the caller must own.
	owner string
	// sticky names a directory whose sticky bit restricts the operation to owners.
	sticky string
	// onlyUser names the one user who may call the operation. Even the superuser is denied.
	onlyUser string
	// ownerExempt is set if the owner of the file needs none of the permission bits.
	ownerExempt bool

	setup func(*fixture)
	// wantErr, if set, is part of the error returned to a caller who has all permissions.
	wantErr string
}

// The execute permissions needed to reach the entries of the test directories $parent and
// $dstParent.
const (
	traverse    = "top:x parent:x "
	traverseDst = "dstTop:x dstParent:x "
)

// Fragments of RPC requests, in protobuf text format.
const (
	block     = `{poolId:"$pool" blockId:$blockID generationStamp:$genStamp}`
	nextBlock = `{poolId:"$pool" blockId:$blockID generationStamp:$nextGenStamp}`
	create    = `masked{perm:420} clientName:"$client" createParent:true replication:1 blockSize:1048576 `
	aclSpec   = `aclSpec{type:USER scope:ACCESS permissions:7 name:"carol"} `
	aclBase   = `aclSpec{type:USER scope:ACCESS permissions:7} aclSpec{type:GROUP scope:ACCESS permissions:7} ` +
		`aclSpec{type:OTHER scope:ACCESS permissions:7}`
	smallFile = `create{src:"$dir/a" createFlag:1 ` + create + `} length:1`
	diff      = `snapshotRoot:"$dir" fromSnapshot:"s" toSnapshot:""`
)

// newLeaseHolderOperation returns a test case for an RPC that requires the lease on the test file.
// HDFS checks only the client name, which is not secret. With block tokens, Redoubt also requires
// that the user owns the file or may write it.
func newLeaseHolderOperation(rpc string, setup func(*fixture)) operation {
	return operation{rpc: rpc, needs: traverse + "file:w", ownerExempt: true, setup: setup}
}

var operations = []operation{
	// Operations that read the namespace
	{rpc: `getFileInfo src:"$file"`, web: "GET $file GETFILESTATUS", needs: traverse},
	{rpc: `getFileInfo src:"/.reserved/.inodes/$fileID"`, needs: traverse},
	{rpc: `getFileInfo src:"/.reserved/raw$file"`, needs: traverse},
	{rpc: `getFileLinkInfo src:"$file"`, web: "GET $file GETFILELINKSTATUS", needs: traverse},
	{rpc: `getLinkTarget src:"$file"`, web: "GET $file GETLINKTARGET", needs: traverse, wantErr: "not a symbolic link"},
	{rpc: `getLocatedFileInfo src:"$file"`, needs: traverse},
	{rpc: `getLocatedFileInfo src:"$file" needBlockToken:true`, needs: traverse + "file:r"},
	{rpc: `getBlockLocations src:"$file" offset:0 length:1`, web: "GET $file GET_BLOCK_LOCATIONS", needs: traverse + "file:r"},
	{web: "GET $file GETFILEBLOCKLOCATIONS", needs: traverse + "file:r"},
	{web: "GET $file OPEN", needs: traverse + "file:r"},
	{web: "GET $file GETFILECHECKSUM", needs: traverse + "file:r"},
	{rpc: `getListing src:"$dir" startAfter:"" needLocation:true`, web: "GET $dir LISTSTATUS", needs: traverse + "dir:rx"},
	{rpc: `getListing src:"$file" startAfter:"" needLocation:false`, web: "GET $file LISTSTATUS", needs: traverse},
	{rpc: `getBatchedListing paths:"$dir" startAfter:"" needLocation:false`, web: "GET $dir LISTSTATUS_BATCH", needs: traverse + "dir:rx"},
	{rpc: `getContentSummary src:"$dir"`, web: "GET $dir GETCONTENTSUMMARY", needs: traverse + "dir:rx sub:rx"},
	{rpc: `getQuotaUsage src:"$dir"`, web: "GET $dir GETQUOTAUSAGE", needs: traverse + "dir:rx sub:rx"},
	{rpc: `isFileClosed src:"$file"`, needs: traverse},
	{rpc: `getPreferredBlockSize src:"$file"`, needs: traverse},
	{rpc: `checkAccess path:"$file" mode:7`, web: "GET $file CHECKACCESS&fsaction=rwx", needs: traverse + "file:rwx"},
	{web: "GET $zone/f GETTRASHROOT", needs: traverse + "zone:r", setup: (*fixture).createEncryptionZone},

	// Namespace changes
	{rpc: `mkdirs src:"$dir/a/b" masked{perm:493} createParent:true`, web: "PUT $dir/a/b MKDIRS", needs: traverse + "dir:wx"},
	{rpc: `mkdirs src:"$dir" masked{perm:493} createParent:true`, web: "PUT $dir MKDIRS", needs: traverse},
	{rpc: `mkdirs src:"/.reserved/raw$dir/a" masked{perm:493} createParent:true`, onlyUser: superuser},
	{rpc: `create src:"$dir/a/b" createFlag:1 ` + create, web: "PUT $dir/a/b CREATE", needs: traverse + "dir:wx"},
	{rpc: `create src:"$file" createFlag:3 ` + create, web: "PUT $file CREATE&overwrite=true", needs: traverse + "parent:w file:w"},
	{rpc: `reserveSmallFile ` + smallFile, needs: traverse + "dir:wx"},
	{rpc: `reserveSmallFile create{src:"$file" createFlag:3 ` + create + `} length:1`, needs: traverse + "parent:w file:w"},
	{rpc: `commitSmallFile blockId:$blockID ` + smallFile, onlyUser: nobody, setup: (*fixture).reserveSmallFileAsCarol},
	{rpc: `append src:"$file" clientName:"$client"`, web: "POST $file APPEND", needs: traverse + "file:w"},
	{rpc: `truncate src:"$file" newLength:0 clientName:"$client"`, web: "POST $file TRUNCATE&newlength=0", needs: traverse + "file:w"},
	{rpc: `recoverLease src:"$file" clientName:"$client"`, needs: traverse + "file:w", setup: (*fixture).openFileForAppend},
	{rpc: `concat trg:"$file" srcs:"$source"`, web: "POST $file CONCAT&sources=$source",
		needs: traverse + "parent:w file:w source:r", sticky: "parent", setup: (*fixture).appendToFiles},
	{rpc: `delete src:"$file" recursive:false`, web: "DELETE $file DELETE", needs: traverse + "parent:w", sticky: "parent"},
	{rpc: `delete src:"$dir" recursive:true`, web: "DELETE $dir DELETE&recursive=true",
		needs: traverse + "parent:w dir:rwx sub:rwx", sticky: "sub"},
	{rpc: `rename src:"$file" dst:"$dstParent/new"`, web: "PUT $file RENAME&destination=$dstParent/new",
		needs: traverse + traverseDst + "parent:w dstParent:w", sticky: "parent"},
	{rpc: `rename src:"$file" dst:"$dstParent"`, web: "PUT $file RENAME&destination=$dstParent",
		needs: traverse + traverseDst + "parent:w dstParent:w"},
	{rpc: `rename src:"$file" dst:"/.reserved/raw$dstParent/new"`, onlyUser: superuser},
	{rpc: `rename2 src:"$dir" dst:"$dstParent/new" overwriteDest:false`, web: "PUT $dir RENAME&destination=$dstParent/new&renameoptions=NONE",
		needs: traverse + traverseDst + "parent:w dstParent:w", sticky: "parent"},
	{rpc: `rename2 src:"$file" dst:"$victim" overwriteDest:true`, web: "PUT $file RENAME&destination=$victim&renameoptions=OVERWRITE",
		needs: traverse + traverseDst + "parent:w dstParent:w", sticky: "dstParent"},
	{
		rpc:    `rename2 src:"$dir" dst:"$dstParent/new" overwriteDest:false moveToTrash:true`,
		web:    "PUT $dir RENAME&destination=$dstParent/new&renameoptions=TO_TRASH",
		needs:  traverse + traverseDst + "parent:w dstParent:w dir:rwx sub:rwx",
		sticky: "sub",
	},

	// Block write operations
	newLeaseHolderOperation(`addBlock src:"$file" clientName:"$writer"`, (*fixture).openFileForAppend),
	newLeaseHolderOperation(`addBlock src:"/" fileId:$fileID clientName:"$writer"`, (*fixture).openFileForAppend),
	newLeaseHolderOperation(`complete src:"$file" clientName:"$writer"`, (*fixture).openFileForAppend),
	newLeaseHolderOperation(`complete src:"/" fileId:$fileID clientName:"$writer"`, (*fixture).openFileForAppend),
	newLeaseHolderOperation(`abandonBlock src:"$file" holder:"$writer" b`+block, (*fixture).addBlockToOpenFile),
	newLeaseHolderOperation(`fsync src:"$file" client:"$writer" lastBlockLength:1`, (*fixture).addBlockToOpenFile),
	newLeaseHolderOperation(`getAdditionalDatanode src:"$file" clientName:"$writer" numAdditionalNodes:1 blk`+block, (*fixture).addBlockToOpenFile),
	newLeaseHolderOperation(`updateBlockForPipeline clientName:"$writer" block`+block, (*fixture).addBlockToOpenFile),
	newLeaseHolderOperation(`updatePipeline clientName:"$writer" oldBlock`+block+` newBlock`+nextBlock+
		` newNodes{datanodeUuid:"$member" ipAddr:"" hostName:"" xferPort:0 infoPort:0 ipcPort:0}`, (*fixture).addBlockToOpenFile),
	{rpc: `renewLease clientName:"$writer"`}, // renewLease has no effect for other users
	{rpc: `reportBadBlocks`},

	// Operations on file attributes
	{rpc: `setPermission src:"$file" permission{perm:384}`, web: "PUT $file SETPERMISSION&permission=600", needs: traverse, owner: "file"},
	{rpc: `setOwner src:"$file" groupname:"staff"`, web: "PUT $file SETOWNER&group=staff", needs: traverse, owner: "file"},
	{rpc: `setOwner src:"$file" groupname:"other"`, web: "PUT $file SETOWNER&group=other", onlyUser: superuser},
	{rpc: `setOwner src:"$file" username:"eve"`, web: "PUT $file SETOWNER&owner=eve", onlyUser: superuser},
	{rpc: `setTimes src:"$file" mtime:1 atime:1`, web: "PUT $file SETTIMES&modificationtime=1", needs: traverse + "file:w"},
	{rpc: `setReplication src:"$file" replication:2`, web: "PUT $file SETREPLICATION&replication=2", needs: traverse + "file:w"},
	{rpc: `setQuota path:"$dir" namespaceQuota:9 storagespaceQuota:9`, web: "PUT $dir SETQUOTA&namespacequota=9", onlyUser: superuser},
	{rpc: `setQuota path:"$dir" namespaceQuota:9223372036854775807 storagespaceQuota:9 storageType:SSD`,
		web: "PUT $dir SETQUOTABYSTORAGETYPE&storagetype=SSD&storagespacequota=9", onlyUser: superuser},
	{rpc: `getStoragePolicy src:"$file"`, web: "GET $file GETSTORAGEPOLICY", needs: traverse + "file:r"},
	{rpc: `setStoragePolicy src:"$file" policyName:"HOT"`, web: "PUT $file SETSTORAGEPOLICY&storagepolicy=HOT", needs: traverse + "file:w"},
	{rpc: `unsetStoragePolicy src:"$file"`, web: "POST $file UNSETSTORAGEPOLICY", needs: traverse + "file:w"},
	{rpc: `satisfyStoragePolicy src:"$file"`, web: "PUT $file SATISFYSTORAGEPOLICY", needs: traverse + "file:w"},

	// Operations on ACLs
	{rpc: `getAclStatus src:"$file"`, web: "GET $file GETACLSTATUS", needs: traverse},
	{rpc: `setAcl src:"$file" ` + aclSpec + aclBase, web: "PUT $file SETACL&aclspec=user::rwx,group::rwx,other::rwx", needs: traverse, owner: "file"},
	{rpc: `modifyAclEntries src:"$file" ` + aclSpec, web: "PUT $file MODIFYACLENTRIES&aclspec=user:carol:rwx", needs: traverse, owner: "file"},
	{rpc: `removeAclEntries src:"$file" ` + aclSpec, web: "PUT $file REMOVEACLENTRIES&aclspec=user:carol:", needs: traverse, owner: "file"},
	{rpc: `removeAcl src:"$file"`, web: "PUT $file REMOVEACL", needs: traverse, owner: "file"},
	{rpc: `removeDefaultAcl src:"$dir"`, web: "PUT $dir REMOVEDEFAULTACL", needs: traverse, owner: "dir"},

	// Operations on extended attributes
	{rpc: `getXAttrs src:"$dir"`, web: "GET $dir GETXATTRS&encoding=text", needs: traverse + "dir:r"},
	{rpc: `getXAttrs src:"$dir" xAttrs{namespace:TRUSTED name:"a"}`, web: "GET $dir GETXATTRS&encoding=text&xattr.name=trusted.a",
		onlyUser: superuser, setup: (*fixture).setUserAndTrustedXAttrs},
	{rpc: `listXAttrs src:"$dir"`, web: "GET $dir LISTXATTRS", needs: traverse + "dir:r"},
	{rpc: `setXAttr src:"$dir" xAttr{namespace:USER name:"a"} flag:1`, web: "PUT $dir SETXATTR&xattr.name=user.a&flag=CREATE",
		needs: traverse + "dir:w", sticky: "dir"},
	{rpc: `setXAttr src:"$dir" xAttr{namespace:TRUSTED name:"a"} flag:1`, web: "PUT $dir SETXATTR&xattr.name=trusted.a&flag=CREATE", onlyUser: superuser},
	{rpc: `setXAttr src:"/.reserved/raw$dir" xAttr{namespace:RAW name:"a"} flag:1`, onlyUser: superuser},
	{rpc: `setXAttr src:"$dir" xAttr{namespace:RAW name:"a"} flag:1`, onlyUser: nobody},
	{rpc: `setXAttr src:"$dir" xAttr{namespace:SYSTEM name:"a"} flag:1`, onlyUser: nobody},
	{rpc: `getBlockLocations src:"$file" offset:0 length:1`, web: "GET $file OPEN", onlyUser: alice, setup: (*fixture).makeUnreadableBySuperuser},
	{
		rpc:      `removeXAttr src:"$file" xAttr{namespace:SECURITY name:"hdfs.unreadable.by.superuser"}`,
		onlyUser: nobody,
		setup:    (*fixture).makeUnreadableBySuperuser,
	},
	{rpc: `removeXAttr src:"$dir" xAttr{namespace:USER name:"a"}`, web: "PUT $dir REMOVEXATTR&xattr.name=user.a",
		needs: traverse + "dir:w", sticky: "dir", setup: (*fixture).setUserAndTrustedXAttrs},
	{rpc: `removeXAttr src:"$dir" xAttr{namespace:TRUSTED name:"a"}`, web: "PUT $dir REMOVEXATTR&xattr.name=trusted.a",
		onlyUser: superuser, setup: (*fixture).setUserAndTrustedXAttrs},

	// Operations on snapshots
	{rpc: `allowSnapshot src:"$dir"`, web: "PUT $dir ALLOWSNAPSHOT", onlyUser: superuser},
	{rpc: `disallowSnapshot src:"$dir"`, web: "PUT $dir DISALLOWSNAPSHOT", onlyUser: superuser},
	{rpc: `createSnapshot snapshotRoot:"$dir" snapshotName:"t"`, web: "PUT $dir CREATESNAPSHOT&snapshotname=t",
		needs: traverse, owner: "dir", setup: (*fixture).createSnapshot},
	{rpc: `deleteSnapshot snapshotRoot:"$dir" snapshotName:"s"`, web: "DELETE $dir DELETESNAPSHOT&snapshotname=s",
		needs: traverse, owner: "dir", setup: (*fixture).createSnapshot},
	{rpc: `renameSnapshot snapshotRoot:"$dir" snapshotOldName:"s" snapshotNewName:"t"`, web: "PUT $dir RENAMESNAPSHOT&oldsnapshotname=s&snapshotname=t",
		needs: traverse, owner: "dir", setup: (*fixture).createSnapshot},
	{rpc: `getSnapshotListing src:"$dir"`, web: "GET $dir GETSNAPSHOTLIST", needs: traverse + "dir:r", setup: (*fixture).createSnapshot},
	{
		rpc:   `getSnapshotDiffReport ` + diff,
		web:   "GET $dir GETSNAPSHOTDIFF&oldsnapshotname=s",
		needs: traverse + "dir:rx sub:r",
		setup: (*fixture).createSnapshot,
	},
	{
		rpc:   `getSnapshotDiffReportListing ` + diff,
		web:   "GET $dir GETSNAPSHOTDIFFLISTING&oldsnapshotname=s",
		needs: traverse + "dir:rx sub:r",
		setup: (*fixture).createSnapshot,
	},
	{rpc: `getSnapshotDiffReport ` + diff, onlyUser: superuser, setup: (*fixture).createUnreadableDirInSnapshot},
	{rpc: `getSnapshottableDirListing`, web: "GET / GETSNAPSHOTTABLEDIRECTORYLIST"},

	// Operations on erasure coding policies
	{rpc: `getErasureCodingPolicy src:"$dir"`, web: "GET $dir GETECPOLICY", needs: traverse + "dir:r"},
	{rpc: `setErasureCodingPolicy src:"$dir" ecPolicyName:"RS-6-3-1024k"`, web: "PUT $dir SETECPOLICY&ecpolicy=RS-6-3-1024k", needs: traverse + "dir:w"},
	{rpc: `unsetErasureCodingPolicy src:"$dir"`, web: "POST $dir UNSETECPOLICY", needs: traverse + "dir:w", setup: (*fixture).setECPolicy},
	{rpc: `enableErasureCodingPolicy src:"RS-3-2-1024k"`, web: "PUT / ENABLEECPOLICY&ecpolicy=RS-3-2-1024k", onlyUser: superuser},
	{rpc: `disableErasureCodingPolicy src:"RS-3-2-1024k"`, web: "PUT / DISABLEECPOLICY&ecpolicy=RS-3-2-1024k", onlyUser: superuser},
	{rpc: `addErasureCodingPolicies ecPolicies{id:0 cellSize:65536 schema{codecName:"rs" dataUnits:4 parityUnits:2}}`, onlyUser: superuser},
	{rpc: `removeErasureCodingPolicy src:"RS-4-2-64k"`, onlyUser: superuser},
	{rpc: `getECTopologyResultForPolicies`, onlyUser: superuser},
	{rpc: `getErasureCodingPolicies`, web: "GET / GETECPOLICIES"},
	{rpc: `getErasureCodingCodecs`, web: "GET / GETECCODECS"},

	// Operations on encryption zones
	{rpc: `createEncryptionZone src:"$zone" keyName:"key"`, onlyUser: superuser},
	{rpc: `reencryptEncryptionZone action:2 zone:"$zone"`, onlyUser: superuser, setup: (*fixture).createEncryptionZone},
	{rpc: `listEncryptionZones id:0`, onlyUser: superuser},
	{rpc: `listReencryptionStatus id:0`, onlyUser: superuser},
	{rpc: `getEZForPath src:"$zone"`, needs: traverse + "zone:r", setup: (*fixture).createEncryptionZone},
	{rpc: `getEZForPath src:"$file"`, needs: traverse}, // outside an encryption zone, no read permission is needed
	{rpc: `getEnclosingRoot src:"$zone"`, needs: traverse + "zone:r", setup: (*fixture).createEncryptionZone},

	// Delegation tokens. Alice owns $token and is its renewer.
	{rpc: `getDelegationToken src:"alice"`, web: "GET / GETDELEGATIONTOKEN&renewer=alice"},
	{rpc: `renewDelegationToken token{$tokenMessage}`, web: "PUT / RENEWDELEGATIONTOKEN&token=$token", onlyUser: alice, setup: (*fixture).issueDelegationToken},
	{
		rpc:      `cancelDelegationToken token{$tokenMessage}`,
		web:      "PUT / CANCELDELEGATIONTOKEN&token=$token",
		onlyUser: alice,
		setup:    (*fixture).issueDelegationToken,
	},

	// Administrative operations
	{rpc: `getDatanodeReport type:1`, onlyUser: superuser},
	{rpc: `getDatanodeStorageReport type:1`, onlyUser: superuser},
	{rpc: `getSlowDatanodeReport`, onlyUser: superuser},
	{rpc: `setSafeMode action:1`, onlyUser: superuser}, // action 1 leaves safe mode
	{rpc: `setSafeMode action:3`},                      // action 3 queries safe mode
	{rpc: `saveNamespace`, onlyUser: superuser, wantErr: "Safe mode should be turned ON"},
	{rpc: `rollEdits`, onlyUser: superuser},
	{rpc: `restoreFailedStorage src:"true"`, onlyUser: superuser},
	{rpc: `refreshNodes`, onlyUser: superuser},
	{rpc: `finalizeUpgrade`, onlyUser: superuser},
	{rpc: `rollingUpgrade action:1`, onlyUser: superuser},
	{rpc: `metaSave src:"metasave.txt"`, onlyUser: superuser},
	{rpc: `listOpenFiles id:0`, onlyUser: superuser},
	{rpc: `setBalancerBandwidth bandwidth:1000000`, onlyUser: superuser},
	{rpc: `getCurrentEditLogTxid`, onlyUser: superuser},
	{rpc: `getEditsFromTxid id:1`, onlyUser: superuser},
	{rpc: `listCorruptFileBlocks path:"/"`}, // any user may list corrupt files, unless Kerberos is on

	// Operations that every user may call
	{rpc: `getServerDefaults`, web: "GET / GETSERVERDEFAULTS"},
	{rpc: `getFsStats`, web: "GET / GETSTATUS"},
	{rpc: `getFsReplicatedBlockStats`},
	{rpc: `getFsECBlockGroupStats`},
	{rpc: `getStoragePolicies`, web: "GET / GETALLSTORAGEPOLICY"},
	{rpc: `getDataEncryptionKey`},
	{rpc: `getHAServiceState`},
	{rpc: `msync`},
	{rpc: `upgradeStatus`},
	{web: "GET / GETHOMEDIRECTORY"},
	{web: "GET / GETTRASHROOTS"},

	// Operations that Redoubt does not support
	{rpc: `createSymlink target:"/a" link:"/b" dirPerm{perm:493} createParent:false`, web: "PUT /b CREATESYMLINK&destination=/a", wantErr: "not supported"},
	{rpc: `addCachePool`, wantErr: "not supported"},
	{rpc: `modifyCachePool`, wantErr: "not supported"},
	{rpc: `removeCachePool src:"pool"`, onlyUser: superuser, wantErr: "non-existent"},
	{rpc: `listCachePools`},
	{rpc: `addCacheDirective`, wantErr: "not supported"},
	{rpc: `modifyCacheDirective`, wantErr: "not supported"},
	{rpc: `removeCacheDirective id:1`, wantErr: "No directive"},
	{rpc: `listCacheDirectives`},
}
