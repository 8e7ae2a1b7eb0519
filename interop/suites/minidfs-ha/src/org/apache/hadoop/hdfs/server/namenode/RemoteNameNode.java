package org.apache.hadoop.hdfs.server.namenode;

import java.io.EOFException;
import java.io.IOException;
import java.io.UncheckedIOException;
import java.lang.reflect.Field;
import java.lang.reflect.InvocationTargetException;
import java.lang.reflect.Method;
import java.lang.reflect.Proxy;
import java.net.InetSocketAddress;
import java.net.URI;
import java.util.Map;

import com.fasterxml.jackson.databind.JsonNode;
import com.fasterxml.jackson.databind.ObjectMapper;

import org.apache.hadoop.conf.Configuration;
import org.apache.hadoop.ha.HAServiceProtocol;
import org.apache.hadoop.ha.HAServiceProtocol.HAServiceState;
import org.apache.hadoop.ha.protocolPB.HAServiceProtocolClientSideTranslatorPB;
import org.apache.hadoop.hdfs.NameNodeProxies;
import org.apache.hadoop.hdfs.protocol.ClientProtocol;
import org.apache.hadoop.hdfs.protocol.HdfsFileStatus;
import org.apache.hadoop.hdfs.server.blockmanagement.BlockManager;
import org.apache.hadoop.hdfs.server.blockmanagement.RemoteBlockManager;
import org.apache.hadoop.hdfs.server.namenode.ha.EditLogTailer;
import org.apache.hadoop.hdfs.server.protocol.NamenodeProtocols;
import org.apache.hadoop.ipc.RemoteException;
import org.apache.hadoop.ipc.RetryCache;
import org.apache.hadoop.ipc.metrics.RetryCacheMetrics;
import org.apache.hadoop.metrics2.lib.DefaultMetricsSystem;
import org.apache.hadoop.net.NetUtils;
import org.apache.hadoop.security.UserGroupInformation;

/**
 * A proxy for a Redoubt NameNode, for Hadoop tests that expect an in-process NameNode object. It
 * fetches over the network what those tests would read from memory. Its objects are allocated
 * without running their constructors, which would start a server, so any unsupported method sees
 * null fields.
 */
public final class RemoteNameNode extends NameNode {
  private InetSocketAddress address;
  private String web;
  private NamenodeProtocols rpc;
  private HAServiceProtocol service;
  private Namesystem namesystem;

  private RemoteNameNode() throws IOException { // never runs
    super(null);
  }

  public static RemoteNameNode at(String rpc, String web, Configuration conf) throws IOException {
    RemoteNameNode n = newUninitialized(RemoteNameNode.class);
    n.address = NetUtils.createSocketAddr(rpc);
    n.web = web;
    n.service = newUnwrappingProxy(HAServiceProtocol.class, new HAServiceProtocolClientSideTranslatorPB(n.address, conf));
    ClientProtocol client = NameNodeProxies.createNonHAProxy(conf, n.address, ClientProtocol.class, UserGroupInformation.getCurrentUser(), false).getProxy();
    n.rpc = protocols(client, n.service);
    n.namesystem = newUninitialized(Namesystem.class);
    n.namesystem.node = n;
    return n;
  }

  /** Returns an RPC client for the calls that tests would make on an in-process NameNode. */
  public static NamenodeProtocols protocols(Object... targets) {
    return newUnwrappingProxy(NamenodeProtocols.class, targets);
  }

  /**
   * Returns a proxy that forwards each call to the targets that have the method, and unwraps remote
   * exceptions so that they look local.
   */
  private static <T> T newUnwrappingProxy(Class<T> type, Object... targets) {
    return type.cast(Proxy.newProxyInstance(RemoteNameNode.class.getClassLoader(), new Class<?>[] {type}, (self, method, args) -> {
      for (Object target : targets) {
        Method own;
        try {
          own = target.getClass().getMethod(method.getName(), method.getParameterTypes());
        } catch (NoSuchMethodException e) {
          continue;
        }
        try {
          return own.invoke(target, args);
        } catch (InvocationTargetException e) {
          if (e.getCause() instanceof EOFException) { // a stale connection from before a restart
            return own.invoke(target, args);
          }
          throw e.getCause() instanceof RemoteException remote ? unwrap(remote) : e.getCause();
        }
      }
      // This is for Hadoop's standbys, which read only finalized segments.
      if (method.getName().equals("rollEditLog")) {
        return null;
      }
      throw new UnsupportedOperationException(method.getName());
    }));
  }

  /** Returns the exception, checked or not, that an in-process NameNode would have thrown. */
  private static Throwable unwrap(RemoteException e) {
    try {
      return (Throwable) Class.forName(e.getClassName()).getConstructor(String.class).newInstance(e.getMessage());
    } catch (ReflectiveOperationException | ClassCastException x) {
      return e;
    }
  }

  /** Allocates an object without running its constructor. */
  private static <T> T newUninitialized(Class<T> type) {
    try {
      Field field = sun.misc.Unsafe.class.getDeclaredField("theUnsafe");
      field.setAccessible(true);
      return type.cast(((sun.misc.Unsafe) field.get(null)).allocateInstance(type));
    } catch (ReflectiveOperationException e) {
      throw new IllegalStateException(e);
    }
  }

