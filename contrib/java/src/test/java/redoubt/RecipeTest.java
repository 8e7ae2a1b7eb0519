package redoubt;

import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertFalse;
import static org.junit.jupiter.api.Assertions.assertThrows;
import static org.junit.jupiter.api.Assertions.assertTrue;

import java.io.IOException;
import org.apache.hadoop.conf.Configuration;
import org.apache.hadoop.fs.FSDataInputStream;
import org.apache.hadoop.fs.FSDataOutputStream;
import org.apache.hadoop.fs.FileSystem;
import org.apache.hadoop.fs.Path;
import org.junit.jupiter.api.Test;
import org.junit.jupiter.api.condition.DisabledOnOs;
import org.junit.jupiter.api.condition.OS;
import org.junit.jupiter.api.extension.ExtendWith;

/** Examples of how to test code that stores its files in HDFS. */
@ExtendWith(Hdfs.class)
class RecipeTest {
  @Test
  void writesAndReads(MiniCluster cluster) throws IOException {
    try (FileSystem fs = FileSystem.newInstance(cluster.uri(), new Configuration())) {
      try (FSDataOutputStream out = fs.create(new Path("/greeting"))) {
        out.writeUTF("hello");
      }
      try (FSDataInputStream in = fs.open(new Path("/greeting"))) {
        assertEquals("hello", in.readUTF());
      }
    }
  }

  @Test
  void findsTheClusterByItsConfiguration(MiniCluster cluster) throws IOException {
    Configuration conf = new Configuration();
    conf.addResource(new Path(cluster.conf().resolve("core-site.xml").toUri()));
    conf.addResource(new Path(cluster.conf().resolve("hdfs-site.xml").toUri()));
    try (FileSystem fs = FileSystem.newInstance(conf)) {
      assertEquals(cluster.uri(), fs.getUri());
      assertEquals(fs.getHomeDirectory(), fs.getFileStatus(fs.getHomeDirectory()).getPath());
    }
  }

  @Test
  void aDatanodeDies() throws IOException {
    try (MiniCluster own = new MiniCluster("--datanodes", "3"); FileSystem fs = FileSystem.newInstance(own.uri(), new Configuration())) {
      try (FSDataOutputStream out = fs.create(new Path("/greeting"))) {
        out.writeUTF("hello");
      }
      own.tell("kill dn1");
      assertEquals("nn1 active, dn1 stopped, dn2 running, dn3 running", own.tell("status"));
      try (FSDataInputStream in = fs.open(new Path("/greeting"))) {
        assertEquals("hello", in.readUTF());
      }
    }
  }

  @Test
  void aPowerFailureKeepsOnlySyncedBytes() throws Exception {
    try (MiniCluster own = new MiniCluster("--in-memory")) {
      // The writer fails with the cluster, so it is never closed.
      Configuration conf = new Configuration();
      conf.setBoolean("fs.automatic.close", false);
      FSDataOutputStream out = FileSystem.newInstance(own.uri(), conf).create(new Path("/log"));
      out.writeUTF("synced");
      out.hsync();
      out.writeUTF("flushed");
      out.hflush();

      own.tell("powercut all");
      own.tell("start all");

      // One user's file systems share an RPC connection, which may not have noticed the restart.
      try (FileSystem fs = FileSystem.newInstance(own.uri(), conf, "reader");
          FSDataInputStream in = fs.open(new Path("/log"))) {
        assertEquals("synced", in.readUTF());
        assertEquals(-1, in.read());
      }
    }
  }

  @Test
  @DisabledOnOs(OS.WINDOWS)
  void aFrozenClusterTimesOut() throws Exception {
    MiniCluster frozen = new MiniCluster("--datanodes", "0");
    assertThrows(IllegalArgumentException.class, () -> frozen.tell(" "));
    String pid = frozen.description().replaceAll(".*\"pid\":(\\d+).*", "$1");
    new ProcessBuilder("sh", "-c", "kill -STOP " + pid).start().waitFor();
    System.setProperty("redoubt.timeout", "1");
    try {
      assertTrue(assertThrows(IOException.class, () -> frozen.tell("help")).getMessage().contains("has not responded"));
    } finally {
      System.clearProperty("redoubt.timeout");
      new ProcessBuilder("sh", "-c", "kill -CONT " + pid).start().waitFor();
    }
    assertEquals("nn1 active", frozen.tell("status"));
    frozen.close();
  }

  @Test
  void clustersSideBySide(MiniCluster cluster) throws IOException {
    try (MiniCluster other = new MiniCluster("--datanodes", "1"); FileSystem fs = FileSystem.newInstance(other.uri(), new Configuration())) {
      assertFalse(fs.exists(new Path("/greeting")));
    }
  }
}
