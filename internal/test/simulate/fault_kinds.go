package simulate

func hasRaftGroup(cfg Config) bool          { return cfg.NameNodes > 1 }
func hasTwoNameDirs(cfg Config) bool        { return cfg.NameDirs > 1 }
func hasRedundantNamespace(cfg Config) bool { return hasRaftGroup(cfg) || hasTwoNameDirs(cfg) }
func hasArrays(cfg Config) bool             { return cfg.ArrayDisks > 0 }
func hasVolumes(cfg Config) bool            { return !hasArrays(cfg) }
func hasSeveralVolumes(cfg Config) bool     { return hasVolumes(cfg) && cfg.Volumes > 1 }
func hasScrubbing(cfg Config) bool          { return cfg.ScrubPeriod > 0 }
func hasDefaultTimers(cfg Config) bool      { return cfg.DefaultTimers }

func hasOneLogPerPeer(cfg Config) bool   { return hasRaftGroup(cfg) && !hasTwoNameDirs(cfg) }
func hasScrubbedVolumes(cfg Config) bool { return hasVolumes(cfg) && hasScrubbing(cfg) }

// faultKinds lists all faults but machineFaultKinds. Each is documented at its begin function.
var faultKinds = []FaultInfo{
	// Crashes. Killing a process loses unsynced data only on RAID-5 arrays, which buffer writes.
	{
		Kind: "kill-datanode", Classes: []int{1}, Damage: UnsyncedDamage,
		begin: faultOnRandomNode(roleDataNode, killProcess),
	},
	{Kind: "kill-namenode", Classes: []int{1}, begin: faultOnRandomNode(roleNameNode, killProcess)},
	{
		Kind: "power-datanode", Classes: []int{2, 3, 4}, Damage: UnsyncedDamage,
		begin: faultOnRandomNode(roleDataNode, failPower),
	},
	{Kind: "power-namenode", Classes: []int{2, 3, 4}, begin: faultOnRandomNode(roleNameNode, failPower)},
	{
		Kind: "power-all-datanodes", Classes: []int{2, 3, 4}, Damage: UnsyncedDamage,
		begin: failPowerOfDataNodes,
	},
	{
		Kind: "power-cluster", Classes: []int{2, 3, 4}, Damage: UnsyncedDamage,
		begin: failPowerEverywhere,
	},
	{
		Kind: "kill-then-power-datanode", Classes: []int{1, 2}, Damage: UnsyncedDamage,
		begin: faultOnRandomNode(roleDataNode, killThenFailPower),
	},
	{
		Kind: "kill-then-power-namenode", Classes: []int{1, 2},
		begin: faultOnRandomNode(roleNameNode, killThenFailPower),
	},
	{
		Kind: "torn-write-datanode", Classes: []int{3}, Damage: UnsyncedDamage,
		begin: faultForRole(roleDataNode, tearWrite),
	},
	{Kind: "torn-write-namenode", Classes: []int{3}, begin: faultForRole(roleNameNode, tearWrite)},
	{
		Kind: "unsynced-rename-datanode", Classes: []int{5}, Damage: UnsyncedDamage,
		begin: faultForRole(roleDataNode, failPowerAfterRename),
	},
	{
		Kind: "unsynced-rename-namenode", Classes: []int{5},
		begin: faultForRole(roleNameNode, failPowerAfterRename),
	},
	{
		Kind: "power-between-name-dirs", Classes: []int{15},
		requires: hasTwoNameDirs, begin: failPowerBetweenNameDirs,
	},
	{
		Kind: "crash-in-startup-datanode", Classes: []int{21}, Damage: UnsyncedDamage,
		begin: faultOnRandomNode(roleDataNode, crashDuringStartup),
	},
	{
		Kind: "crash-in-startup-namenode", Classes: []int{21},
		begin: faultOnRandomNode(roleNameNode, crashDuringStartup),
	},
	{
		Kind: "crash-in-block-recovery", Classes: []int{21}, Damage: UnsyncedDamage,
		begin: crashDuringBlockRecovery,
	},
	{
		Kind: "crash-in-reconstruction", Classes: []int{21, 24}, Damage: UnsyncedDamage,
		begin: crashDuringReconstruction,
	},
	{
		Kind: "crash-in-stripe-write", Classes: []int{24}, Damage: UnsyncedDamage,
		requires: hasVolumes, begin: crashDuringStripeWrite,
	},

	// Timing faults, such as process pauses and clock jumps.
	{Kind: "pause-datanode", Classes: []int{20}, begin: faultOnRandomNode(roleDataNode, pauseProcess)},
	{Kind: "pause-in-block-recovery", Classes: []int{20}, begin: pauseDuringBlockRecovery},
	{Kind: "pause-namenode", Classes: []int{20}, begin: faultOnRandomNode(roleNameNode, pauseProcess)},
	{
		Kind: "clock-jump-namenode", Classes: []int{19},
		requires: hasRaftGroup, begin: faultOnRandomNode(roleNameNode, jumpClock),
	},
	{
		Kind: "slow-disk-datanode", Classes: []int{16},
		NeedsOverlay: true, begin: faultOnRandomNode(roleDataNode, slowDownDisk),
	},
	{
		Kind: "slow-disk-namenode", Classes: []int{16},
		NeedsOverlay: true, begin: faultOnRandomNode(roleNameNode, slowDownDisk),
	},
	{
		Kind: "stall-disk-datanode", Classes: []int{16},
		NeedsOverlay: true, begin: faultOnRandomDisk(roleDataNode, stallDisk),
	},
	{
		Kind: "stall-disk-namenode", Classes: []int{16},
		NeedsOverlay: true, begin: faultOnRandomDisk(roleNameNode, stallDisk),
	},
	// These strike all disks of a node, so they are kept out of the plans that damage one.
	{
		Kind: "freeze-datanode", Classes: []int{16},
		NeedsOverlay: true, requires: hasDefaultTimers, begin: faultOnRandomNode(roleDataNode, freezeDisksOfNode),
	},
	{
		Kind: "freeze-namenode", Classes: []int{16},
		NeedsOverlay: true, requires: hasDefaultTimers, begin: faultOnRandomNode(roleNameNode, freezeDisksOfNode),
	},
	{
		Kind: "freeze-all-datanodes", Classes: []int{16},
		NeedsOverlay: true, requires: hasDefaultTimers, begin: freezeDisksOfDataNodes,
	},
	{
		Kind: "freeze-cluster", Classes: []int{16},
		NeedsOverlay: true, requires: hasDefaultTimers, begin: freezeDisksEverywhere,
	},
	{Kind: "pause-all-datanodes", Classes: []int{20}, requires: hasDefaultTimers, begin: pauseDataNodes},

	// Disk errors. After a read error, a DataNode treats the replica as corrupt.
	{Kind: "write-error-datanode", Classes: []int{6}, begin: faultForRole(roleDataNode, failWrite)},
	{Kind: "write-error-namenode", Classes: []int{6}, begin: faultForRole(roleNameNode, failWrite)},
	{Kind: "disk-full-datanode", Classes: []int{6}, begin: faultOnRandomDisk(roleDataNode, fillDisk)},
	{Kind: "disk-full-namenode", Classes: []int{6}, begin: faultOnRandomDisk(roleNameNode, fillDisk)},
	{Kind: "disk-full-all-datanodes", Classes: []int{6}, begin: fillAllDisks},
	{
		Kind: "sync-error-datanode", Classes: []int{7}, Damage: UnsyncedDamage,
		begin: faultForRole(roleDataNode, failSync),
	},
	{Kind: "sync-error-namenode", Classes: []int{7}, begin: faultForRole(roleNameNode, failSync)},
	{
		Kind: "read-error-datanode", Classes: []int{8}, Damage: ReplicaDamage,
		DelaysDamage: true,
		begin:        faultForRole(roleDataNode, failReads),
	},
	{
		Kind: "read-error-namenode", Classes: []int{8}, Damage: NamespaceDamage,
		requires: hasRedundantNamespace, begin: faultOnRandomNode(roleNameNode, failReadsAtStartup),
	},
	{Kind: "unplug-disk-datanode", Classes: []int{6, 8}, begin: faultOnRandomDisk(roleDataNode, unplugDisk)},
	{Kind: "unplug-disk-namenode", Classes: []int{6, 8}, begin: faultOnRandomDisk(roleNameNode, unplugDisk)},

	// Silent corruption.
	{
		Kind: "bit-flip-datanode", Classes: []int{9}, Damage: ReplicaDamage,
		requires: hasScrubbing, begin: corruptFile(roleDataNode, holdsDataOrState, flipOneBit),
	},
	{
		Kind: "bit-flip-namenode", Classes: []int{9}, Damage: NamespaceDamage,
		requires: hasRedundantNamespace, begin: corruptFile(roleNameNode, holdsDataOrState, flipOneBit),
	},
	{
		Kind: "zero-sector-datanode", Classes: []int{10}, Damage: ReplicaDamage,
		requires: hasScrubbing, begin: corruptFile(roleDataNode, holdsDataOrState, zeroSector),
	},
	{
		Kind: "zero-sector-namenode", Classes: []int{10}, Damage: NamespaceDamage,
		requires: hasRedundantNamespace, begin: corruptFile(roleNameNode, holdsDataOrState, zeroSector),
	},
	{
		Kind: "truncate-file-datanode", Classes: []int{13}, Damage: ReplicaDamage,
		requires: hasScrubbing, begin: corruptFile(roleDataNode, holdsDataOrState, truncateAtRandomOffset),
	},
	{
		Kind: "truncate-file-namenode", Classes: []int{13}, Damage: NamespaceDamage,
		requires: hasRedundantNamespace, begin: corruptFile(roleNameNode, holdsDataOrState, truncateAtRandomOffset),
	},
	{
		Kind: "misdirected-write-datanode", Classes: []int{11}, Damage: ReplicaDamage,
		DelaysDamage: true,
		requires:     hasScrubbing, begin: faultForRole(roleDataNode, misdirectWrite),
	},
	{
		Kind: "misdirected-write-namenode", Classes: []int{11}, Damage: NamespaceDamage,
		requires: hasRedundantNamespace, begin: faultForRole(roleNameNode, misdirectWrite),
	},
	{
		Kind: "lost-write-datanode", Classes: []int{12}, Damage: ReplicaDamage,
		DelaysDamage: true,
		requires:     hasScrubbing, begin: faultForRole(roleDataNode, loseWrite),
	},
	{
		Kind: "lost-write-namenode", Classes: []int{12}, Damage: NamespaceDamage,
		requires: hasRedundantNamespace, begin: faultForRole(roleNameNode, loseWrite),
	},
	{
		Kind: "lose-synced-tail", Classes: []int{2, 12, 13}, Damage: ReplicaDamage,
		StopsDataNodes: true, requires: hasVolumes, begin: loseSyncedTail,
	},
	{
		Kind: "crash-after-corruption", Classes: []int{9}, Damage: ReplicaDamage,
		requires: hasScrubbedVolumes, begin: faultOnRandomNode(roleDataNode, crashAfterCorruption),
	},
	{
		Kind: "stray-end-of-log", Classes: []int{14}, Damage: NamespaceDamage,
		requires: hasRedundantNamespace, begin: corruptFile(roleNameNode, isEditLog, forgeEndOfLog),
	},

	// Lost disks and machines.
	{
		Kind: "lose-disk-datanode", Classes: []int{22}, Damage: ReplicaDamage,
		RemovesDataNode: true, begin: faultOnRandomDisk(roleDataNode, loseDisk),
	},
	{
		Kind: "lose-disk-namenode", Classes: []int{22}, Damage: NamespaceDamage,
		requires: hasRedundantNamespace, begin: faultOnRandomDisk(roleNameNode, loseDisk),
	},
	{
		Kind: "lose-datanode", Classes: []int{22}, Damage: ReplicaDamage,
		DestroysNode:    true,
		RemovesDataNode: true, begin: faultOnRandomNode(roleDataNode, loseMachine),
	},
	{
		Kind: "lose-expendable-datanode", Classes: []int{22}, Damage: ReplicaDamage,
		DestroysNode: true, ChecksDisks: true,
		RemovesDataNode: true, begin: loseExpendableMachine,
	},
	{
		Kind: "lose-namenode", Classes: []int{22}, Damage: NamespaceDamage,
		requires: hasRaftGroup, begin: faultOnRandomNode(roleNameNode, loseMachine),
	},
	{
		Kind: "old-disk-datanode", Classes: []int{12, 22}, Damage: ReplicaDamage,
		DelaysDamage: true,
		begin:        faultOnRandomDisk(roleDataNode, revertDisk),
	},
	// These two need the overlay because they change Node.Disks, which has no lock.
	{
		Kind: "absent-volume", Classes: []int{22}, NeedsOverlay: true,
		requires: hasSeveralVolumes, begin: faultOnRandomDisk(roleDataNode, leaveOutVolume),
	},
	{
		Kind: "power-then-absent-volume", Classes: []int{2, 22}, Damage: UnsyncedDamage,
		NeedsOverlay: true, requires: hasSeveralVolumes,
		begin: faultOnRandomDisk(roleDataNode, leaveOutVolumeAfterPowerFailure),
	},
	{
		Kind: "late-mount", Classes: []int{22}, Damage: ReplicaDamage,
		DelaysDamage: true, begin: faultOnRandomDisk(roleDataNode, mountDiskLate),
	},
	{
		Kind: "old-disk-namenode", Classes: []int{15, 22}, Damage: NamespaceDamage,
		requires: hasRedundantNamespace, begin: faultOnRandomDisk(roleNameNode, revertDisk),
	},
	{
		Kind: "crash-in-repair", Classes: []int{21, 23}, Damage: ReplicaDamage,
		DestroysNode:    true,
		RemovesDataNode: true, begin: faultOnRandomNode(roleDataNode, failSourceDuringRepair),
	},
	{
		Kind: "array-write-hole", Classes: []int{24}, Damage: ReplicaDamage,
		DelaysDamage: true,
		requires:     hasArrays, begin: triggerRAID5WriteHole,
	},
	{
		Kind: "array-crash-in-rebuild", Classes: []int{21, 23}, Damage: ReplicaDamage,
		requires: hasArrays, begin: failArrayRebuild(crashDuringRebuild),
	},
	{
		Kind: "array-second-failure", Classes: []int{23}, Damage: ReplicaDamage,
		DestroysNode: true, DelaysDamage: true,
		RemovesDataNode: true, requires: hasArrays, begin: failArrayRebuild(loseSecondDisk),
	},

	// Network faults.
	{Kind: "delay-datanode", Classes: []int{17}, begin: faultOnRandomNode(roleDataNode, delayMessages)},
	{Kind: "delay-namenode", Classes: []int{17}, begin: faultOnRandomNode(roleNameNode, delayMessages)},
	{
		Kind: "break-connections-datanode", Classes: []int{17},
		begin: faultOnRandomNode(roleDataNode, breakConnections),
	},
	{
		Kind: "break-connections-namenode", Classes: []int{17},
		begin: faultOnRandomNode(roleNameNode, breakConnections),
	},
	{
		Kind: "drop-responses-datanode", Classes: []int{17},
		begin: faultOnRandomNode(roleDataNode, dropResponses),
	},
	{
		Kind: "drop-responses-namenode", Classes: []int{17},
		begin: faultOnRandomNode(roleNameNode, dropResponses),
	},
	{
		Kind: "late-commands", Classes: []int{17},
		requires: hasRaftGroup, begin: delayCommandsPastFailover,
	},
	{Kind: "isolate-datanode", Classes: []int{18}, begin: faultOnRandomNode(roleDataNode, isolateNode)},
	{Kind: "isolate-namenode", Classes: []int{18}, begin: faultOnRandomNode(roleNameNode, isolateNode)},
	{Kind: "one-way-datanode", Classes: []int{18}, begin: faultOnRandomNode(roleDataNode, isolateOneWay)},
	{Kind: "one-way-namenode", Classes: []int{18}, begin: faultOnRandomNode(roleNameNode, isolateOneWay)},
	{
		Kind: "partition-client-datanode", Classes: []int{18},
		begin: faultOnRandomNode(roleDataNode, partitionFromClient),
	},
	{
		Kind: "partition-client-namenode", Classes: []int{18},
		begin: faultOnRandomNode(roleNameNode, partitionFromClient),
	},
	{
		Kind: "partition-datanode-pair", Classes: []int{18},
		begin: partitionPair(roleDataNode, roleDataNode),
	},
	{
		Kind: "partition-namenode-pair", Classes: []int{18},
		requires: hasRaftGroup, begin: partitionPair(roleNameNode, roleNameNode),
	},
	{
		Kind: "partition-mixed-pair", Classes: []int{18},
		requires: hasRaftGroup, begin: partitionPair(roleNameNode, roleDataNode),
	},
	{
		Kind: "partition-heartbeats", Classes: []int{18},
		begin: faultOnRandomNode(roleDataNode, partitionFromNameNodes),
	},
	{
		Kind: "partition-raft-peer", Classes: []int{18},
		requires: hasRaftGroup, begin: faultOnRandomNode(roleNameNode, partitionFromNameNodes),
	},
	{Kind: "split-cluster", Classes: []int{18}, begin: faultOnRandomNode(roleNameNode, splitCluster)},

	// Faults that aim at one step of a protocol.
	{
		Kind: "log-nearly-full", Classes: []int{6},
		begin: faultOnRandomDisk(roleNameNode, failPreallocation),
	},
	{
		Kind: "purge-behind-peer", Classes: []int{18},
		requires: hasRaftGroup, begin: faultOnRandomNode(roleNameNode, purgeLogBehindPeer),
	},
	{
		Kind: "election-in-log-repair", Classes: []int{9}, Damage: NamespaceDamage,
		requires: hasOneLogPerPeer, begin: killLeaderDuringLogRepair,
	},
	{
		Kind:         "failover-in-deletion",
		NeedsOverlay: true, requires: hasVolumes, begin: failOverDuringDeletion,
	},
	{
		Kind: "power-then-partition", Classes: []int{2, 18}, Damage: UnsyncedDamage,
		begin: failPowerThenPartition,
	},
	{Kind: "hold-back-packets", Classes: []int{17}, begin: holdBackPackets},
	{
		Kind: "partition-transfers", Classes: []int{18},
		begin: faultOnRandomNode(roleDataNode, partitionFromDataNodes),
	},

	// Administrator actions. Removing a Raft peer counts as losing a copy of the namespace.
	{Kind: "stop-datanode", begin: faultOnRandomNode(roleDataNode, stopProcess)},
	{Kind: "stop-namenode", begin: faultOnRandomNode(roleNameNode, stopProcess)},
	{Kind: "rolling-restart", begin: runRollingRestart},
	{Kind: "failover", requires: hasRaftGroup, begin: failOver},
	{
		Kind: "remove-raft-peer", Damage: NamespaceDamage,
		requires: hasRaftGroup, begin: faultOnRandomNode(roleNameNode, removeRaftPeer),
	},
	{
		Kind: "reformat-namenode", Classes: []int{22}, Damage: NamespaceDamage,
		requires: hasRaftGroup, begin: reformatNameNode,
	},
	{Kind: "move-replicas", begin: moveReplicas},
	{Kind: "convert-raid5", begin: convertRAID5},
	{Kind: "decommission", begin: faultOnRandomNode(roleDataNode, decommission)},
	{Kind: "maintenance", begin: faultOnRandomNode(roleDataNode, runMaintenance)},
	{Kind: "restore-point", begin: holdRestorePoint},
	{
		Kind: "retire-datanode", Damage: ReplicaDamage,
		DestroysNode:    true,
		RemovesDataNode: true, begin: faultOnRandomNode(roleDataNode, decommissionAndDestroy),
	},
}
