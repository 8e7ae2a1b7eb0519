package org.apache.hadoop.hdfs.server.datanode;

import java.io.IOException;
import java.io.UncheckedIOException;
import java.net.InetSocketAddress;
import java.util.HashMap;
import java.util.Map;
import org.apache.hadoop.conf.Configuration;
import org.apache.hadoop.hdfs.ServerHandles;
import org.apache.hadoop.hdfs.protocol.DatanodeID;
import org.apache.hadoop.hdfs.server.datanode.fsdataset.FsDatasetSpi;
import org.apache.hadoop.hdfs.server.datanode.metrics.DataNodeMetrics;
import redoubt.MiniCluster;

/**
 * Stands in for a DataNode in another process. It reports the ID and the ports, and can shut the
 * node down. As in Hadoop, a restarted DataNode is a new object.
 */
public final class DataNodeHandle extends DataNode {
  private MiniCluster cluster;
  private String name;
  private DatanodeID nodeId;
  private boolean stopped;

  private DataNodeHandle() throws IOException { // never runs
    super(null);
  }

  /** Creates a handle for the running DataNode with this name, such as dn1. */
  public static DataNode create(MiniCluster cluster, String name, Configuration conf) {
    DataNodeHandle handle = ServerHandles.allocate(DataNodeHandle.class);
    handle.cluster = cluster;
    handle.name = name;
    handle.setConf(conf);

    Map<String, String> fields = handle.fetchDescription();
    handle.nodeId = new DatanodeID(fields.get("ip"), fields.get("host"), fields.get("uuid"),
        Integer.parseInt(fields.get("data")), Integer.parseInt(fields.get("http")),
        Integer.parseInt(fields.get("https")), Integer.parseInt(fields.get("rpc")));
    return handle;
  }

  private Map<String, String> fetchDescription() {
    Map<String, String> fields = new HashMap<>();
    for (String word : tell("describe").split(" ")) {
      String[] pair = word.split("=", 2);
      fields.put(pair[0], pair[1]);
    }
    return fields;
  }

  private String tell(String command) {
    try {
      return cluster.tell(command + " " + name);
    } catch (IOException e) {
      throw new UncheckedIOException(e);
    }
  }

  @Override
  public synchronized void shutdown() {
    if (!stopped && cluster.isAlive()) {
      tell("stop");
    }
    stopped = true;
  }

  @Override
  public synchronized boolean isDatanodeUp() {
    return !stopped && cluster.isAlive() && fetchDescription().get("reachable").equals("true");
  }

  @Override
  public DatanodeID getDatanodeId() {
    return nodeId;
  }

  @Override
  public String getDatanodeUuid() {
    return nodeId.getDatanodeUuid();
  }

  @Override
  public String getDatanodeHostname() {
    return nodeId.getHostName();
  }

  @Override
  public String getDisplayName() {
    return nodeId.getXferAddr();
  }

  @Override
  public InetSocketAddress getXferAddress() {
    return new InetSocketAddress(nodeId.getIpAddr(), getXferPort());
  }

  @Override
  public int getXferPort() {
    return nodeId.getXferPort();
  }

  @Override
  public int getIpcPort() {
    return nodeId.getIpcPort();
  }

  @Override
  public int getInfoPort() {
    return nodeId.getInfoPort();
  }

  @Override
  public int getInfoSecurePort() {
    return nodeId.getInfoSecurePort();
  }

  @Override
  public String toString() {
    return "DataNode " + getDisplayName();
  }

  @Override
  public FsDatasetSpi<?> getFSDataset() {
    throw ServerHandles.refuse("DataNode.getFSDataset");
  }

  @Override
  public DataNodeMetrics getMetrics() {
    throw ServerHandles.refuse("DataNode.getMetrics");
  }

  @Override
  public int getXceiverCount() {
    throw ServerHandles.refuse("DataNode.getXceiverCount");
  }

  @Override
  public void setHeartbeatsDisabledForTests(boolean disabled) {
    throw ServerHandles.refuse("DataNode.setHeartbeatsDisabledForTests");
  }
}
