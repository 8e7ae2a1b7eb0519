package org.apache.hadoop.hdfs.qjournal;

import java.io.IOException;
import java.net.InetSocketAddress;

import org.apache.hadoop.conf.Configuration;
import org.apache.hadoop.hdfs.MiniDFSCluster;
import org.apache.hadoop.hdfs.MiniDFSNNTopology;
import org.apache.hadoop.hdfs.server.namenode.ha.HATestUtil;
import org.apache.hadoop.net.NetUtils;

/**
 * Starts a Redoubt HA cluster for Hadoop tests that expect NameNodes with a shared quorum journal.
 * There are no JournalNodes.
 */
public class MiniQJMHACluster implements AutoCloseable {
  private final MiniDFSCluster cluster;

  /** Configures and builds a cluster. */
  public static class Builder {
    private final Configuration conf;
    private final MiniDFSCluster.Builder cluster;
    private int names = 2;

    public Builder(Configuration conf) {
      this.conf = conf;
      cluster = new MiniDFSCluster.Builder(conf);
    }

    public Builder setNumNameNodes(int n) {
      names = n;
      return this;
    }

    public MiniDFSCluster.Builder getDfsBuilder() {
      return cluster;
    }

    public MiniQJMHACluster build() throws IOException {
      return new MiniQJMHACluster(this);
    }
  }

  private MiniQJMHACluster(Builder b) throws IOException {
    cluster = b.cluster.nnTopology(MiniDFSNNTopology.simpleHATopology(b.names)).build();
    String service = "ns" + cluster.getInstanceId(); // unique, because clients are cached by name
    InetSocketAddress[] addresses = new InetSocketAddress[b.names];
    for (int i = 0; i < b.names; i++) {
      addresses[i] = cluster.getNameNode(i).getNameNodeAddress();
      b.conf.set("dfs.namenode.http-address." + service + ".nn" + (i + 1), NetUtils.getHostPortString(cluster.getNameNode(i).getHttpAddress()));
    }
    HATestUtil.setFailoverConfigurations(b.conf, service, null, addresses);
  }

  public MiniDFSCluster getDfsCluster() {
    return cluster;
  }

  public void shutdown() throws IOException {
    cluster.shutdown();
  }

  @Override
  public void close() {
    cluster.shutdown();
  }
}
