package org.apache.hadoop.hdfs;

import java.io.IOException;
import java.net.InetSocketAddress;
import java.util.ArrayList;
import java.util.Arrays;
import java.util.List;
import org.apache.hadoop.conf.Configuration;
import org.apache.hadoop.fs.FileSystem;
import org.apache.hadoop.fs.Path;
import org.apache.hadoop.ha.HAServiceProtocol.RequestSource;
import org.apache.hadoop.ha.HAServiceProtocol.StateChangeRequestInfo;
import org.apache.hadoop.hdfs.MiniDFSCluster.NameNodeInfo;
import org.apache.hadoop.hdfs.MiniDFSNNTopology.NNConf;
import org.apache.hadoop.hdfs.MiniDFSNNTopology.NSConf;
import org.apache.hadoop.net.NetUtils;
import org.apache.hadoop.security.UserGroupInformation;
import redoubt.MiniCluster;

/**
 * Emulates Hadoop's manual failover on a Raft group.
 *
 * <p>A test may stop any of its NameNodes and may leave all of them in standby, whereas Raft needs
 * a majority and always elects a leader. The group therefore has hidden NameNodes, which form a
 * majority by themselves. One of them is the leader whenever the test has no active NameNode.
 */
final class HANameservice {
  private static final StateChangeRequestInfo FORCED =
      new StateChangeRequestInfo(RequestSource.REQUEST_BY_USER_FORCED);

  private static final String RPC_ADDRESS = "dfs.namenode.rpc-address";
  private static final String HTTP_ADDRESS = "dfs.namenode.http-address";

  private final NSConf topology;
  private final UserGroupInformation superuser;
  private final List<NameNodeHandle> nameNodes = new ArrayList<>(); // visible to the test
  private final List<Configuration> configurations = new ArrayList<>();
  private final NameNodeHandle hidden;

  /** Returns the flags of fs minicluster for a topology, except the first NameNode's ports. */
  static List<String> flags(NSConf topology) {
    List<NNConf> visible = topology.getNNs();
    List<String> flags = new ArrayList<>(Arrays.asList(
        "--namenodes", String.valueOf(2 * visible.size() + 1),
        "-D", "redoubt.ha.election.timeout=5s")); // a busy machine must not cause a failover
    for (NNConf nn : visible.subList(1, visible.size())) {
      flags.add("--other-rpc-ports=" + nn.getIpcPort());
      flags.add("--other-http-ports=" + nn.getHttpPort());
    }
    return flags;
  }

  /** Adds the cluster's addresses to conf, as Hadoop does, and puts all NameNodes in standby. */
  HANameservice(NSConf topology, MiniCluster cluster, Configuration conf,
      UserGroupInformation superuser) throws IOException {
    this.superuser = superuser;
    this.topology = topology;
    Configuration site = new Configuration(false);
    site.addResource(new Path(cluster.conf().resolve("hdfs-site.xml").toUri()));
    List<String> ids = new ArrayList<>();
    for (NNConf nn : topology.getNNs()) {
      NameNodeHandle node = newHandle(site, nameNodes.size(), conf);
      nameNodes.add(node);
      ids.add(nn.getNnId());
      String suffix = "." + topology.getId() + "." + nn.getNnId();
      conf.set(RPC_ADDRESS + suffix, node.getHostAndPort());
      conf.set(HTTP_ADDRESS + suffix, NetUtils.getHostPortString(node.getHttpAddress()));
      FileSystem.setDefaultUri(conf, "hdfs://" + node.getHostAndPort()); // the last one wins
    }
    conf.set("dfs.nameservices", topology.getId());
    conf.set("dfs.ha.namenodes." + topology.getId(), String.join(",", ids));
    for (int i = 0; i < ids.size(); i++) {
      Configuration own = new Configuration(conf);
      own.set("dfs.nameservice.id", topology.getId());
      own.set("dfs.ha.namenode.id", ids.get(i));
      FileSystem.setDefaultUri(own, "hdfs://" + nameNodes.get(i).getHostAndPort());
      configurations.add(own);
    }
    hidden = newHandle(site, nameNodes.size(), conf);
    hidden.send(service -> service.transitionToActive(FORCED));
  }

  private NameNodeHandle newHandle(Configuration site, int index, Configuration conf) {
    String suffix = "." + site.get("dfs.nameservices") + ".nn" + (index + 1);
    return NameNodeHandle.create(
        onLocalhost(site.get(RPC_ADDRESS + suffix)),
        onLocalhost(site.get(HTTP_ADDRESS + suffix, "localhost:0")), // none under HTTPS_ONLY
        conf, superuser);
  }

  private static InetSocketAddress onLocalhost(String address) {
    return new InetSocketAddress("localhost", NetUtils.createSocketAddr(address).getPort());
  }

  NameNodeHandle nameNode(int index) {
    return nameNodes.get(index);
  }

  Configuration configuration(int index) {
    return configurations.get(index);
  }

  NameNodeInfo[] infos() {
    NameNodeInfo[] infos = new NameNodeInfo[nameNodes.size()];
    Arrays.setAll(infos,
        i -> new NameNodeInfo(nameNode(i), topology.getId(), topology.getNNs().get(i).getNnId()));
    return infos;
  }

  void transitionToActive(int index) throws IOException {
    nameNode(index).send(service -> service.transitionToActive(FORCED));
  }

  void transitionToStandby(int index) throws IOException {
    if (nameNode(index).isActiveState()) {
      hidden.send(service -> service.transitionToActive(FORCED));
    }
    nameNode(index).send(service -> service.transitionToStandby(FORCED));
  }

  void transitionToObserver(int index) throws IOException {
    nameNode(index).send(service -> service.transitionToObserver(FORCED));
  }
}
