import java.io.File;
import org.apache.hadoop.conf.Configuration;
import org.apache.hadoop.fs.FSDataInputStream;
import org.apache.hadoop.fs.FSDataOutputStream;
import org.apache.hadoop.fs.FileSystem;
import org.apache.hadoop.fs.Path;

/**
 * Usage: SteadyWriter DIRECTORY STOP_FILE
 *
 * <p>Creates, renames and reads files, and syncs a log that stays open, until the local STOP_FILE
 * exists. It then verifies all data. It retries nothing, so any failed operation ends it.
 */
public class SteadyWriter {
  public static void main(String[] args) throws Exception {
    FileSystem fs = FileSystem.get(new Configuration());
    Path dir = new Path(args[0]);
    int count = 0;
    try (FSDataOutputStream log = fs.create(new Path(dir, "log"))) {
      for (; !new File(args[1]).exists(); count++) {
        log.writeInt(count);
        log.hsync();
        Path temporary = new Path(dir, "temporary");
        try (FSDataOutputStream out = fs.create(temporary, false)) {
          out.writeInt(count);
        }
        Path file = new Path(dir, "" + count);
        if (!fs.rename(temporary, file)) {
          throw new AssertionError("cannot rename to " + file);
        }
        verifyNumbers(fs, file, count, count + 1);
        Thread.sleep(100); // limits the load
      }
    }
    verifyNumbers(fs, new Path(dir, "log"), 0, count);
    for (int i = 0; i < count; i++) {
      verifyNumbers(fs, new Path(dir, "" + i), i, i + 1);
    }
    System.out.println("Hadoop's client wrote and verified " + count + " files and its log");
  }

  static void verifyNumbers(FileSystem fs, Path file, int from, int to) throws Exception {
    try (FSDataInputStream in = fs.open(file)) {
      for (int i = from; i < to; i++) {
        if (in.readInt() != i) {
          throw new AssertionError(file + " differs at number " + i);
        }
      }
      if (in.read() != -1) {
        throw new AssertionError(file + " is too long");
      }
    }
  }
}