  /** Returns an attribute of one of the NameNode's JMX beans. */
  private JsonNode attribute(String bean, String name) {
    try {
      URI uri = URI.create("http://" + web + "/jmx?qry=Hadoop:service=NameNode,name=" + bean);
      return new ObjectMapper().readTree(uri.toURL()).get("beans").get(0).get(name);
    } catch (IOException e) {
      throw new UncheckedIOException(e);
    }
  }

  /** Returns the ID of the last transaction that the NameNode has applied. */
  public long transaction() {
    try {
      return new ObjectMapper().readTree(attribute("NameNodeInfo", "JournalTransactionInfo").asText()).get("LastAppliedOrWrittenTxId").asLong();
    } catch (IOException e) {
      throw new UncheckedIOException(e);
    }
  }

  public HAServiceProtocol service() {
    return service;
  }

  @Override
  public InetSocketAddress getNameNodeAddress() {
    return address;
  }

  @Override
  public InetSocketAddress getHttpAddress() {
    return NetUtils.createSocketAddr(web);
  }

  @Override
  public InetSocketAddress getServiceRpcAddress() {
    return address;
  }

  @Override
  public NamenodeProtocols getRpcServer() {
    return rpc;
  }

  @Override
  public FSNamesystem getNamesystem() {
    return namesystem;
  }

  @Override
  public FSImage getFSImage() {
    return namesystem.getFSImage();
  }

  @Override
  synchronized HAServiceState getServiceState() {
    try {
      return service.getServiceStatus().getState();
    } catch (IOException e) {
      throw new UncheckedIOException(e);
    }
  }

  @Override
  public String getState() {
    return getServiceState().toString();
  }

  @Override
  public boolean isActiveState() {
    return getServiceState() == HAServiceState.ACTIVE;
  }

  @Override
  public boolean isStandbyState() {
    return getServiceState() == HAServiceState.STANDBY;
  }

  @Override
  public boolean isObserverState() {
    return getServiceState() == HAServiceState.OBSERVER;
  }

  @Override
  public boolean isInSafeMode() {
    return !attribute("NameNodeInfo", "Safemode").asText().isEmpty();
  }

  /** A stub FSNamesystem backed by the remote NameNode. */
  private static final class Namesystem extends FSNamesystem {
    private RemoteNameNode node;
    private RetryCache cache;

    private Namesystem() throws IOException { // never runs
      super(null, null);
    }

    @Override
    public FSImage getFSImage() {
      Image image = newUninitialized(Image.class);
      image.node = node;
      return image;
    }

    @Override
    public FSEditLog getEditLog() {
      return getFSImage().getEditLog();
    }

    @Override
    public EditLogTailer getEditLogTailer() {
      return newUninitialized(Tailer.class);
    }

    @Override
    public BlockManager getBlockManager() {
      return newUninitialized(RemoteBlockManager.class);
    }

    @Override
    public HAServiceState getState() {
      return node.getServiceState();
    }

    @Override
    public boolean isInStandbyState() {
      return !node.isActiveState();
    }

    @Override
    public boolean isInSafeMode() {
      return node.isInSafeMode();
    }

    @Override
    HdfsFileStatus getFileInfo(String path, boolean resolve, boolean location, boolean token) throws IOException {
      return node.rpc.getFileInfo(path);
    }

    @Override
    public long getPendingReplicationBlocks() {
      return node.attribute("FSNamesystemState", "PendingReplicationBlocks").asLong();
    }

    @Override
    public long getCorruptReplicaBlocks() {
      return node.attribute("FSNamesystem", "CorruptBlocks").asLong();
    }

    @Override
    public long getMissingBlocksCount() {
      return node.attribute("FSNamesystem", "MissingBlocks").asLong();
    }

    /** Returns an empty cache that stands in for the NameNode's. */
    @Override
    public synchronized RetryCache getRetryCache() {
      if (cache == null) {
        DefaultMetricsSystem.setMiniClusterMode(true);
        cache = new RetryCache("remote" + node.address.getPort(), 0.0001, 1);
      }
      RetryCacheMetrics counts = cache.getMetricsForTests();
      for (Map.Entry<String, Runnable> e : Map.<String, Runnable>of("CacheHit", counts::incrCacheHit, "CacheUpdated", counts::incrCacheUpdated).entrySet()) {
        long known = e.getKey().equals("CacheHit") ? counts.getCacheHit() : counts.getCacheUpdated();
        for (long n = node.attribute("RetryCache.NameNodeRetryCache", e.getKey()).asLong(); known < n; known++) {
          e.getValue().run();
        }
      }
      return cache;
    }
  }

  private static final class Image extends FSImage {
    private RemoteNameNode node;

    private Image() throws IOException { // never runs
      super(null);
    }

    @Override
    public FSEditLog getEditLog() {
      Log log = newUninitialized(Log.class);
      log.node = node;
      return log;
    }

    @Override
    public synchronized long getLastAppliedTxId() {
      return node.transaction();
    }

    @Override
    public long getLastAppliedOrWrittenTxId() {
      return node.transaction();
    }
  }

  private static final class Log extends FSEditLog {
    private RemoteNameNode node;

    private Log() { // never runs
      super(null, null, null);
    }

    @Override
    public synchronized long getLastWrittenTxId() {
      return node.transaction();
    }
  }

  /** A stub tailer. Redoubt's standby NameNodes receive edits through Raft. */
  private static final class Tailer extends EditLogTailer {
    private Tailer() { // never runs
      super(null, null);
    }

    @Override
    public long doTailEdits() {
      return 0;
    }
  }
}
