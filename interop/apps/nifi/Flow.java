import java.util.Comparator;
import java.util.List;
import java.util.Map;
import org.apache.nifi.processor.Processor;
import org.apache.nifi.processors.hadoop.DeleteHDFS;
import org.apache.nifi.processors.hadoop.FetchHDFS;
import org.apache.nifi.processors.hadoop.ListHDFS;
import org.apache.nifi.processors.hadoop.MoveHDFS;
import org.apache.nifi.processors.hadoop.PutHDFS;
import org.apache.nifi.util.MockFlowFile;
import org.apache.nifi.util.TestRunner;
import org.apache.nifi.util.TestRunners;

/**
 * Runs NiFi's HDFS processors in sequence and prints the output of each.
 *
 * <p>Argument: a core-site.xml that points to the cluster.
 */
public class Flow {
  static String site;

  public static void main(String[] args) {
    site = args[0];
    put("a", "old", "fail");
    put("a", "refused", "fail");
    put("a", "new", "replace");
    put("b", "one", "fail");
    put("b", "+two", "append");
    put("c", "last", "fail"); // ListHDFS holds the newest file back for its next run

    TestRunner list = newRunner(new ListHDFS(), "Directory", "/in");
    list.run();
    for (MockFlowFile listed : outputFiles(list)) {
      TestRunner fetch = newRunner(new FetchHDFS());
      fetch.enqueue("", listed.getAttributes());
      fetch.run();
      for (MockFlowFile file : outputFiles(fetch)) {
        System.out.println("fetched " + file.getAttribute("filename") + " " + file.getAttribute("hdfs.permissions") + " " + new String(file.toByteArray()));
      }
    }

    run("move", newRunner(new MoveHDFS(), MoveHDFS.INPUT_DIRECTORY_OR_FILE.getName(), "/in", MoveHDFS.OUTPUT_DIRECTORY.getName(), "/out"), "", "");
    run("delete", newRunner(new DeleteHDFS(), DeleteHDFS.FILE_OR_DIRECTORY.getName(), "/out/[ac]"), "", "");
  }

  static void put(String name, String text, String conflict) {
    run("put " + text, newRunner(new PutHDFS(), "Directory", "/in", "Conflict Resolution Strategy", conflict, "Permissions umask", "027"), name, text);
  }

  static void run(String what, TestRunner runner, String name, String text) {
    runner.enqueue(text, Map.of("filename", name));
    runner.run();
    System.out.println(what + ": " + outputFiles(runner).size() + " passed, " + runner.getFlowFilesForRelationship("failure").size() + " failed");
  }

  static List<MockFlowFile> outputFiles(TestRunner runner) {
    return runner.getFlowFilesForRelationship("success").stream().sorted(Comparator.comparing(file -> file.getAttribute("filename"))).toList();
  }

  static TestRunner newRunner(Processor processor, String... properties) {
    TestRunner runner = TestRunners.newTestRunner(processor);
    runner.setProperty("Hadoop Configuration Resources", site);
    for (int i = 0; i < properties.length; i += 2) runner.setProperty(properties[i], properties[i + 1]);
    return runner;
  }
}
