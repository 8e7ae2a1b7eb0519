package redoubt;

import static org.junit.jupiter.api.Assertions.assertArrayEquals;
import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertFalse;
import static org.junit.jupiter.api.Assertions.assertNotNull;
import static org.junit.jupiter.api.Assertions.assertNull;
import static org.junit.jupiter.api.Assertions.assertThrows;
import static org.junit.jupiter.api.Assertions.assertTrue;

import java.io.ByteArrayOutputStream;
import java.io.File;
import java.io.IOException;
import java.io.PrintStream;
import java.net.URL;
import java.security.PrivilegedExceptionAction;
import java.util.Arrays;
import java.util.List;
import java.util.concurrent.Callable;
import org.apache.hadoop.conf.Configuration;
import org.apache.hadoop.fs.FSDataOutputStream;
import org.apache.hadoop.fs.FileSystem;
import org.apache.hadoop.fs.Path;
import org.apache.hadoop.fs.StorageType;
import org.apache.hadoop.fs.permission.FsPermission;
import org.apache.hadoop.hdfs.DFSTestUtil;
import org.apache.hadoop.hdfs.HdfsConfiguration;
import org.apache.hadoop.hdfs.MiniDFSCluster;
import org.apache.hadoop.hdfs.MiniDFSNNTopology;
import org.apache.hadoop.hdfs.protocol.DatanodeInfo;
import org.apache.hadoop.hdfs.server.common.HdfsServerConstants.StartupOption;
import org.apache.hadoop.hdfs.server.datanode.DataNode;
import org.apache.hadoop.hdfs.server.namenode.NameNodeAdapter;
import org.apache.hadoop.security.AccessControlException;
import org.apache.hadoop.security.UserGroupInformation;
import org.junit.jupiter.api.Test;
import org.junit.jupiter.api.function.Executable;
import org.junit.jupiter.api.io.TempDir;

/** Application tests written for Hadoop's MiniDFSCluster, which must pass unchanged. */
class ApplicationTest {
  private static final byte[] HELLO = {'h', 'e', 'l', 'l', 'o'};
  private static final Path GREETING = new Path("/greeting");

  @TempDir File directory;

  private static void writeGreeting(FileSystem fs) throws IOException {
    try (FSDataOutputStream out = fs.create(GREETING)) {
      out.write(HELLO);
    }
  }

  private Configuration newConfiguration() {
    Configuration conf = new HdfsConfiguration();
    conf.set(MiniDFSCluster.HDFS_MINIDFS_BASEDIR, directory.getAbsolutePath());
    return conf;
  }

  @Test
  void asMostUseIt() throws Exception {
    Configuration conf = newConfiguration();
    conf.set("hadoop.proxyuser." + System.getProperty("user.name") + ".hosts", "*");
    MiniDFSCluster cluster = new MiniDFSCluster.Builder(conf).numDataNodes(2).format(true).racks(new String[] {"/a", "/b"}).clusterId("mine").build();
    cluster.waitClusterUp();
    writeGreeting(cluster.getFileSystem());
    assertEquals("hdfs://localhost:" + cluster.getNameNodePort(), conf.get("fs.defaultFS"));
    assertTrue(FileSystem.get(conf).exists(GREETING));
    new URL(cluster.getHttpUri(0) + "/webhdfs/v1/greeting?op=GETFILESTATUS").openStream().close();
    assertTrue(new File(cluster.getDataDirectory()).getPath().startsWith(directory.getPath()));
    cluster.shutdown();
    assertFalse(cluster.isClusterUp());
  }

  @Test
  void datanodesStopAndStart() throws Exception {
    try (MiniDFSCluster cluster = new MiniDFSCluster.Builder(newConfiguration()).numDataNodes(2).build()) {
      writeGreeting(cluster.getFileSystem());
      MiniDFSCluster.DataNodeProperties first = cluster.stopDataNode(0);
      assertArrayEquals(HELLO, DFSTestUtil.readFileAsBytes(cluster.getFileSystem(), GREETING));
      assertTrue(cluster.restartDataNode(first));
      cluster.shutdownDataNodes();
      assertFalse(cluster.isDataNodeUp());
    }
  }

