import java.io.IOException;
import java.util.concurrent.atomic.AtomicInteger;
import org.apache.hadoop.conf.Configuration;
import org.apache.hadoop.fs.FileSystem;
import org.apache.hadoop.fs.Path;
import org.apache.hadoop.hbase.HBaseConfiguration;
import org.apache.hadoop.hbase.KeyValue;
import org.apache.hadoop.hbase.TableName;
import org.apache.hadoop.hbase.client.Admin;
import org.apache.hadoop.hbase.client.ColumnFamilyDescriptorBuilder;
import org.apache.hadoop.hbase.client.Connection;
import org.apache.hadoop.hbase.client.ConnectionFactory;
import org.apache.hadoop.hbase.client.Put;
import org.apache.hadoop.hbase.client.Result;
import org.apache.hadoop.hbase.client.ResultScanner;
import org.apache.hadoop.hbase.client.Scan;
import org.apache.hadoop.hbase.client.Table;
import org.apache.hadoop.hbase.client.TableDescriptorBuilder;
import org.apache.hadoop.hbase.io.hfile.CacheConfig;
import org.apache.hadoop.hbase.io.hfile.HFile;
import org.apache.hadoop.hbase.io.hfile.HFileContextBuilder;
import org.apache.hadoop.hbase.master.HMaster;
import org.apache.hadoop.hbase.tool.BulkLoadHFiles;
import org.apache.hadoop.hbase.util.Bytes;

/**
 * Runs a standalone HBase server and a client in one JVM.
 *
 * <p>"Rows write" writes rows from four threads until it is killed, prints the number of each
 * acknowledged row, and takes a snapshot meanwhile. "Rows check" prints the existing rows, then
 * exercises HBase's file links and renames.
 */
public class Rows {
  static final TableName ROWS = TableName.valueOf("rows"), CLONE = TableName.valueOf("clone");
  static final byte[] FAMILY = Bytes.toBytes("f"), COLUMN = Bytes.toBytes("c");

  public static void main(String[] args) throws Exception {
    Thread server = new Thread(() -> HMaster.main(new String[] {"start"}));
    server.start();
    Configuration conf = HBaseConfiguration.create();
    try (Connection hbase = ConnectionFactory.createConnection(conf); Admin admin = hbase.getAdmin()) {
      if (args[0].equals("write")) write(hbase, admin);
      check(conf, hbase, admin);
      admin.shutdown();
    } catch (Throwable e) { // otherwise the server keeps the JVM alive
      e.printStackTrace();
      Runtime.getRuntime().halt(1);
    }
    server.join();
  }

  static void write(Connection hbase, Admin admin) throws Exception {
    admin.createTable(TableDescriptorBuilder.newBuilder(ROWS).setColumnFamily(ColumnFamilyDescriptorBuilder.of(FAMILY)).build(), new byte[][] {key(500)});
    AtomicInteger next = new AtomicInteger(), acknowledged = new AtomicInteger();
    for (int i = 0; i < 4; i++) {
      new Thread(() -> {
        try (Table table = hbase.getTable(ROWS)) {
          for (;;) {
            int row = next.getAndIncrement();
            table.put(new Put(key(row)).addColumn(FAMILY, COLUMN, value(row)));
            System.out.println("row " + row);
            acknowledged.getAndIncrement();
          }
        } catch (IOException e) {
          throw new IllegalStateException(e);
        }
      }).start();
    }
    while (acknowledged.get() < 1000) Thread.sleep(10);
    System.out.println("snapshot " + acknowledged);
    admin.snapshot("early", ROWS);
    Thread.currentThread().join(); // until it is killed
  }

  static void check(Configuration conf, Connection hbase, Admin admin) throws Exception {
    for (int row : scanRows(hbase, ROWS)) System.out.println("row " + row);
    admin.cloneSnapshot("early", CLONE);
    int before = scanRows(hbase, CLONE).length;
    admin.disableTable(ROWS);
    admin.deleteTable(ROWS); // the clone's files are links to files of this table
    System.out.println("clone " + scanRows(hbase, CLONE).length);
    admin.majorCompact(CLONE);

    Path made = new Path("/made");
    FileSystem fs = FileSystem.get(conf);
    try (HFile.Writer file = HFile.getWriterFactory(conf, new CacheConfig(conf)).withPath(fs, new Path(made, "f/1"))
        .withFileContext(new HFileContextBuilder().build()).create()) {
      for (int row = 1_000_000; row < 1_001_000; row++) file.append(new KeyValue(key(row), FAMILY, COLUMN, value(row)));
    }
    BulkLoadHFiles.create(conf).bulkLoad(CLONE, made);
    System.out.println("loaded " + (scanRows(hbase, CLONE).length - before));
  }

  /** Returns the numbers of a table's rows, after verifying each row's value. */
  static int[] scanRows(Connection hbase, TableName name) throws IOException {
    try (Table table = hbase.getTable(name); ResultScanner found = table.getScanner(new Scan())) {
      java.util.stream.IntStream.Builder rows = java.util.stream.IntStream.builder();
      for (Result one : found) {
        int row = Integer.parseInt(Bytes.toString(one.getRow()));
        if (!Bytes.equals(one.getValue(FAMILY, COLUMN), value(row))) throw new IOException("row " + row + " has another value");
        rows.add(row);
      }
      return rows.build().toArray();
    }
  }

  static byte[] key(int row) {
    return Bytes.toBytes(String.format("%07d", row));
  }

  static byte[] value(int row) {
    return Bytes.toBytes((row + " ").repeat(100));
  }
}
