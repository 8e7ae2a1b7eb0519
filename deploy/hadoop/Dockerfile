# Drop-in replacements for Hadoop's images in a compose file; see docs/guides/docker.md. "make
# image" builds one tag from each stage except the first.
ARG BASE=debian:bookworm-slim

# The tools that start scripts and health checks expect in Hadoop's images.
FROM $BASE AS tools
COPY setup/packages /tmp/packages
RUN apt-get update \
 && export DEBIAN_FRONTEND=noninteractive \
 && apt-get install --yes --no-install-recommends $(cat /tmp/packages) \
 && rm -rf /tmp/packages /var/lib/apt/lists/*

# Replaces any image that runs Hadoop as root.
FROM tools AS hadoop
COPY setup/ /tmp/setup/
RUN /tmp/setup/setup-rootfs / && rm -r /tmp/setup
COPY bin/fs /usr/bin/fs
COPY licenses/ /usr/share/licenses/redoubt/
ENV PATH=/opt/hadoop/bin:/opt/hadoop/sbin:/usr/local/sbin:/usr/local/bin:/usr/sbin:/usr/bin:/sbin:/bin
ENV HADOOP_HOME=/opt/hadoop HADOOP_PREFIX=/opt/hadoop HADOOP_CONF_DIR=/opt/hadoop/etc/hadoop
# Listen on all addresses, format an empty name directory, and open the ports of Hadoop 2 as well.
ENV MULTIHOMED_NETWORK=1 ENSURE_NAMENODE_DIR=/hadoop/dfs/name HADOOP_2_PORTS=1
ENV REDOUBT_CONTAINER=1 REDOUBT_TRUST_LOCAL_USERS=1
WORKDIR /opt/hadoop
EXPOSE 8020 9000 9870 9864 9866 9867 50070 50075
# Some of Hadoop's images have a health check, which compose files wait for with "condition:
# service_healthy".
HEALTHCHECK --interval=3s --timeout=6s --start-period=30s CMD ["hdfs", "health"]
ENTRYPOINT ["/usr/local/bin/dumb-init", "--", "/opt/starter.sh"]

# For apache/hadoop.
FROM hadoop AS apache
ENV HADOOP_LOG_DIR=/var/log/hadoop
USER hadoop
HEALTHCHECK NONE

# For bde2020/hadoop-namenode.
FROM hadoop AS namenode
ENV REDOUBT_ROLE=namenode HDFS_CONF_dfs_namenode_name_dir=file:///hadoop/dfs/name
ENV HADOOP_CONF_DIR=/etc/hadoop USER=root
WORKDIR /
VOLUME /hadoop/dfs/name
ENTRYPOINT ["/entrypoint.sh"]
CMD ["/run.sh"]

# For bde2020/hadoop-datanode.
FROM hadoop AS datanode
ENV REDOUBT_ROLE=datanode HDFS_CONF_dfs_datanode_data_dir=file:///hadoop/dfs/data
ENV HADOOP_CONF_DIR=/etc/hadoop USER=root
WORKDIR /
VOLUME /hadoop/dfs/data
ENTRYPOINT ["/entrypoint.sh"]
CMD ["/run.sh"]