  @Test
  void addedDataNodesHaveTheirRacksAndSurviveRestarts() throws Exception {
    Configuration conf = newConfiguration();
    String[] racks = {"/a", "/a", "/b"};
    try (MiniDFSCluster cluster = new MiniDFSCluster(conf, 2, true, racks)) {
      assertUnsupported("capacities",
          () -> cluster.startDataNodes(conf, 1, true, null, null, new long[] {1 << 30}));
      cluster.startDataNodes(conf, 1, true, null, new String[] {"/b"});
      assertRacks(cluster, racks);

      conf.setInt("dfs.namenode.max.objects", 100); // restarts the whole process
      cluster.restartNameNode();
      assertRacks(cluster, racks);
    }
  }

  private static void assertRacks(MiniDFSCluster cluster, String[] want) throws IOException {
    String[] racks = new String[cluster.getDataNodes().size()];
    for (DatanodeInfo info : cluster.getFileSystem().getDataNodeStats()) {
      DataNode node = cluster.getDataNode(info.getIpcPort());
      assertEquals(node.getDatanodeId(), info);
      racks[cluster.getDataNodes().indexOf(node)] = info.getNetworkLocation();
    }
    assertArrayEquals(want, racks);
  }

  @Test
  void dataNodesKeepTheirPortsAndData() throws Exception {
    Configuration conf = newConfiguration();
    try (MiniDFSCluster cluster = new MiniDFSCluster.Builder(conf).build()) {
      writeGreeting(cluster.getFileSystem());
      DataNode first = cluster.getDataNodes().get(0);
      first.shutdown();
      assertFalse(cluster.isDataNodeUp());

      cluster.restartDataNodes(true);
      first.shutdown(); // must not affect its successor
      assertTrue(cluster.getDataNodes().get(0).isDatanodeUp());
      assertEquals(first.getXferPort(), cluster.getDataNodes().get(0).getXferPort());

      cluster.restartDataNode(0);
      assertNotNull(cluster.stopDataNode(cluster.getDataNodes().get(0).getDisplayName()));
      cluster.startDataNodes(conf, 1, true, null, null);
      assertArrayEquals(HELLO, DFSTestUtil.readFileAsBytes(cluster.getFileSystem(), GREETING));
    }
  }

  @Test
  void theBuildingUserIsTheSuperuserAndAnyoneSwitchesSafeMode() throws Exception {
    UserGroupInformation owner = UserGroupInformation.createRemoteUser("owner");
    Configuration conf = newConfiguration();
    PrivilegedExceptionAction<MiniDFSCluster> build = new MiniDFSCluster.Builder(conf)::build;
    try (MiniDFSCluster cluster = owner.doAs(build)) {
      assertEquals("owner", cluster.getFileSystem().getFileStatus(new Path("/")).getOwner());
      NameNodeAdapter.enterSafeMode(cluster.getNameNode(), false);
      assertTrue(cluster.getFileSystem().isInSafeMode());
      NameNodeAdapter.leaveSafeMode(cluster.getNameNode());
      assertFalse(cluster.getNamesystem().isInSafeMode());

      cluster.restartNameNode();
      assertFalse(cluster.getNameNode().isInSafeMode());
      assertNull(cluster.getNamesystem().getProvider());
    }
  }

  @Test
  void serversReceiveTheirSettings() throws Exception {
    Configuration conf = newConfiguration();
    conf.set("fs.protected.directories", "/kept");
    conf.set("hadoop.security.key.provider.path", "kms://http@localhost:1/kms");
    try (MiniDFSCluster cluster = new MiniDFSCluster.Builder(conf).build()) {
      FileSystem fs = cluster.getFileSystem();
      fs.mkdirs(new Path("/kept/child"));
      assertThrows(AccessControlException.class, () -> fs.delete(new Path("/kept"), true));
      assertFalse(conf.getBoolean("dfs.namenode.redundancy.considerLoad", true));
      assertNotNull(cluster.getNamesystem().getProvider());
    }
  }

