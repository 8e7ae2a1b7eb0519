package org.apache.hadoop.hdfs;

import java.io.IOException;
import java.io.InterruptedIOException;
import java.io.UncheckedIOException;
import java.net.InetSocketAddress;
import java.security.PrivilegedExceptionAction;
import java.util.concurrent.TimeUnit;
import java.util.concurrent.atomic.AtomicReference;
import org.apache.hadoop.conf.Configuration;
import org.apache.hadoop.ha.HAServiceProtocol;
import org.apache.hadoop.ha.HAServiceProtocol.HAServiceState;
import org.apache.hadoop.ha.protocolPB.HAServiceProtocolClientSideTranslatorPB;
import org.apache.hadoop.hdfs.protocol.HdfsConstants.DatanodeReportType;
import org.apache.hadoop.hdfs.protocol.HdfsConstants.SafeModeAction;
import org.apache.hadoop.hdfs.server.namenode.FSImage;
import org.apache.hadoop.hdfs.server.namenode.FSNamesystem;
import org.apache.hadoop.hdfs.server.namenode.NameNode;
import org.apache.hadoop.hdfs.server.namenode.NamesystemHandle;
import org.apache.hadoop.hdfs.server.protocol.NamenodeProtocols;
import org.apache.hadoop.hdfs.tools.DFSHAAdmin;
import org.apache.hadoop.http.HttpServer2;
import org.apache.hadoop.ipc.RPC;
import org.apache.hadoop.ipc.RemoteException;
import org.apache.hadoop.net.NetUtils;
import org.apache.hadoop.security.RefreshUserMappingsProtocol;
import org.apache.hadoop.security.UserGroupInformation;

/**
 * Stands in for a NameNode in another process, and reports its addresses and state. It extends
 * NameNode because Hadoop's HATestUtil and many tests ask that class for addresses.
 */
final class NameNodeHandle extends NameNode {
  private static final int STARTUP_SECONDS = 60;
  private static final String RPC_TIMEOUT_KEY = "ipc.client.rpc-timeout.ms";
  private static final int RPC_TIMEOUT_MILLIS = 60_000;

  private InetSocketAddress rpc;
  private InetSocketAddress http;
  private Configuration clientConf;
  private UserGroupInformation superuser;

  /** A request in the protocol of hdfs haadmin. It must be idempotent. */
  interface Request {
    void sendTo(HAServiceProtocol service) throws IOException;
  }

  private NameNodeHandle() throws IOException { // never runs
    super(null);
  }

  /** Creates a handle that acts as superuser, whoever calls it. */
  static NameNodeHandle create(InetSocketAddress rpc, InetSocketAddress http, Configuration conf,
      UserGroupInformation superuser) {
    NameNodeHandle handle = ServerHandles.allocate(NameNodeHandle.class);
    handle.superuser = superuser;
    handle.rpc = rpc;
    handle.http = http;
    handle.clientConf = conf;
    return handle;
  }

  /**
   * Sends a request. It retries once, because Hadoop's client may have cached a connection from
   * before a restart.
   */
  void send(Request request) throws IOException {
    Configuration conf = DFSHAAdmin.addSecurityConfiguration(clientConf);
    try (HAServiceProtocolClientSideTranslatorPB service =
        connectAsSuperuser(() -> new HAServiceProtocolClientSideTranslatorPB(
            rpc, conf, NetUtils.getDefaultSocketFactory(conf), RPC_TIMEOUT_MILLIS))) {
      try {
        request.sendTo(service);
      } catch (RemoteException e) {
        throw e.unwrapRemoteException();
      } catch (IOException e) {
        request.sendTo(service);
      }
    }
  }

  /** Makes the NameNode reread its group mapping. Like send, it retries once. */
  void refreshGroups() {
    Configuration conf = DFSHAAdmin.addSecurityConfiguration(clientConf);
    conf.setInt(RPC_TIMEOUT_KEY, RPC_TIMEOUT_MILLIS);
    try {
      RefreshUserMappingsProtocol service = NameNodeProxies.createNonHAProxy(conf, rpc,
          RefreshUserMappingsProtocol.class, superuser, false).getProxy();
      try {
        service.refreshUserToGroupsMappings();
      } catch (IOException e) {
        service.refreshUserToGroupsMappings();
      } finally {
        RPC.stopProxy(service);
      }
    } catch (IOException e) {
      throw new UncheckedIOException("cannot pass the groups of test users to " + this, e);
    }
  }

  /** Returns a client whose calls time out. By default, Hadoop's may wait forever. */
  private DFSClient openClient() throws IOException {
    Configuration conf = new Configuration(clientConf);
    conf.setInt(RPC_TIMEOUT_KEY, RPC_TIMEOUT_MILLIS);
    return connectAsSuperuser(() -> new DFSClient(rpc, conf));
  }

