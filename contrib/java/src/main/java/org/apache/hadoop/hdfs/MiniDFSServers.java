package org.apache.hadoop.hdfs;

import java.io.IOException;
import java.util.ArrayList;
import org.apache.hadoop.conf.Configuration;
import org.apache.hadoop.fs.StorageType;
import org.apache.hadoop.hdfs.server.common.HdfsServerConstants.StartupOption;
import org.apache.hadoop.hdfs.server.datanode.DataNode;
import org.apache.hadoop.hdfs.server.namenode.FSNamesystem;
import org.apache.hadoop.hdfs.server.namenode.NameNode;

/**
 * The extension point for the methods that Hadoop's own tests use to access in-process NameNodes
 * and DataNodes. This version supports few of them, because Redoubt's servers run in another
 * process. Redoubt's interoperability tests replace it with a class that supports HDFS's test
 * suites.
 */
abstract class MiniDFSServers {
  /** Called just before the cluster stops. */
  void ends() {}

  public abstract MiniDFSCluster.NameNodeInfo[] getNameNodeInfos();

  public abstract boolean isNameNodeUp(int index);

  abstract ArrayList<DataNode> listDataNodes();

  abstract void addDataNodes(MiniDFSCluster.Builder added) throws IOException;

  /**
   * Returns an object that reports the NameNode's addresses and HA state, or null if the NameNode
   * is stopped.
   */
  public NameNode getNameNode(int index) {
    return isNameNodeUp(index) ? getNameNodeInfos()[index].nameNode : null;
  }

  public NameNode getNameNode() {
    if (getNameNodeInfos().length > 1) {
      throw new IllegalArgumentException("Namenode index is needed");
    }
    return getNameNode(0);
  }

  /** Returns an object that offers only the NameNode's key provider and safe mode. */
  public FSNamesystem getNamesystem(int index) {
    return getNameNode(index).getNamesystem();
  }

  public FSNamesystem getNamesystem() {
    return getNameNode().getNamesystem();
  }

  /**
   * Returns objects that report the DataNodes' IDs and ports. As in Hadoop, stopDataNode removes a
   * node from the list, but the node's own shutdown method does not.
   */
  public ArrayList<DataNode> getDataNodes() {
    return listDataNodes();
  }

  /** Returns the DataNode with this RPC port, or null if there is none. */
  public DataNode getDataNode(int ipcPort) {
    return getDataNodes().stream().filter(d -> d.getIpcPort() == ipcPort).findAny().orElse(null);
  }

  public void startDataNodes(Configuration conf, int count, boolean manageDirs,
      StartupOption option, String[] racks) throws IOException {
    startDataNodes(conf, count, manageDirs, option, racks, null);
  }

  public void startDataNodes(Configuration conf, int count, boolean manageDirs,
      StartupOption option, String[] racks, long[] capacities) throws IOException {
    startDataNodes(conf, count, manageDirs, option, racks, null, capacities);
  }

  public void startDataNodes(Configuration conf, int count, boolean manageDirs,
      StartupOption option, String[] racks, String[] hosts, long[] capacities) throws IOException {
    startDataNodes(conf, count, manageDirs, option, racks, hosts, capacities, false);
  }

  public void startDataNodes(Configuration conf, int count, boolean manageDirs,
      StartupOption option, String[] racks, String[] hosts, long[] capacities,
      boolean setupHostsFile) throws IOException {
    startDataNodes(conf, count, manageDirs, option, racks, hosts, capacities, setupHostsFile,
        false);
  }

  public void startDataNodes(Configuration conf, int count, boolean manageDirs,
      StartupOption option, String[] racks, String[] hosts, long[] capacities,
      boolean setupHostsFile, boolean checkAddress) throws IOException {
    startDataNodes(conf, count, null, manageDirs, option, racks, hosts, null, capacities,
        setupHostsFile, checkAddress, false, null, null, null);
  }

  /**
   * Adds DataNodes with the settings and volumes of the others, and waits until they have
   * registered. The arguments have the same limits as the options of the builder.
   */
  public void startDataNodes(Configuration conf, int count, StorageType[][] types,
      boolean manageDirs, StartupOption option, String[] racks, String[] hosts,
      long[][] volumeCapacities, long[] capacities, boolean setupHostsFile, boolean checkAddress,
      boolean checkHost, Configuration[] overlays, int[] httpPorts, int[] ipcPorts)
      throws IOException {
    if (httpPorts != null || ipcPorts != null) {
      throw MiniDFSCluster.unsupported("choosing the ports of DataNodes");
    }
    addDataNodes(new MiniDFSCluster.Builder(conf).numDataNodes(count).storageTypes(types)
        .manageDataDfsDirs(manageDirs).dnStartupOption(option).racks(racks).hosts(hosts)
        .storageCapacities(volumeCapacities).simulatedCapacities(capacities)
        .setupHostsFile(setupHostsFile).checkDataNodeAddrConfig(checkAddress)
        .checkDataNodeHostConfig(checkHost).dataNodeConfOverlays(overlays));
  }
}
