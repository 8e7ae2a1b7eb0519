import java.io.IOException;
import java.util.UUID;
import org.apache.hadoop.conf.Configuration;
import org.apache.hadoop.fs.FSDataOutputStream;
import org.apache.hadoop.fs.Path;
import org.apache.hadoop.hdfs.DistributedFileSystem;
import org.apache.iceberg.DataFiles;
import org.apache.iceberg.PartitionSpec;
import org.apache.iceberg.Schema;
import org.apache.iceberg.hadoop.HadoopTables;
import org.apache.iceberg.types.Types;

/**
 * "create" makes a table. "append" commits to it, and so also checks that it is still usable. With
 * -Dkill.after=PATH, the process is killed as soon as it has created or overwritten that file.
 */
public class Iceberg {
  static final String KILL_AFTER = System.getProperty("kill.after");

  public static void main(String[] args) {
    Configuration conf = new Configuration();
    if (KILL_AFTER != null) {
      conf.set("fs.hdfs.impl", KillingFileSystem.class.getName());
    }
    HadoopTables tables = new HadoopTables(conf);
    String location = System.getenv("REDOUBT_URI") + "/table";

    if (args[0].equals("create")) {
      Schema schema = new Schema(Types.NestedField.required(1, "id", Types.LongType.get()));
      tables.create(schema, location);
    }

    DataFiles.Builder file = DataFiles.builder(PartitionSpec.unpartitioned())
        .withPath(location + "/" + UUID.randomUUID() + ".parquet")
        .withFileSizeInBytes(1)
        .withRecordCount(1);
    tables.load(location).newAppend().appendFile(file.build()).commit();
  }

  /** Hadoop's client, except that it sends SIGKILL to this process after it creates KILL_AFTER. */
  public static class KillingFileSystem extends DistributedFileSystem {
    @Override
    public FSDataOutputStream create(Path path, boolean overwrite) throws IOException {
      FSDataOutputStream out = super.create(path, overwrite);
      if (path.toUri().getPath().equals(KILL_AFTER)) {
        new ProcessBuilder("sh", "-c", "kill -9 $PPID").start().onExit().join();
      }
      return out;
    }
  }
}
