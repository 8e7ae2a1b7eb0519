import io.airlift.slice.Slice;
import io.trino.filesystem.FileEntry;
import io.trino.filesystem.FileIterator;
import io.trino.filesystem.Location;
import io.trino.filesystem.TrinoFileSystem;
import io.trino.filesystem.TrinoInput;
import io.trino.filesystem.hdfs.HdfsFileSystemFactory;
import io.trino.hdfs.DynamicHdfsConfiguration;
import io.trino.hdfs.HdfsConfig;
import io.trino.hdfs.HdfsConfigurationInitializer;
import io.trino.hdfs.HdfsEnvironment;
import io.trino.hdfs.TrinoHdfsFileSystemStats;
import io.trino.hdfs.authentication.NoHdfsAuthentication;
import io.trino.spi.security.ConnectorIdentity;
import java.io.IOException;
import java.io.OutputStream;
import java.util.List;
import java.util.Set;

/**
 * Uses Trino's file system as its connectors do: it writes to a staging directory, renames the
 * directory, lists a table's files and reads parts of them.
 *
 * Arguments: the cluster's address, and a file with Hadoop's settings.
 */
public class Files {
  interface Call {
    void run() throws IOException;
  }

  public static void main(String[] args) throws Exception {
    HdfsConfig config = new HdfsConfig().setResourceConfigFiles(List.of(args[1]));
    HdfsEnvironment hdfs = new HdfsEnvironment(new DynamicHdfsConfiguration(new HdfsConfigurationInitializer(config), Set.of()), config, new NoHdfsAuthentication());
    TrinoFileSystem fs = new HdfsFileSystemFactory(hdfs, new TrinoHdfsFileSystemStats()).create(ConnectorIdentity.ofUser("trino"));
    Location table = Location.of(args[0] + "/table"), big = table.appendPath("day=1/big"), small = table.appendPath("day=1/small");

    fs.createDirectory(table);
    Location staging = fs.createTemporaryDirectory(table, "/staging", ".staging").orElseThrow();
    try (OutputStream out = fs.newOutputFile(staging.appendPath("big")).create()) {
      for (int line = 0; line < 300_000; line++) out.write((1_000_000 + line + " ").getBytes()); // 8 bytes each
    }
    fs.newOutputFile(staging.appendPath("small")).createOrOverwrite("old".getBytes());
    fs.renameDirectory(staging, table.appendPath("day=1"));
    fs.newOutputFile(small).createOrOverwrite("newer".getBytes());

    for (FileIterator files = fs.listFiles(table); files.hasNext(); ) {
      FileEntry file = files.next();
      System.out.println(file.location().path() + ": " + file.length() + " bytes, blocks: " + file.blocks().orElseThrow().size());
    }
    try (TrinoInput in = fs.newInputFile(big).newInput()) {
      Slice across = in.readFully((1 << 20) - 8, 15), tail = in.readTail(8);
      System.out.println("across two blocks: " + across.toStringUtf8() + ", at the end: " + tail.toStringUtf8().trim());
    }

    expectFailure("create over a file", () -> fs.newOutputFile(big).create().close());
    expectFailure("rename over a file", () -> fs.renameFile(small, big));
    expectFailure("read a missing file", () -> fs.newInputFile(table.appendPath("missing")).newStream().close());
    fs.renameFile(small, table.appendPath("kept"));
    fs.deleteFile(big);
    for (Location partition : fs.listDirectories(table)) fs.deleteDirectory(partition);
  }

  static void expectFailure(String what, Call call) {
    try {
      call.run();
    } catch (IOException e) {
      System.out.println(what + ": " + e.getClass().getSimpleName());
    }
  }
}