  @Test
  void shutdownClosesFilesAndTheNextClusterFindsThem() throws Exception {
    try (MiniDFSCluster leftRunning = new MiniDFSCluster.Builder(newConfiguration()).build()) {
      try (MiniDFSCluster cluster = new MiniDFSCluster.Builder(newConfiguration()).build()) {
        cluster.getFileSystem().create(GREETING).write(HELLO);
      }
      try (MiniDFSCluster next = new MiniDFSCluster(newConfiguration(), 1, false, null)) {
        assertArrayEquals(HELLO, DFSTestUtil.readFileAsBytes(next.getFileSystem(), GREETING));
      }
    }
  }

  @Test
  void optionsWithoutEffectAreReported() {
    PrintStream original = System.err;
    ByteArrayOutputStream warnings = new ByteArrayOutputStream();
    System.setErr(new PrintStream(warnings, true));
    try {
      new MiniDFSCluster.Builder(newConfiguration()).manageDataDfsDirs(false)
          .manageNameDfsDirs(false).setupHostsFile(true).simulatedCapacities(new long[] {1, 2});
    } finally {
      System.setErr(original);
    }
    assertEquals(4, warnings.toString().split("has no effect").length - 1, warnings.toString());
  }

  @Test
  void dataOutlivesTheCluster() throws Exception {
    try (MiniDFSCluster cluster = new MiniDFSCluster.Builder(newConfiguration()).build()) {
      writeGreeting(cluster.getFileSystem());
      cluster.restartNameNode();
      assertTrue(cluster.getFileSystem().exists(GREETING));
    }
    for (boolean format : new boolean[] {false, true}) {
      try (MiniDFSCluster next = new MiniDFSCluster.Builder(newConfiguration()).format(format).build()) {
        assertEquals(!format, next.getNewFileSystemInstance(0).exists(GREETING));
      }
    }
  }

  @Test
  void dataOutlivesAnHACluster() throws Exception {
    Configuration conf = newConfiguration();
    for (boolean format : new boolean[] {true, false}) {
      MiniDFSCluster.Builder builder = new MiniDFSCluster.Builder(conf).format(format);
      builder.nnTopology(MiniDFSNNTopology.simpleHATopology());
      try (MiniDFSCluster cluster = builder.build()) {
        cluster.transitionToActive(1);
        assertEquals(!format, cluster.getFileSystem(1).exists(GREETING));
        writeGreeting(cluster.getFileSystem(1));
      }
    }
  }

  @Test
  void clustersShareABaseDirectory() throws Exception {
    try (MiniDFSCluster first = new MiniDFSCluster.Builder(newConfiguration()).build();
        MiniDFSCluster second = new MiniDFSCluster.Builder(newConfiguration()).build()) {
      writeGreeting(first.getFileSystem());
      assertFalse(second.getFileSystem().exists(GREETING));
    }
  }

  @Test
  void everyConstructorStartsACluster() throws Exception {
    Configuration conf = newConfiguration();
    long[] capacity = {1L << 30};
    List<Callable<MiniDFSCluster>> constructors = Arrays.asList(
        () -> new MiniDFSCluster(conf, 1, true, null),
        () -> new MiniDFSCluster(conf, 1, StartupOption.REGULAR),
        () -> new MiniDFSCluster(conf, 1, false, null, null),
        () -> new MiniDFSCluster(0, conf, 1, false, true, null, null),
        () -> new MiniDFSCluster(0, conf, 1, false, true, null, null, capacity),
        () -> new MiniDFSCluster(0, conf, 1, false, true, true, null, null, null, capacity));
    for (int i = 0; i < constructors.size(); i++) {
      try (MiniDFSCluster cluster = constructors.get(i).call(); FileSystem fs = cluster.getNewFileSystemInstance(0)) {
        assertEquals(i > 0, fs.exists(GREETING));
        assertEquals(i > 3, fs.getStatus().getCapacity() == capacity[0]);
        writeGreeting(fs);
      }
    }
    try (MiniDFSCluster empty = new MiniDFSCluster()) {
      assertFalse(empty.isClusterUp());
    }
  }

