package org.apache.hadoop.hdfs;

import java.io.BufferedReader;
import java.io.EOFException;
import java.io.File;
import java.io.IOException;
import java.io.InputStreamReader;
import java.io.PrintStream;
import java.io.UncheckedIOException;
import java.net.URI;
import java.util.ArrayList;
import java.util.List;
import java.util.Map;

import com.fasterxml.jackson.databind.JsonNode;
import com.fasterxml.jackson.databind.ObjectMapper;

import org.apache.hadoop.conf.Configuration;
import org.apache.hadoop.fs.FileSystem;
import org.apache.hadoop.ha.HAServiceProtocol.RequestSource;
import org.apache.hadoop.ha.HAServiceProtocol.StateChangeRequestInfo;
import org.apache.hadoop.hdfs.protocol.HdfsConstants.DatanodeReportType;
import org.apache.hadoop.hdfs.server.namenode.FSNamesystem;
import org.apache.hadoop.hdfs.server.namenode.NameNode;
import org.apache.hadoop.hdfs.server.namenode.RemoteNameNode;
import org.apache.hadoop.hdfs.server.protocol.NamenodeProtocols;
import org.apache.hadoop.ipc.RemoteException;

/**
 * Replaces the class of the same name in Hadoop's test jar for tests that need several NameNodes,
 * and starts a Redoubt HA cluster for them. Tests with a single NameNode use ../minidfs.
 */
public class MiniDFSCluster implements AutoCloseable {
  private static final StateChangeRequestInfo BY_USER = new StateChangeRequestInfo(RequestSource.REQUEST_BY_USER_FORCED);

  private static int instances;

  private final Configuration conf;
  private final int instance = instances++;
  private final Process process;
  private final PrintStream commands;
  private final BufferedReader answers;
  private final List<NameNodeInfo> names = new ArrayList<>();
  private final List<Integer> running = new ArrayList<>(); // DataNodes, numbered from 1

  /** Configures and builds a cluster. */
  public static class Builder {
    private final Configuration conf;
    private int datanodes = 1;
    private int names;

    public Builder(Configuration conf) {
      this.conf = conf;
    }

    public Builder(Configuration conf, File base) {
      this(conf);
    }

    public Builder nnTopology(MiniDFSNNTopology topology) {
      if (topology.getNameservices().size() != 1) {
        throw new UnsupportedOperationException("several name services");
      }
      names = topology.countNameNodes();
      return this;
    }

    public Builder numDataNodes(int n) {
      datanodes = n;
      return this;
    }

    public Builder simulatedCapacities(long[] capacities) {
      return this;
    }

    public Builder racks(String[] racks) {
      return this;
    }

    public Builder waitSafeMode(boolean on) {
      return this;
    }

    public MiniDFSCluster build() throws IOException {
      return new MiniDFSCluster(conf, names, datanodes);
    }
  }

  /** Describes one of the NameNodes to a test. */
  public static class NameNodeInfo {
    public NameNode nameNode;
    private final Configuration conf;

    NameNodeInfo(NameNode nameNode, Configuration conf) {
      this.nameNode = nameNode;
      this.conf = conf;
    }
  }

  /** A handle for restarting a stopped DataNode. */
  public static class DataNodeProperties {
    private final int number;

    DataNodeProperties(int number) {
      this.number = number;
    }
  }

  /** If count is even, starts one extra NameNode as a voter that is hidden from the test. */
  private MiniDFSCluster(Configuration conf, int count, int datanodes) throws IOException {
    this.conf = conf;
    conf.setInt("dfs.replication", Math.max(1, Math.min(conf.getInt("dfs.replication", 3), datanodes)));
    List<String> command = new ArrayList<>(List.of(System.getProperty("minidfs.binary"), "minicluster", "--temp", "--json", "--commands", "--exit-with-parent",
        "--datanodes", Integer.toString(datanodes), "--namenodes", Integer.toString(count | 1),
        "-D", "dfs.namenode.fs-limits.min-block-size=0")); // as in the hdfs-site.xml of Hadoop's tests
    Configuration defaults = new HdfsConfiguration();
    for (Map.Entry<String, String> e : conf) {
      String value = conf.get(e.getKey());
      if (e.getKey().startsWith("dfs.") && value != null && !value.equals(defaults.get(e.getKey()))
          && !e.getKey().matches(".*(dir|address|nameservices|ha.namenodes|failover.proxy.provider)(\\.ns\\d+|\\.ha-nn-uri.*)?(\\.nn\\d)?$")) {
        command.addAll(List.of("-D", e.getKey() + "=" + value));
      }
    }
    ProcessBuilder builder = new ProcessBuilder(command)
        .redirectError(ProcessBuilder.Redirect.appendTo(new File(System.getProperty("minidfs.log", "/dev/null"))));
    builder.environment().remove("HADOOP_CONF_DIR");
    process = builder.start();
    answers = new BufferedReader(new InputStreamReader(process.getInputStream()));
    commands = new PrintStream(process.getOutputStream(), true);
    String line = answers.readLine();
    if (line == null) {
      throw new IOException("no cluster");
    }
    JsonNode cluster = new ObjectMapper().readTree(line);
    Configuration own = new Configuration(false);
    own.addResource(new org.apache.hadoop.fs.Path(cluster.get("conf").asText(), "hdfs-site.xml"));
    for (int i = 0; i < count; i++) {
      String web = own.get("dfs.namenode.http-address." + own.get("dfs.nameservices") + ".nn" + (i + 1));
      names.add(new NameNodeInfo(RemoteNameNode.at(cluster.get("namenodes").get(i).asText(), web, conf), new Configuration(conf)));
    }
    for (int i = 1; i <= datanodes; i++) {
      running.add(i);
    }
  }

