package redoubt;

import java.io.BufferedReader;
import java.io.File;
import java.io.IOException;
import java.io.InputStreamReader;
import java.io.UncheckedIOException;
import java.net.URI;
import java.nio.charset.StandardCharsets;
import java.nio.file.Path;
import java.util.ArrayList;
import java.util.Arrays;
import java.util.Collections;
import java.util.List;
import java.util.Queue;
import java.util.concurrent.ConcurrentLinkedQueue;
import java.util.regex.Matcher;
import java.util.regex.Pattern;

/**
 * An HDFS cluster in a process of its own. It ends with {@link #close}, or with this process, however that
 * ends. Several run side by side.
 */
public final class MiniCluster implements AutoCloseable {
  private final Process process;
  private final BufferedReader answers;
  private final String description;
  private final Queue<String> lastErrors = new ConcurrentLinkedQueue<>();

  /**
   * Starts a cluster and returns when it is ready.
   *
   * @param flags of {@code fs minicluster}, as {@code "--datanodes", "3"}. Without {@code --dir} the data is temporary. The
   *     property redoubt.flags has more of them, for all clusters.
   * @throws IllegalStateException if the cluster doesn't start. The message begins with the cluster's reason.
   */
  public MiniCluster(String... flags) {
    List<String> command = new ArrayList<>(Arrays.asList("minicluster", "--json", "--commands", "--exit-with-parent"));
    if (!Arrays.asList(flags).contains("--dir")) {
      command.add("--temp");
    }
    command.addAll(Arrays.asList(flags));
    String more = System.getProperty("redoubt.flags", "").trim();
    command.addAll(more.isEmpty() ? Collections.emptyList() : Arrays.asList(more.split("\\s+")));
    try {
      command.add(0, Program.path());
      ProcessBuilder builder = new ProcessBuilder(command);
      builder.environment().remove("HADOOP_CONF_DIR"); // another cluster's
      process = builder.start();
      answers = new BufferedReader(new InputStreamReader(process.getInputStream(), StandardCharsets.UTF_8));
      Thread complaints = new Thread(this::passErrors, "redoubt standard error");
      complaints.setDaemon(true);
      complaints.start();
      description = answers.readLine();
      if (description == null) {
        complaints.join(5000);
      }
    } catch (InterruptedException e) {
      Thread.currentThread().interrupt();
      throw new IllegalStateException(String.join(" ", command) + " has ended", e);
    } catch (IOException e) {
      throw new UncheckedIOException("Redoubt's program fs: name it in the property redoubt.fs or in REDOUBT_FS", e);
    }
    if (description == null) {
      throw new IllegalStateException(String.join("\n", lastErrors) + "\nThe cluster has not started: " + String.join(" ", command));
    }
  }

  /** Copies the cluster's standard error to ours, and keeps its last lines for an exception. */
  private void passErrors() {
    try (BufferedReader errors = new BufferedReader(new InputStreamReader(process.getErrorStream(), StandardCharsets.UTF_8))) {
      for (String line; (line = errors.readLine()) != null; ) {
        System.err.println(line);
        lastErrors.add(line);
        if (lastErrors.size() > 20) {
          lastErrors.remove();
        }
      }
    } catch (IOException e) {
      // close() has ended the stream
    }
  }

  /** The file system's address: what {@code FileSystem.get(uri, conf)} takes, or fs.defaultFS. */
  public URI uri() {
    return URI.create(value("uri"));
  }

  /** The name node's pages, with /metrics and /jmx. */
  public URI http() {
    return URI.create(value("http"));
  }

  /** The datanodes' addresses as HOST:PORT: dn1, dn2 and so on. */
  public List<String> datanodes() {
    Matcher m = Pattern.compile("\"datanodes\":\\[\"?([^]]*?)\"?]").matcher(description);
    return m.find() && !m.group(1).isEmpty() ? Arrays.asList(m.group(1).split("\",\"")) : Collections.emptyList();
  }

  /** A directory with core-site.xml and hdfs-site.xml. */
  public Path conf() {
    return new File(value("conf")).toPath();
  }

  /**
   * Breaks or mends something: {@code "kill dn1"}, {@code "start dn1"}, {@code "spoil /file"}, {@code "settle"}.
   * {@code fs minicluster --help} lists all.
   */
  public synchronized void tell(String command) throws IOException {
    process.getOutputStream().write((command + "\n").getBytes(StandardCharsets.UTF_8));
    process.getOutputStream().flush();
    String answer = answers.readLine();
    if (!"ok".equals(answer)) {
      throw new IOException(command + ": " + answer);
    }
  }

  /** All that {@code fs minicluster --json} prints. */
  public String description() {
    return description;
  }

  private String value(String key) {
    Matcher m = Pattern.compile("\"" + key + "\":\"((?:[^\"\\\\]|\\\\.)*)\"").matcher(description);
    if (!m.find()) {
      throw new IllegalStateException("the cluster has no " + key + ": " + description);
    }
    return m.group(1).replace("\\\\", "\\");
  }

  public boolean isAlive() {
    return process.isAlive();
  }

  /** Stops the cluster, and removes its data if that is temporary. */
  @Override
  public void close() {
    process.destroy();
    try {
      process.waitFor();
    } catch (InterruptedException e) {
      process.destroyForcibly();
      Thread.currentThread().interrupt();
    }
  }
}
