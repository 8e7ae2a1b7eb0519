import org.apache.hadoop.conf.Configuration;
import org.apache.hadoop.fs.FSDataOutputStream;
import org.apache.hadoop.fs.FileSystem;
import org.apache.hadoop.fs.Path;

/**
 * "hsync", "hflush" and "buffer" write three records to a log, and mark each as committed. "check"
 * fails if a committed record is missing.
 */
public class Log {
  static final Path LOG = new Path("/log");
  static final int RECORD_SIZE = 100;

  public static void main(String[] args) throws Exception {
    String mode = args[0];
    FileSystem fs = FileSystem.get(new Configuration());

    if (mode.equals("check")) {
      int committed = fs.globStatus(new Path("/committed-*")).length;
      int stored = fs.exists(LOG) ? fs.open(LOG).readAllBytes().length / RECORD_SIZE : 0;
      System.out.println(committed + " committed, " + stored + " in the log");
      System.exit(stored >= committed ? 0 : 1);
    }

    try (FSDataOutputStream out = fs.create(LOG)) {
      for (int i = 1; i <= 3; i++) {
        out.write(new byte[RECORD_SIZE]);
        if (mode.equals("hflush")) out.hflush();
        if (mode.equals("hsync")) out.hsync();
        fs.mkdirs(new Path("/committed-" + i));
      }
    }
  }
}
