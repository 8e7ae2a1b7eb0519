package org.apache.hadoop.hdfs;

import static org.junit.Assert.assertEquals;
import static org.junit.Assert.assertFalse;
import static org.junit.Assert.assertThrows;
import static org.junit.Assert.assertTrue;

import java.io.IOException;
import org.apache.hadoop.fs.FSDataOutputStream;
import org.apache.hadoop.fs.Path;
import org.apache.hadoop.hdfs.protocol.HdfsConstants.SafeModeAction;
import org.junit.Test;

/** Checks that a restart affects only the nodes that the test names. */
public class Restarts {
  private static final Path FILE = new Path("/file");

  @Test
  public void aWriterSurvivesTheNameNode() throws Exception {
    try (MiniDFSCluster cluster = new MiniDFSCluster.Builder(new HdfsConfiguration()).build()) {
      try (FSDataOutputStream out = cluster.getFileSystem().create(FILE)) {
        out.write('a');
        out.hflush();
        cluster.restartNameNode();
        out.write('b');
      }
      assertEquals("ab", DFSTestUtil.readFile(cluster.getFileSystem(), FILE));
      assertThrows(UnsupportedOperationException.class, () -> cluster.restartNameNode("-upgrade"));
    }
  }

  @Test
  public void theNameNodeSurvivesTheDataNodes() throws Exception {
    try (MiniDFSCluster cluster = new MiniDFSCluster.Builder(new HdfsConfiguration()).build()) {
      cluster.getFileSystem().setSafeMode(SafeModeAction.SAFEMODE_ENTER);
      cluster.restartDataNodes();
      assertTrue(cluster.getFileSystem().isInSafeMode());
    }
  }

  @Test
  public void changedSettingsApplyAndStartNoStoppedNode() throws Exception {
    try (MiniDFSCluster cluster = new MiniDFSCluster.Builder(new HdfsConfiguration()).build()) {
      cluster.stopDataNode(0);
      cluster.getConfiguration(0).setInt("dfs.namenode.fs-limits.max-component-length", 3);
      cluster.restartNameNode();
      assertFalse(cluster.isDataNodeUp());
      assertTrue(cluster.getFileSystem().mkdirs(new Path("/dir")));
      assertThrows(IOException.class, () -> cluster.getFileSystem().mkdirs(FILE));
    }
  }
}
