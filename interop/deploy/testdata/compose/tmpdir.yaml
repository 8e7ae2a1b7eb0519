# The data location is set only through hadoop.tmp.dir. Short-circuit reads are on, as in Ambari.
services:
  namenode:
    image: redoubt:hadoop
    hostname: namenode
    user: root
    command: hdfs namenode
    environment: &settings
      CORE-SITE.XML_fs.defaultFS: hdfs://namenode:8020
      CORE-SITE.XML_hadoop.tmp.dir: /data
      HDFS-SITE.XML_dfs.client.read.shortcircuit: "true"
      HDFS-SITE.XML_dfs.domain.socket.path: /var/lib/hadoop-hdfs/dn_socket
      ENSURE_NAMENODE_DIR: /data/dfs/name
    volumes: ["name:/data"]
  datanode:
    image: redoubt:apache
    command: ["hdfs datanode"]
    environment: *settings
    volumes: ["data:/data"]
volumes: {name: {}, data: {}}
