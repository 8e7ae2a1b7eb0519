package org.apache.hadoop.fs.contract.hdfs;

import java.io.IOException;
import java.io.UncheckedIOException;
import java.net.URI;
import org.apache.hadoop.conf.Configuration;
import org.apache.hadoop.fs.FileSystem;
import org.apache.hadoop.fs.Path;
import org.apache.hadoop.fs.contract.AbstractFSContract;
import org.apache.hadoop.hdfs.DistributedFileSystem;
import org.apache.hadoop.hdfs.HdfsConfiguration;
import org.apache.hadoop.hdfs.MiniDFSCluster;
import org.mockito.Mockito;

/**
 * Replaces Hadoop's class of the same name, so that Hadoop's file system contract tests run against
 * the cluster given by -Dcontract.fs=hdfs://HOST:PORT (or webhdfs://) instead of starting one.
 */
public class HDFSContract extends AbstractFSContract {
  public static final String CONTRACT_HDFS_XML = "contract/hdfs.xml";
  public static final int BLOCK_SIZE = 1024 * 1024;

  public HDFSContract(Configuration conf) {
    super(conf);
    addConfResource(CONTRACT_HDFS_XML);
    if (getScheme().equals("webhdfs")) {
      addConfResource("contract/webhdfs.xml");
    }
    conf.setInt("dfs.blocksize", BLOCK_SIZE);
    conf.set(FileSystem.FS_DEFAULT_NAME_KEY, System.getProperty("contract.fs"));
  }

  public static void createCluster() throws IOException {
    new HdfsConfiguration();
  }

  public static void destroyCluster() {}

  /** Returns a stub cluster. The contract tests use it only to get the file system. */
  public static MiniDFSCluster getCluster() {
    MiniDFSCluster cluster = Mockito.mock(MiniDFSCluster.class);
    try {
      String uri = System.getProperty("contract.cluster", System.getProperty("contract.fs"));
      FileSystem fs = FileSystem.get(URI.create(uri), new HdfsConfiguration());
      Mockito.when(cluster.getFileSystem()).thenReturn((DistributedFileSystem) fs);
    } catch (IOException e) {
      throw new UncheckedIOException(e);
    }
    return cluster;
  }

  @Override
  public void init() throws IOException {
    super.init();
  }

  @Override
  public FileSystem getTestFileSystem() throws IOException {
    return FileSystem.get(URI.create(System.getProperty("contract.fs")), getConf());
  }

  @Override
  public String getScheme() {
    return URI.create(System.getProperty("contract.fs")).getScheme();
  }

  @Override
  public Path getTestPath() {
    return new Path("/test");
  }
}
