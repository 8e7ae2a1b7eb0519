import static org.junit.Assert.*;

import java.io.IOException;
import java.nio.ByteBuffer;
import java.util.*;
import java.util.concurrent.*;
import org.apache.hadoop.conf.Configuration;
import org.apache.hadoop.fs.*;
import org.apache.hadoop.hdfs.*;
import org.apache.hadoop.hdfs.client.HdfsDataInputStream;

/**
 * Checks short-circuit reads with Hadoop's client. Its statistics are the proof, because it falls
 * back to TCP silently. The cluster must have one DataNode, with a DISK and an ARCHIVE volume.
 */
public class ShortCircuit {
  /** Exceeds the client's read-ahead, and ends inside a checksum chunk. */
  static final int SIZE = 3_000_100;
  static final byte[] DATA = new byte[2 * SIZE];
  static DistributedFileSystem fs;

  public static void main(String[] args) throws Exception {
    new Random(1).nextBytes(DATA);
    Configuration conf = new HdfsConfiguration();
    conf.setInt("dfs.client.retry.window.base", 10);
    fs = (DistributedFileSystem) FileSystem.newInstance(conf);
    readManyBlocks();
    appendUnderReader();
    appendDuringReads();
    truncateUnderReader();
    moveAndDeleteUnderReader();
    readOverDomainSocket(new Configuration(conf));
    System.out.println("ok");
  }

  static void readManyBlocks() throws Exception {
    Path path = create("/blocks", 1 << 20);
    assertEquals(SIZE, readAll(fs, path, SIZE));
    try (HdfsDataInputStream in = (HdfsDataInputStream) fs.open(path)) {
      byte[] got = new byte[100_000];
      in.readFully(1_000_001, got);
      assertData(1_000_001, 1_100_001, got);
      int n = in.read(ByteBuffer.allocateDirect(4096));
      assertEquals(got.length + n, in.getReadStatistics().getTotalShortCircuitBytesRead());
    }
  }

  static void appendUnderReader() throws Exception {
    Path path = create("/append", DATA.length);
    try (HdfsDataInputStream in = startReading(path); FSDataOutputStream out = fs.append(path)) {
      out.write(DATA, SIZE, 10);
      out.hflush();
      assertTrue(isRevoked(blockId(in)));
      assertData(1, SIZE, in.readNBytes(SIZE - 1));
    }
    assertEquals(SIZE + 10, readAll(fs, path, SIZE + 10));
  }

  static void appendDuringReads() throws Exception {
    Path path = create("/race", DATA.length);
    for (int size = SIZE; size < SIZE + 3000; size += 300) {
      try (HdfsDataInputStream in = startReading(path)) {
        in.seek(SIZE - 1000);
        CountDownLatch appended = new CountDownLatch(1);
        FutureTask<Void> reader = new FutureTask<>(() -> {
          do {
            in.seek(SIZE - 1000);
            assertData(SIZE - 1000, SIZE, in.readNBytes(1000));
          } while (!appended.await(1, TimeUnit.MILLISECONDS));
          return null;
        });
        new Thread(reader).start();
        try (FSDataOutputStream out = fs.append(path)) {
          out.write(DATA, size, 300);
        } finally {
          appended.countDown();
        }
        reader.get();
      }
    }
  }

  static void truncateUnderReader() throws Exception {
    Path path = create("/truncate", DATA.length);
    int size = 2_500_001;
    try (HdfsDataInputStream in = startReading(path)) {
      fs.truncate(path, size);
      await(() -> fs.isFileClosed(path));
      assertTrue(isRevoked(blockId(in)));
      assertData(1, 2_000_000, in.readNBytes(2_000_000 - 1));
      try {
        assertData(2_000_000, size, in.readAllBytes());
      } catch (IOException e) { // the stream expects the old length, as it would over TCP
        assertFalse(e.toString(), e instanceof ChecksumException);
      }
    }
    assertEquals(size, readAll(fs, path, size));
  }

  static void moveAndDeleteUnderReader() throws Exception {
    Path path = create("/move", DATA.length);
    try (HdfsDataInputStream in = startReading(path)) {
      fs.setStoragePolicy(path, "COLD");
      fs.satisfyStoragePolicy(path);
      await(() -> Arrays.asList(fs.getFileBlockLocations(path, 0, 1)[0].getStorageTypes())
          .contains(StorageType.ARCHIVE));
      assertTrue(isRevoked(blockId(in)));
      assertData(1, SIZE, in.readAllBytes());
    }
    try (HdfsDataInputStream in = startReading(path)) {
      fs.delete(path, false);
      await(() -> isRevoked(blockId(in)));
      assertData(1, SIZE, in.readAllBytes());
    }
  }

  static void readOverDomainSocket(Configuration conf) throws Exception {
    conf.set("dfs.client.context", "traffic");
    conf.setBoolean("dfs.client.read.shortcircuit", false);
    conf.setBoolean("dfs.client.domain.socket.data.traffic", true);
    DFSInputStream.tcpReadsDisabledForTesting = true;
    assertEquals(0, readAll(FileSystem.newInstance(conf), new Path("/blocks"), SIZE));
  }

  static Path create(String name, int blockSize) throws IOException {
    Path path = new Path(name);
    try (FSDataOutputStream out = fs.create(path, true, 4096, (short) 1, blockSize / 512 * 512)) {
      out.write(DATA, 0, SIZE);
    }
    return path;
  }

  /** Checks a file's contents, and returns the number of short-circuit bytes. */
  static long readAll(FileSystem from, Path path, int size) throws IOException {
    try (HdfsDataInputStream in = (HdfsDataInputStream) from.open(path)) {
      assertData(0, size, in.readAllBytes());
      return in.getReadStatistics().getTotalShortCircuitBytesRead();
    }
  }

  /** Returns a stream that has read one byte, and holds the replica's files and a valid slot. */
  static HdfsDataInputStream startReading(Path path) throws IOException {
    HdfsDataInputStream in = (HdfsDataInputStream) fs.open(path);
    in.read();
    assertEquals(1, in.getReadStatistics().getTotalShortCircuitBytesRead());
    assertFalse(isRevoked(blockId(in)));
    return in;
  }

  static long blockId(HdfsDataInputStream in) {
    return in.getCurrentBlock().getBlockId();
  }

  static boolean isRevoked(long blockId) {
    List<Boolean> valid = new ArrayList<>();
    fs.getClient().getClientContext().getShortCircuitCache(blockId).accept(
        (mmaps, replicas, failed, evictable, mapped) -> replicas.forEach((key, replica) -> {
          if (key.getBlockId() == blockId) {
            valid.add(replica.getSlot().isValid());
          }
        }));
    return !valid.get(0);
  }

  static void assertData(int from, int to, byte[] got) {
    assertEquals("first wrong byte", -1, Arrays.mismatch(DATA, from, to, got, 0, got.length));
  }

  static void await(Callable<Boolean> condition) throws Exception {
    for (int i = 0; !condition.call(); i++) {
      assertTrue("timed out", i < 3000);
      Thread.sleep(50);
    }
  }
}
