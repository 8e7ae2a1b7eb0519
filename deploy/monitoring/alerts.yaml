# Prometheus alert rules. Alerts of severity "page" need immediate attention; "warning" can wait.
# NameNodes serve /metrics on port 9870, and DataNodes on port 9864. The rules assume that the
# scrape jobs are named redoubt-namenode and redoubt-datanode.
groups:
  - name: redoubt
    rules:
      - alert: HDFSDataMissing
        expr: sum by (job) (redoubt_namenode_blocks{state=~"missing|corrupt"} * on (instance) group_left () redoubt_namenode_active) > 0
        for: 2m
        labels: {severity: page}
        annotations:
          summary: "{{ $value }} blocks can't be read"
          description: No DataNode has a good replica. "fs fsck / -list-corruptfileblocks" lists the files. Start the DataNodes that are down before anything is deleted.
      - alert: HDFSDataInDoubt
        expr: sum by (job) (redoubt_namenode_blocks{state="stale_missing"} * on (instance) group_left () redoubt_namenode_active) > 0
        for: 1m
        labels: {severity: page}
        annotations:
          summary: "{{ $value }} blocks are only on DataNodes that are down"
          description: If these DataNodes are dead, the blocks are missing. "fs fsck /" lists the files. Check the DataNodes' machines and the network.
      - alert: HDFSNoNameNode
        expr: absent(redoubt_namenode_active == 1)
        for: 1m
        labels: {severity: page}
        annotations:
          summary: No NameNode is active
          description: Check the NameNode's log. If its name directories are lost or corrupt, "namenode recover --from DATANODE:9867" restores a DataNode's copy. Without one, "namenode recover" shows the possible repairs.
      - alert: HDFSSafeMode
        expr: redoubt_namenode_safe_mode == 1 and on (instance) redoubt_namenode_active == 1
        for: 10m
        labels: {severity: page}
        annotations:
          summary: Safe mode does not end, so the namespace is read-only
          description: Too few blocks have been reported. "fs dfsadmin -safemode get" shows how many are missing, and "fs dfsadmin -report" shows which DataNodes are down.
      - alert: HDFSNameDirectoryFailed
        expr: redoubt_namenode_name_directory_up == 0
        labels: {severity: page}
        annotations:
          summary: "{{ $labels.instance }} has lost the name directory {{ $labels.dir }}"
          description: The namespace is on fewer disks than it should be. Repair the directory; the next checkpoint restores it.
      - alert: HDFSWarning
        expr: redoubt_namenode_warnings > 0
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} has {{ $value }} warnings"
          description: Run "fs status" to see them with their remedies.
      - alert: HDFSCheckpointFails
        expr: redoubt_namenode_checkpoint_failing == 1
        for: 30m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} can't write a checkpoint"
          description: The edit log keeps growing, which slows the next startup. Check the NameNode's log; a full disk is a common cause.
      - alert: HDFSDatanodeDead
        expr: sum by (job) (redoubt_namenode_datanodes{state="dead"} * on (instance) group_left () redoubt_namenode_active) > 0
        for: 15m
        labels: {severity: warning}
        annotations:
          summary: "{{ $value }} DataNodes are dead"
          description: Their blocks are being re-replicated. "fs dfsadmin -report -dead" lists them.
      - alert: HDFSSafetyInDoubt
        expr: sum by (job) (redoubt_namenode_blocks{state=~"stale_.*_left"} * on (instance) group_left () redoubt_namenode_active) > 0
        for: 3m
        labels: {severity: warning}
        annotations:
          summary: "DataNodes are down, and {{ $value }} blocks would not survive another failure"
          description: The blocks are re-replicated once the DataNodes are marked dead. "fs status" says when, and "fs fsck /" lists the files.
      - alert: HDFSUnderReplicated
        expr: sum by (job) (redoubt_namenode_blocks{state="low_redundancy"} * on (instance) group_left () redoubt_namenode_active) > 0
        for: 6h
        labels: {severity: warning}
        annotations:
          summary: "{{ $value }} blocks have been under-replicated for hours"
          description: There are too few DataNodes or racks, or no space. "fs fsck /" lists the files.
      - alert: HDFSAlmostFull
        expr: sum by (job) (redoubt_namenode_capacity_bytes{kind="remaining"}) / sum by (job) (redoubt_namenode_capacity_bytes{kind="capacity"}) < 0.1
        for: 30m
        labels: {severity: warning}
        annotations:
          summary: "{{ $value | humanizePercentage }} of the space is left"
          description: Add DataNodes, or delete files. Files in the trash also use space.
      - alert: HDFSVolumeFailed
        expr: redoubt_datanode_volume_failed == 1
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} has lost the volume {{ $labels.dir }}"
          description: Mount its disk again, or replace it. Then run "fs dfsadmin -reconfig datanode HOST:PORT start".
      - alert: HDFSSlowCommits
        expr: histogram_quantile(0.99, sum by (instance, le) (rate(redoubt_namenode_commit_seconds_bucket[5m]))) > 1
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: "The 99th percentile of commit latency is {{ $value | humanizeDuration }} on {{ $labels.instance }}"
          description: The disk of a name directory is slow or overloaded.
