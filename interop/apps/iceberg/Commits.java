import java.io.IOException;
import java.util.ArrayList;
import java.util.Collections;
import java.util.List;
import java.util.Map;
import org.apache.hadoop.conf.Configuration;
import org.apache.iceberg.PartitionSpec;
import org.apache.iceberg.Schema;
import org.apache.iceberg.Table;
import org.apache.iceberg.data.GenericRecord;
import org.apache.iceberg.data.IcebergGenerics;
import org.apache.iceberg.data.Record;
import org.apache.iceberg.data.parquet.GenericParquetWriter;
import org.apache.iceberg.exceptions.AlreadyExistsException;
import org.apache.iceberg.exceptions.CommitFailedException;
import org.apache.iceberg.hadoop.HadoopTables;
import org.apache.iceberg.io.CloseableIterable;
import org.apache.iceberg.io.DataWriter;
import org.apache.iceberg.parquet.Parquet;
import org.apache.iceberg.types.Types;

/**
 * Appends rows to an Iceberg table, one per commit, concurrently with other writers, and then
 * prints all rows.
 *
 * <p>Arguments: the table's location, a name for this writer, and the number of commits.
 */
public class Commits {
  static final Schema ROW = new Schema(Types.NestedField.required(1, "name", Types.StringType.get()));

  public static void main(String[] args) throws Exception {
    Table table = open(args[0]);
    for (int i = 0; i < Integer.parseInt(args[2]); i++) {
      String name = args[1] + i;
      DataWriter<Record> file = Parquet.writeData(table.io().newOutputFile(args[0] + "/data/" + name)).forTable(table)
          .createWriterFunc(GenericParquetWriter::create).build();
      file.write(GenericRecord.create(ROW).copy(Map.of("name", name)));
      file.close();
      table.newAppend().appendFile(file.toDataFile()).commit();
    }
    List<String> rows = new ArrayList<>();
    try (CloseableIterable<Record> found = IcebergGenerics.read(table).build()) {
      for (Record row : found) rows.add((String) row.getField("name"));
    }
    Collections.sort(rows);
    System.out.println(String.join(" ", rows));
  }

  static Table open(String address) {
    HadoopTables tables = new HadoopTables(new Configuration());
    try { // other writers may win many commits first
      return tables.create(ROW, PartitionSpec.unpartitioned(), Map.of("commit.retry.num-retries", "1000"), address);
    } catch (AlreadyExistsException | CommitFailedException e) { // another writer was faster
      return tables.load(address);
    }
  }
}