  private <T> T connectAsSuperuser(PrivilegedExceptionAction<T> connect) throws IOException {
    try {
      return superuser.doAs(connect);
    } catch (InterruptedException e) {
      Thread.currentThread().interrupt();
      throw new InterruptedIOException("interrupted while connecting to " + this);
    }
  }

  /** Reports whether the NameNode is in safe mode after the action. Like send, it retries once. */
  private boolean applySafeModeAction(SafeModeAction action) throws IOException {
    try (DFSClient client = openClient()) {
      try {
        return client.setSafeMode(action);
      } catch (IOException e) {
        return client.setSafeMode(action);
      }
    }
  }

  /** Waits until count DataNodes have registered and, if there are any, safe mode has ended. */
  void awaitDataNodes(int count) throws IOException {
    await("is still in safe mode or has fewer than " + count + " DataNodes",
        client -> client.datanodeReport(DatanodeReportType.LIVE).length >= count
            && (count == 0 || !client.setSafeMode(SafeModeAction.SAFEMODE_GET)));
    try (DFSClient client = new DFSClient(rpc, clientConf)) {
      client.setSafeMode(SafeModeAction.SAFEMODE_GET);
    } catch (IOException e) {
      // This has discarded the test's cached connection from before the restart.
    }
  }

  void awaitEndOfSafeMode() throws IOException {
    await("is still in safe mode", client -> !client.setSafeMode(SafeModeAction.SAFEMODE_GET));
  }

  private interface Condition {
    boolean holdsFor(DFSClient client) throws IOException;
  }

  private void await(String failure, Condition condition) throws IOException {
    long deadline = System.nanoTime() + TimeUnit.SECONDS.toNanos(STARTUP_SECONDS);
    IOException last = null;
    try (DFSClient client = openClient()) {
      while (System.nanoTime() - deadline < 0) {
        try {
          if (condition.holdsFor(client)) {
            return;
          }
        } catch (IOException e) {
          last = e; // the first call may use a connection from before the restart
        }
        Thread.sleep(20);
      }
    } catch (InterruptedException e) {
      Thread.currentThread().interrupt();
      throw new InterruptedIOException("interrupted while waiting for " + this);
    }
    throw new IOException(this + " " + failure + " after " + STARTUP_SECONDS + " seconds", last);
  }

  private HAServiceState fetchState() {
    AtomicReference<HAServiceState> state = new AtomicReference<>();
    try {
      send(service -> state.set(service.getServiceStatus().getState()));
    } catch (IOException e) {
      throw new UncheckedIOException(e);
    }
    return state.get();
  }

  @Override
  public String getState() {
    return fetchState().toString();
  }

  @Override
  public boolean isActiveState() {
    return fetchState() == HAServiceState.ACTIVE;
  }

  @Override
  public boolean isStandbyState() {
    return fetchState() == HAServiceState.STANDBY;
  }

  @Override
  public boolean isObserverState() {
    return fetchState() == HAServiceState.OBSERVER;
  }

  @Override
  public InetSocketAddress getNameNodeAddress() {
    return rpc;
  }

  @Override
  public InetSocketAddress getServiceRpcAddress() {
    return rpc;
  }

  @Override
  public InetSocketAddress getHttpAddress() {
    return http;
  }

  @Override
  public String getHostAndPort() {
    return NetUtils.getHostPortString(rpc);
  }

  @Override
  public String getNameNodeAddressHostPortString() {
    return getHostAndPort();
  }

  @Override
  public String toString() {
    return "NameNode " + getHostAndPort();
  }

  @Override
  public FSNamesystem getNamesystem() {
    return NamesystemHandle.create(this::applySafeModeAction, clientConf);
  }

  @Override
  public FSImage getFSImage() {
    throw noInternals("getFSImage");
  }

  @Override
  public NamenodeProtocols getRpcServer() {
    throw noInternals("getRpcServer");
  }

  @Override
  public HttpServer2 getHttpServer() {
    throw noInternals("getHttpServer");
  }

  @Override
  public InetSocketAddress getHttpsAddress() {
    throw noInternals("getHttpsAddress");
  }

  @Override
  public String getClientNamenodeAddress() {
    throw noInternals("getClientNamenodeAddress");
  }

  @Override
  public String getTokenServiceName() {
    throw noInternals("getTokenServiceName");
  }

  @Override
  public boolean isInSafeMode() {
    return getNamesystem().isInSafeMode();
  }

  @Override
  public void stop() {
    throw MiniDFSCluster.unsupported("NameNode.stop(): use shutdownNameNode");
  }

  private static UnsupportedOperationException noInternals(String method) {
    return ServerHandles.refuse("NameNode." + method);
  }
}
