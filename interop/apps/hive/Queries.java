import java.util.ArrayList;
import java.util.List;
import org.apache.hadoop.hive.conf.HiveConf;
import org.apache.hadoop.hive.ql.DriverFactory;
import org.apache.hadoop.hive.ql.IDriver;
import org.apache.hadoop.hive.ql.session.SessionState;

/**
 * Runs each argument as a Hive statement and prints the result rows. Hive's settings come from
 * hive-site.xml on the class path.
 */
public class Queries {
  public static void main(String[] statements) {
    try {
      HiveConf conf = new HiveConf();
      SessionState session = SessionState.start(conf);
      for (String statement : statements) {
        IDriver driver = DriverFactory.newDriver(conf);
        driver.run(statement);
        List<Object> rows = new ArrayList<>();
        while (driver.getResults(rows)) {}
        for (Object row : rows) System.out.println("row: " + row);
        driver.close();
      }
      session.close();
    } catch (Throwable e) {
      e.printStackTrace();
      System.exit(1);
    }
    System.exit(0); // Tez leaves threads behind
  }
}