  @Test
  void volumesFollowTheBuilder() throws Exception {
    StorageType[] types = {StorageType.SSD, StorageType.DISK};
    MiniDFSCluster.Builder builder = new MiniDFSCluster.Builder(newConfiguration()).numDataNodes(2).storagesPerDatanode(2)
        .storageTypes(new StorageType[][] {types, types}).storageCapacities(new long[] {1L << 30, 1L << 30});
    try (MiniDFSCluster cluster = builder.build()) {
      assertEquals(4L << 30, cluster.getFileSystem().getStatus().getCapacity());
      assertTrue(cluster.getInstanceStorageDir(1, cluster.getStoragesPerDatanode() - 1).isDirectory());
    }
    assertUnsupported("different storage types", () -> builder.storageTypes(new StorageType[][] {types, {StorageType.DISK}}));
  }

  @Test
  void callsReturnWhileTheNameNodeIsStopped() throws Exception {
    try (MiniDFSCluster cluster = new MiniDFSCluster.Builder(newConfiguration()).build()) {
      assertFalse(cluster.getNameNode().isInSafeMode());
      cluster.shutdownNameNode(0);
      assertTrue(cluster.restartDataNode(0, true));
      assertTrue(assertThrows(IOException.class, cluster::waitClusterUp).getMessage().contains("NameNode 0 is stopped"));
    }
  }

  @Test
  void fakeUsersHaveTheirGroups() throws Exception {
    Configuration conf = newConfiguration();
    conf.set("hadoop.user.group.static.mapping.overrides", "mapped=team");
    UserGroupInformation early = UserGroupInformation.createUserForTesting("early", new String[] {"team"});
    try (MiniDFSCluster cluster = new MiniDFSCluster.Builder(conf).build()) {
      Path root = new Path("/");
      cluster.getFileSystem().setOwner(root, null, "team");
      cluster.getFileSystem().setPermission(root, new FsPermission("770"));
      PrivilegedExceptionAction<Object> list = () -> cluster.getFileSystem().listStatus(root);
      early.doAs(list);
      UserGroupInformation.createRemoteUser("mapped").doAs(list);
      assertThrows(AccessControlException.class, () -> UserGroupInformation.createRemoteUser("late").doAs(list));
      UserGroupInformation.createUserForTesting("late", new String[] {"other", "team"}).doAs(list);
      cluster.restartNameNode();
      UserGroupInformation.createRemoteUser("late").doAs(list);
    }
  }

  @Test
  void aRefusedSettingIsInTheException() {
    Configuration conf = newConfiguration();
    conf.set("dfs.blocksize", "large");
    String message = assertThrows(IllegalStateException.class, () -> new MiniDFSCluster.Builder(conf).build()).getMessage();
    assertTrue(message.split("\n")[0].contains("dfs.blocksize = \"large\""), message);
  }

  @Test
  void unsupportedFeaturesAreRefused() throws Exception {
    MiniDFSCluster.Builder builder = new MiniDFSCluster.Builder(newConfiguration());
    assertUnsupported("federation",
        () -> builder.nnTopology(MiniDFSNNTopology.simpleHAFederatedTopology(2)));
    assertUnsupported("MiniQJMHACluster", () -> builder.manageNameDfsSharedDirs(false));
    builder.nnTopology(MiniDFSNNTopology.simpleHATopology());
    try (MiniDFSCluster cluster = builder.build()) {
      assertUnsupported("getBlockManager", () -> cluster.getNamesystem(0).getBlockManager());
      assertUnsupported("-upgrade", () -> cluster.restartNameNode(0, true, "-upgrade"));
      cluster.getConfiguration(1).setInt("dfs.namenode.max.objects", 5);
      assertUnsupported("changing the settings", () -> cluster.restartNameNode(1));
    }
  }

  private static void assertUnsupported(String topic, Executable call) {
    String message = assertThrows(UnsupportedOperationException.class, call).getMessage();
    assertTrue(message.contains(topic), message);
  }
}
