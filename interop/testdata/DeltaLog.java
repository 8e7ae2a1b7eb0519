import io.delta.storage.CloseableIterator;
import io.delta.storage.HDFSLogStore;
import java.util.List;
import org.apache.hadoop.conf.Configuration;
import org.apache.hadoop.fs.Path;

/** DeltaLog write|read PATH: writes or prints a commit with Delta Lake's own log store. */
public class DeltaLog {
  public static void main(String[] args) throws Exception {
    Configuration conf = new Configuration();
    HDFSLogStore store = new HDFSLogStore(conf);
    Path path = new Path(args[1]);
    if (args[0].equals("write")) {
      path.getFileSystem(conf).mkdirs(path.getParent());
      store.write(path, List.of("{\"commitInfo\":{}}").iterator(), false, conf);
    }
    try (CloseableIterator<String> lines = store.read(path, conf)) {
      lines.forEachRemaining(System.out::println);
    }
  }
}