  /** Sends a control command, such as one that kills or starts a node, to the cluster. */
  private synchronized void sendCommand(String command) {
    commands.println(command);
    String answer;
    try {
      answer = answers.readLine();
    } catch (IOException e) {
      throw new UncheckedIOException(e);
    }
    if (!"ok".equals(answer)) {
      throw new IllegalStateException(command + ": " + answer);
    }
  }

  public void shutdown() {
    process.destroy();
    try {
      process.waitFor();
    } catch (InterruptedException e) {
      Thread.currentThread().interrupt();
    }
  }

  @Override
  public void close() {
    shutdown();
  }

  public void waitActive() {
  }

  public void waitActive(int index) {
  }

  public void waitNameNodeUp(int index) {
  }

  public int getInstanceId() {
    return instance;
  }

  public int getNumNameNodes() {
    return names.size();
  }

  public NameNodeInfo[] getNameNodeInfos(int service) {
    return names.toArray(new NameNodeInfo[0]);
  }

  private RemoteNameNode remoteNameNode(int index) {
    return (RemoteNameNode) names.get(index).nameNode;
  }

  public NameNode getNameNode(int index) {
    return remoteNameNode(index);
  }

  public FSNamesystem getNamesystem(int index) {
    return remoteNameNode(index).getNamesystem();
  }

  public NamenodeProtocols getNameNodeRpc(int index) {
    return remoteNameNode(index).getRpcServer();
  }

  public Configuration getConfiguration(int index) {
    return names.get(index).conf;
  }

  public DistributedFileSystem getFileSystem(int index) throws IOException {
    return (DistributedFileSystem) FileSystem.get(URI.create("hdfs://localhost:" + remoteNameNode(index).getNameNodeAddress().getPort()), conf);
  }

  public void transitionToActive(int index) throws IOException {
    remoteNameNode(index).service().transitionToActive(BY_USER);
  }

  public void transitionToStandby(int index) throws IOException {
    remoteNameNode(index).service().transitionToStandby(BY_USER);
  }

  public void transitionToObserver(int index) throws IOException {
    remoteNameNode(index).service().transitionToObserver(BY_USER);
  }

  public void shutdownNameNode(int index) {
    sendCommand("stop nn" + (index + 1));
  }

  /**
   * Restarts a NameNode. As in Hadoop, it returns to its configured state and forgets changes made
   * at run time.
   */
  public void restartNameNode(int index) throws IOException {
    sendCommand("restart nn" + (index + 1));
    renewConnection(index);
    if (names.get(index).conf.getBoolean(DFSConfigKeys.DFS_NAMENODE_OBSERVER_ENABLED_KEY, false)) {
      transitionToObserver(index);
    } else if (remoteNameNode(index).isObserverState()) {
      transitionToStandby(index);
    }
  }

  /**
   * Makes a call to replace a stale connection. Hadoop's client caches connections and notices a
   * closed one only on the next call. Hadoop's MiniDFSCluster makes such a call too, while waiting
   * for the NameNode.
   */
  private void renewConnection(int index) throws IOException {
    try (DFSClient client = new DFSClient(remoteNameNode(index).getNameNodeAddress(), conf)) {
      client.datanodeReport(DatanodeReportType.LIVE);
    } catch (EOFException | RemoteException e) {
      // Expected if the old connection was closed or this NameNode is not the active one.
    }
  }

  /** Waits until all NameNodes have caught up with this one. */
  public void rollEditLogAndTail(int index) throws Exception {
    long last = remoteNameNode(index).transaction();
    for (int i = 0; i < names.size(); i++) {
      while (remoteNameNode(i).transaction() < last) {
        Thread.sleep(5);
      }
    }
  }

  public DataNodeProperties stopDataNode(int index) {
    DataNodeProperties stopped = new DataNodeProperties(running.remove(index));
    sendCommand("stop dn" + stopped.number);
    return stopped;
  }

  public boolean restartDataNode(DataNodeProperties stopped) {
    sendCommand("start dn" + stopped.number);
    running.add(stopped.number);
    return true;
  }

  /** Does nothing, because Redoubt's NameNodes retry block recovery as soon as they can. */
  public void setBlockRecoveryTimeout(long ms) {
  }
}
