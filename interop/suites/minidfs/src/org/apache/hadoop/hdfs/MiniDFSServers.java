package org.apache.hadoop.hdfs;

import java.io.BufferedReader;
import java.io.IOException;
import java.io.InputStreamReader;
import java.io.PrintWriter;
import java.lang.reflect.InvocationTargetException;
import java.lang.reflect.Proxy;
import java.net.URI;
import java.util.Optional;
import java.util.stream.Stream;
import org.apache.hadoop.crypto.key.KeyProviderCryptoExtension;
import org.apache.hadoop.fs.FileStatus;
import org.apache.hadoop.hdfs.protocol.ClientProtocol;
import org.apache.hadoop.hdfs.protocol.SnapshottableDirectoryStatus;
import org.apache.hadoop.hdfs.server.namenode.FSDirectory;
import org.apache.hadoop.hdfs.server.namenode.FSNamesystem;
import org.apache.hadoop.hdfs.server.namenode.INode;
import org.apache.hadoop.hdfs.server.namenode.NameNode;
import org.apache.hadoop.hdfs.server.protocol.NamenodeProtocols;
import org.apache.hadoop.ipc.RemoteException;
import org.apache.hadoop.util.KMSUtil;
import org.mockito.Mockito;

/**
 * Extends the MiniDFSCluster in contrib/java with the server internals that HDFS's own test suites
 * use. A test that needs any others fails with NoSuchMethodError.
 */
public abstract class MiniDFSServers {
  private static MiniDFSServers last;

  MiniDFSServers() {
    last = this;
  }

  /** Returns the most recently built cluster. */
  public static MiniDFSServers last() {
    return last;
  }

  public abstract DistributedFileSystem getFileSystem() throws IOException;

  public abstract String getHttpUri(int index);

  /** Prints the number of parity blocks encoded, if parity was enabled for all files. */
  void ends() {
    if (!System.getProperty("redoubt.flags", "").contains("--policy")) {
      return;
    }
    try (Stream<String> lines = new BufferedReader(new InputStreamReader(URI.create(getHttpUri(0) + "/metrics").toURL().openStream())).lines()) {
      lines.filter(l -> l.startsWith("redoubt_namenode_parity_encodings_total ")).forEach(System.out::println);
    } catch (IOException e) {
      System.out.println("no metrics: " + e);
    }
  }

  /** Returns an RPC client for the calls that tests would make on an in-process NameNode. */
  public NamenodeProtocols getNameNodeRpc() throws IOException {
    ClientProtocol client = getFileSystem().getClient().getNamenode();
    return (NamenodeProtocols) Proxy.newProxyInstance(getClass().getClassLoader(), new Class<?>[] {NamenodeProtocols.class}, (self, method, args) -> {
      try {
        return ClientProtocol.class.getMethod(method.getName(), method.getParameterTypes()).invoke(client, args);
      } catch (InvocationTargetException e) {
        throw e.getCause() instanceof RemoteException ? unwrap((RemoteException) e.getCause()) : e.getCause();
      }
    });
  }

  /** Returns the exception, checked or not, that an in-process NameNode would have thrown. */
  private static Throwable unwrap(RemoteException e) {
    try {
      return (Throwable) Class.forName(e.getClassName()).getConstructor(String.class).newInstance(e.getMessage());
    } catch (ReflectiveOperationException | ClassCastException x) {
      return e;
    }
  }

  public NamenodeProtocols getNameNodeRpc(int index) throws IOException {
    return getNameNodeRpc();
  }

  /**
   * Returns a stub that lets snapshot tests store the FSNamesystem and its FSDirectory in fields
   * and dump the tree. Any other call fails.
   */
  public FSNamesystem getNamesystem() {
    INode root = Mockito.mock(INode.class, call -> {
      if (!call.getMethod().getName().equals("dumpTreeRecursively")) throw new NoSuchMethodError(call.getMethod().getName());
      dump(call.getArgument(0), new org.apache.hadoop.fs.Path("/"));
      for (SnapshottableDirectoryStatus dir : Optional.ofNullable(getFileSystem().getSnapshottableDirListing()).orElse(new SnapshottableDirectoryStatus[0])) {
        dump(call.getArgument(0), new org.apache.hadoop.fs.Path(dir.getFullPath(), ".snapshot"));
      }
      return null;
    });
    FSDirectory directory = Mockito.mock(FSDirectory.class, call -> {
      if (call.getMethod().getName().equals("getINode") && "/".equals(call.getArgument(0))) return root;
      throw new NoSuchMethodError("FSDirectory." + call.getMethod().getName());
    });
    return Mockito.mock(FSNamesystem.class, call -> {
      if (call.getMethod().getName().equals("getFSDirectory")) return directory;
      if (call.getMethod().getName().equals("getProvider")) return keyProvider();
      if (call.getMethod().getName().equals("getBlockManager")) return null; // most tests only store it
      throw new NoSuchMethodError(call.getMethod().getName());
    });
  }

  private void dump(PrintWriter out, org.apache.hadoop.fs.Path dir) throws IOException {
    for (FileStatus s : getFileSystem().listStatus(dir)) {
      out.println(s.getPath().toUri().getPath() + " " + s.getPermission() + " " + s.getOwner() + " " + s.getLen() + " " + s.getModificationTime());
      if (s.isDirectory()) dump(out, s.getPath());
    }
  }

  /** Returns a client for the cluster's KMS. */
  private KeyProviderCryptoExtension keyProvider() throws IOException {
    return KeyProviderCryptoExtension.createKeyProviderCryptoExtension(KMSUtil.createKeyProviderFromUri(getFileSystem().getConf(), getFileSystem().getKeyProviderUri()));
  }

  public NameNode getNameNode(int index) {
    return getNameNode();
  }

  /**
   * Returns a stub from which encryption zone tests get the key provider. NameNodeAdapter uses the
   * cluster directly instead.
   */
  public NameNode getNameNode() {
    return Mockito.mock(NameNode.class, call -> {
      if (call.getMethod().getName().equals("getNamesystem")) return getNamesystem();
      throw new NoSuchMethodError("NameNode." + call.getMethod().getName());
    });
  }
}
