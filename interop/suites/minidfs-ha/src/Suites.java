import java.util.Arrays;
import java.util.List;

import org.junit.internal.TextListener;
import org.junit.runner.Description;
import org.junit.runner.JUnitCore;
import org.junit.runner.Request;
import org.junit.runner.Result;
import org.junit.runner.manipulation.Filter;

/**
 * Runs HDFS's high availability test classes. An argument CLASS runs all tests of a class,
 * CLASS-test,test excludes the listed tests, and CLASS+test,test runs only those.
 */
public class Suites {
  public static void main(String[] args) throws Exception {
    boolean passed = true;
    for (String arg : args) {
      String[] parts = arg.split("[-+]", 2);
      boolean only = arg.contains("+");
      List<String> named = parts.length > 1 ? Arrays.asList(parts[1].split(",")) : List.of();
      Filter filter = new Filter() {
        @Override
        public boolean shouldRun(Description d) {
          return !d.isTest() || named.contains(d.getMethodName()) == only;
        }

        @Override
        public String describe() {
          return arg;
        }
      };
      long begun = System.nanoTime();
      JUnitCore core = new JUnitCore();
      core.addListener(new TextListener(System.out) {
        private long begun;

        @Override
        public void testStarted(Description d) {
          begun = System.nanoTime();
        }

        @Override
        public void testFinished(Description d) {
          System.out.printf("%s %d ms%n", d.getMethodName(), (System.nanoTime() - begun) / 1_000_000);
        }
      });
      Result result = core.run(Request.aClass(Class.forName("org.apache.hadoop.hdfs." + (parts[0].startsWith("TestDFS") ? "" : "server.namenode.ha.") + parts[0])).filterWith(filter));
      System.out.printf("%s: %d tests, %d failed, %d ms%n", parts[0], result.getRunCount(), result.getFailureCount(), (System.nanoTime() - begun) / 1_000_000);
      passed &= result.wasSuccessful();
    }
    System.out.flush();
    Runtime.getRuntime().halt(passed ? 0 : 1); // without closing files on clusters that are gone
  }
}
