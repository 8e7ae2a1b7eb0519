package org.apache.hadoop.hdfs;

import static org.junit.Assert.assertEquals;

import org.apache.hadoop.fs.FileSystem;
import org.apache.hadoop.fs.Path;
import org.junit.Test;

/** Checks that a new cluster removes the data of stopped clusters but not of running ones. */
public class TwoClusters {
  @Test
  public void theOneThatRunsKeepsItsData() throws Exception {
    Path file = new Path("/file");
    try (MiniDFSCluster first = new MiniDFSCluster.Builder(new HdfsConfiguration()).numDataNodes(1).build()) {
      // Close the connection before the restart, which would break it.
      try (FileSystem fs = first.getFileSystem()) {
        DFSTestUtil.createFile(fs, file, 1000, (short) 1, 7);
      }
      try (MiniDFSCluster second = new MiniDFSCluster.Builder(new HdfsConfiguration()).numDataNodes(1).build()) {
        first.restartNameNode();
        try (FileSystem fs = first.getNewFileSystemInstance(0)) {
          assertEquals(1000, DFSTestUtil.readFileAsBytes(fs, file).length);
        }
      }
    }
  }
}
