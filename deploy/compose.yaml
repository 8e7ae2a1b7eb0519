# A NameNode and five DataNodes, configured like Hadoop's images. See docs/guides/docker.md.
#
#   make image
#   docker compose -f deploy/compose.yaml up -d
#   docker compose -f deploy/compose.yaml exec namenode hdfs dfs -put /etc/hosts /
#
# Clients on the host use hdfs://localhost:8021. The cluster does not authenticate its users, so
# that port is published only on the loopback interface.
#
# If the NameNode's volume is lost, keep the others, and see "Restore the namespace" in that guide.
name: redoubt
services:
  namenode:
    image: redoubt:hadoop
    command: hdfs namenode
    environment:
      CORE_CONF_fs_defaultFS: hdfs://namenode:8020
      HDFS_CONF_redoubt_external_address: 0.0.0.0:8021
    ports: ["127.0.0.1:8021:8021"]
    volumes: ["name:/hadoop/dfs/name"]

  datanode: &datanode
    image: redoubt:hadoop
    command: hdfs datanode
    environment:
      CORE_CONF_fs_defaultFS: hdfs://namenode:8020
    volumes: ["data:/hadoop/dfs/data"]
  datanode2: {<<: *datanode, volumes: ["data2:/hadoop/dfs/data"]}
  datanode3: {<<: *datanode, volumes: ["data3:/hadoop/dfs/data"]}
  datanode4: {<<: *datanode, volumes: ["data4:/hadoop/dfs/data"]}
  datanode5: {<<: *datanode, volumes: ["data5:/hadoop/dfs/data"]}

volumes: {name: {}, data: {}, data2: {}, data3: {}, data4: {}, data5: {}}
