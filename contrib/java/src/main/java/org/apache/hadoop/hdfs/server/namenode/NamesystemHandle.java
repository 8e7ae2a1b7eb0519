package org.apache.hadoop.hdfs.server.namenode;

import java.io.IOException;
import java.io.UncheckedIOException;
import org.apache.hadoop.conf.Configuration;
import org.apache.hadoop.crypto.key.KeyProviderCryptoExtension;
import org.apache.hadoop.hdfs.ServerHandles;
import org.apache.hadoop.hdfs.protocol.HdfsConstants.SafeModeAction;
import org.apache.hadoop.hdfs.server.blockmanagement.BlockManager;
import org.apache.hadoop.hdfs.server.namenode.ha.EditLogTailer;
import org.apache.hadoop.hdfs.server.namenode.snapshot.SnapshotManager;
import org.apache.hadoop.util.KMSUtil;

/**
 * Stands in for the FSNamesystem of a NameNode in another process. It offers only the key provider
 * and safe mode, which tests switch through Hadoop's NameNodeAdapter.
 */
public final class NamesystemHandle extends FSNamesystem {
  private static final String KEY_PROVIDER = "hadoop.security.key.provider.path";

  private SafeModeSwitch safeMode;
  private Configuration clusterConf;

  /** Sends an action to the NameNode, and reports whether it is then in safe mode. */
  public interface SafeModeSwitch {
    boolean apply(SafeModeAction action) throws IOException;
  }

  private NamesystemHandle() throws IOException { // never runs
    super(null, null);
  }

  public static FSNamesystem create(SafeModeSwitch safeMode, Configuration conf) {
    NamesystemHandle handle = ServerHandles.allocate(NamesystemHandle.class);
    handle.safeMode = safeMode;
    handle.clusterConf = conf;
    return handle;
  }

  /** Returns a client of the NameNode's key server, or null if it has none. */
  @Override
  public KeyProviderCryptoExtension getProvider() {
    if (!clusterConf.getTrimmed(KEY_PROVIDER, "").startsWith("kms:")) {
      return null;
    }
    try {
      return KeyProviderCryptoExtension.createKeyProviderCryptoExtension(
          KMSUtil.createKeyProvider(clusterConf, KEY_PROVIDER));
    } catch (IOException e) {
      throw new UncheckedIOException(e);
    }
  }

  @Override
  boolean setSafeMode(SafeModeAction action) throws IOException {
    return safeMode.apply(action);
  }

  @Override
  public boolean isInSafeMode() {
    return setSafeModeUnchecked(SafeModeAction.SAFEMODE_GET);
  }

  @Override
  void enterSafeMode(boolean resourcesLow) throws IOException {
    if (resourcesLow) {
      System.err.println("MiniDFSCluster: resourcesLow has no effect: safe mode is manual");
    }
    setSafeMode(SafeModeAction.SAFEMODE_ENTER);
  }

  @Override
  void leaveSafeMode(boolean force) {
    setSafeModeUnchecked(
        force ? SafeModeAction.SAFEMODE_FORCE_EXIT : SafeModeAction.SAFEMODE_LEAVE);
  }

  private boolean setSafeModeUnchecked(SafeModeAction action) {
    try {
      return setSafeMode(action);
    } catch (IOException e) {
      throw new UncheckedIOException(e);
    }
  }

  @Override
  public BlockManager getBlockManager() {
    throw ServerHandles.refuse("FSNamesystem.getBlockManager");
  }

  @Override
  public FSDirectory getFSDirectory() {
    throw ServerHandles.refuse("FSNamesystem.getFSDirectory");
  }

  @Override
  public FSImage getFSImage() {
    throw ServerHandles.refuse("FSNamesystem.getFSImage");
  }

  @Override
  public EditLogTailer getEditLogTailer() {
    throw ServerHandles.refuse("FSNamesystem.getEditLogTailer");
  }

  @Override
  public SnapshotManager getSnapshotManager() {
    throw ServerHandles.refuse("FSNamesystem.getSnapshotManager");
  }

  @Override
  public void readLock() {
    throw ServerHandles.refuse("FSNamesystem.readLock");
  }

  @Override
  public void writeLock() {
    throw ServerHandles.refuse("FSNamesystem.writeLock");
  }
}
