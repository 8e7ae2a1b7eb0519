import java.net.URI;
import java.util.Arrays;
import java.util.EnumSet;
import java.util.Random;
import org.apache.hadoop.conf.Configuration;
import org.apache.hadoop.fs.FSDataInputStream;
import org.apache.hadoop.fs.FSDataOutputStream;
import org.apache.hadoop.fs.FileSystem;
import org.apache.hadoop.fs.Path;
import org.apache.hadoop.hdfs.client.HdfsDataOutputStream;
import org.apache.hadoop.hdfs.client.HdfsDataOutputStream.SyncFlag;

/**
 * Appends to files that have a short block before their last one, and prints for each case the
 * number of blocks, or the failure. The argument is the URI of the cluster.
 */
public class Appends {
  static final int BLOCK = 1 << 20;
  static final byte[] DATA = new byte[4 * BLOCK];
  static FileSystem fs;

  public static void main(String[] args) throws Exception {
    new Random(1).nextBytes(DATA);
    Configuration conf = new Configuration();
    conf.setInt("dfs.blocksize", BLOCK);
    fs = FileSystem.newInstance(URI.create(args[0]), conf);
    run("small", 100, 100, 22, 1, 100);
    run("empty", 100, 100, 2, 1, 0);
    run("large", 100, 100, 1, 1, 2 * BLOCK);
    run("flushed", 100, 100, 1, 300, 4004);
    run("whole-chunks", 100, 412, 5, 1, 1024);
    run("aligned-chunks", 512, 100, 5, 1, 1000);
    run("seems-full", 100, BLOCK - 100, 5, 1, 100);
    run("past-boundary", 1000, BLOCK - 100, 5, 1, 100);
    conf.setInt("dfs.bytes-per-checksum", 4096);
    fs = FileSystem.newInstance(URI.create(args[0]), conf);
    run("large-chunks", 512, 100, 5, 3, 3000);
  }

  /** Concatenates two blocks, and appends records to them. It flushes between the records. */
  static void run(String name, int first, int second, int appends, int records, int size) {
    Path path = new Path("/appends/" + name);
    Path part = path.suffix(".part");
    try {
      try (FSDataOutputStream a = fs.create(path); FSDataOutputStream b = fs.create(part)) {
        a.write(DATA, 0, first);
        b.write(DATA, first, second);
      }
      fs.concat(path, new Path[] {part});
      int length = first + second;
      for (int i = 0; i < appends; i++) {
        try (HdfsDataOutputStream out = (HdfsDataOutputStream) fs.append(path)) {
          require(out.getPos() == length, "position");
          for (int k = 0; k < records; k++) {
            if (k % 50 == 2) {
              out.hsync(EnumSet.of(SyncFlag.UPDATE_LENGTH));
              verify(path, length);
            } else if (k > 0) {
              out.hflush();
            }
            out.write(DATA, length, size);
            length += size;
          }
        }
      }
      verify(path, length);
      System.out.println(name + ": " + fs.getFileBlockLocations(path, 0, length).length + " blocks");
    } catch (Exception e) {
      System.out.println(name + ": " + e);
    }
  }

  static void verify(Path path, int length) throws Exception {
    require(fs.getFileStatus(path).getLen() == length, "length");
    try (FSDataInputStream in = fs.open(path)) {
      require(Arrays.equals(in.readAllBytes(), Arrays.copyOf(DATA, length)), "contents");
    }
  }

  static void require(boolean ok, String what) {
    if (!ok) {
      throw new IllegalStateException("wrong " + what);
    }
  }
}
