# A minimal image with the three binaries and an example configuration. "make image" builds it with
# docker, podman or buildah; no registry is needed.
#
# This command starts a test cluster, which clients on the host use as hdfs://localhost:8021:
#
#   docker run --rm -p 127.0.0.1:8021:8021 redoubt fs minicluster --bind 0.0.0.0 --external-port 8021
#
# The manifests in kubernetes/ use this image to run NameNodes and DataNodes.
FROM scratch
COPY bin/ /bin/
COPY conf/ /etc/redoubt/
COPY licenses/ /usr/share/licenses/redoubt/
COPY --chown=65532:65532 empty/ /var/lib/redoubt/
COPY --chown=65532:65532 empty/ /var/lib/hadoop-hdfs/
COPY --chown=65532:65532 empty/ /tmp/
ENV PATH=/bin HADOOP_CONF_DIR=/etc/redoubt HADOOP_USER_NAME=hdfs
USER 65532:65532
WORKDIR /var/lib/redoubt
VOLUME /var/lib/redoubt
# 8021 is for the external port, which is closed unless a flag or redoubt.external.address opens it.
EXPOSE 8020 8021 9870 9864 9866 9867
# This check is for a NameNode. For a DataNode, use "datanode health".
HEALTHCHECK --interval=10s --timeout=6s --start-period=30s CMD ["namenode", "health"]
CMD ["namenode", "run", "--format-if-empty"]
