import java.io.*;
import java.util.*;
import org.apache.hadoop.fs.permission.FsPermission;
import org.apache.hadoop.hdfs.protocol.*;
import org.apache.hadoop.hdfs.server.namenode.EditLogFileOutputStream;
import org.apache.hadoop.ipc.RemoteException;
import org.apache.hadoop.metrics2.lib.DefaultMetricsSystem;
import org.apache.hadoop.util.ExitUtil;

/**
 * Sends the same random operations to Hadoop's NameNode and to Redoubt's, and compares the results.
 *
 * <pre>CompareNameNodes NAMENODE_PROGRAM DIR FIRST_EPISODE OPERATIONS</pre>
 *
 * <p>The run consists of short episodes, each of which starts with an empty namespace and depends
 * only on its number. The whole trees are compared after each restart and at the end of an episode.
 * For each kind of difference that KnownDifferences does not explain, the program prints a short
 * sequence of operations that causes it, and then exits with status 1.
 */
public class CompareNameNodes {
  static final int EPISODE_LENGTH = 200;

  final String program;
  final File dir;
  Server.Hadoop hadoop;
  Server.Redoubt redoubt;
  int nameDirs, operations, successes, restarts, episodes, cutShort;
  long leasesRenewed;
  final Map<String, Integer> known = new TreeMap<>(), unknown = new TreeMap<>();

  final List<Operation> history = new ArrayList<>(); // the episode's operations that may have changed something
  KnownDifferences rules;
  boolean diverged; // whether the namespaces may differ, which ends the episode
  boolean hasQuotas, changed; // changed: since Hadoop's quotas were recounted

  record Finding(List<Operation> history, Difference difference) {}

  CompareNameNodes(String program, File dir) {
    this.program = program;
    this.dir = dir;
  }

  /** Removes everything, resets the root, and reports whether that worked. */
  static boolean clear(Server server) throws IOException {
    var c = server.as("admin");
    server.writers.clear();
    server.replicas.clear();
    try {
      for (var d : Objects.requireNonNullElse(c.getSnapshottableDirListing(), new SnapshottableDirectoryStatus[0])) {
        String path = d.getFullPath().toUri().getPath();
        var snapshots = c.getListing(Generator.join(path, ".snapshot"), HdfsFileStatus.EMPTY_NAME, false);
        for (var s : snapshots.getPartialListing()) c.deleteSnapshot(path, s.getLocalName());
        c.disallowSnapshot(path);
      }
      for (var s : c.getListing("/", HdfsFileStatus.EMPTY_NAME, false).getPartialListing()) c.delete("/" + s.getLocalName(), true);
      for (var x : c.listXAttrs("/")) c.removeXAttr("/", x);
      c.setErasureCodingPolicy("/", "replication");
      c.unsetErasureCodingPolicy("/");
      c.unsetStoragePolicy("/");
      c.removeAcl("/");
      c.setPermission("/", FsPermission.getDirDefault());
      c.setOwner("/", "admin", "supergroup");
      c.setTimes("/", 1, 1);
      c.setQuota("/", -1, -1, null);
      for (var type : Server.STORAGE_TYPES) c.setQuota("/", Generator.KEEP, -1, type);
      server.sendHeartbeat();
      return c.getContentSummary("/").getFileAndDirectoryCount() == 1;
    } catch (RemoteException e) {
      if (server instanceof Server.Redoubt) throw e;
      return false;
    }
  }

  void beginEpisode() throws Exception {
    while (hadoop == null || !clear(hadoop)) { // Hadoop can corrupt a namespace with snapshots
      if (hadoop != null) hadoop.nameNode.stop();
      hadoop = new Server.Hadoop(new File(dir, "hadoop" + nameDirs++));
    }
    changed = true;
    if (!clear(redoubt)) throw new IllegalStateException("Redoubt's namespace is not empty after " + history);
    history.clear();
    rules = new KnownDifferences(hadoop);
    diverged = hasQuotas = false;
  }

  /** Sends an operation to both NameNodes, and returns the differences that have no explanation. */
  List<Difference> send(Operation op, Map<String, Integer> explained) throws Exception {
    if (System.nanoTime() - leasesRenewed > 5e9) {
      leasesRenewed = System.nanoTime();
      for (var writer : redoubt.writers.values()) redoubt.as(writer.user).renewLease(writer.holder, null);
    }
    if (changed && (op.isRead() ? op.name().equals("getQuotaUsage") : hasQuotas)) {
      hadoop.recountQuotas();
      changed = false;
    }
    hasQuotas |= op.name().equals("setQuota");
    var before = op.name().matches("mkdirs|create") ? Generator.liveEntries(hadoop).keySet() : null;
    Result theirs = op.sendTo(hadoop), ours = op.sendTo(redoubt);
    if (!op.isRead()) {
      changed = true;
      if (theirs.error == null || ours.error == null) history.add(op);
      if (theirs.error == null) rules.observe(op);
    }
    if (before != null && theirs.error != null && evenOutPartialChange(before, ours.error == null)) {
      if (ours.error != null) history.add(op);
      explained.merge("a failed create or mkdirs leaves changes", 1, Integer::sum);
      return List.of();
    }
    var unexplained = new ArrayList<Difference>();
    for (var d : Difference.between(op, theirs, ours)) {
      String reason = rules.explain(d);
      if (reason != null) explained.merge(reason, 1, Integer::sum); else if (unexplained.isEmpty()) unexplained.add(d);
      diverged |= !op.isRead() && (theirs.error == null || ours.error == null) && !d.field().startsWith("open:");
    }
    return unexplained;
  }

  /**
   * If Hadoop has refused a call after it created parents or deleted the file to overwrite, this
   * removes them on both NameNodes, and returns true. Only an overwrite may succeed on Redoubt.
   */
  boolean evenOutPartialChange(Set<String> before, boolean succeededOnRedoubt) throws IOException {
    var after = Generator.liveEntries(hadoop).keySet();
    var path = before.stream().filter(p -> !after.contains(p)).findFirst();
    if (!succeededOnRedoubt) path = path.or(() -> after.stream().filter(p -> !before.contains(p)).findFirst());
    if (path.isEmpty()) return false;
    for (var server : List.of(hadoop, redoubt)) {
      server.as("admin").delete(path.get(), true);
      server.as("admin").setTimes(Generator.parent(path.get()), 1, -1);
    }
    return true;
  }

  void runEpisode(long number) throws Exception {
    beginEpisode();
    var generator = new Generator(number, hadoop);
    var findings = new ArrayList<Finding>();
    var seen = new HashSet<String>();
    var queue = new ArrayDeque<>(generator.start());
    for (int drawn = 0; !diverged && (drawn <= EPISODE_LENGTH || !queue.isEmpty()); ) {
      if (queue.isEmpty() && drawn++ == EPISODE_LENGTH) queue.addAll(generator.inspectTree());
      if (queue.isEmpty()) operations++;
      var op = queue.isEmpty() ? generator.next() : queue.remove();
      var before = List.copyOf(history);
      for (var d : send(op, known)) {
        if (seen.add(d.signature()) && unknown.merge(d.signature(), 1, Integer::sum) == 1) findings.add(new Finding(before, d));
      }
      successes += history.size() - before.size();
      if (op.name().equals("restart")) {
        restarts++;
        queue.addAll(generator.inspectTree());
      }
    }
    episodes++;
    if (diverged) cutShort++;
    for (var finding : findings) {
      var shortest = shrink(finding);
      System.out.println("Episode " + number + ": " + finding.difference.signature());
      for (var op : shortest.history) System.out.println("    " + op);
      System.out.println(shortest.difference);
    }
  }

  /** Leaves out as many operations as it can without losing the difference. */
  Finding shrink(Finding f) throws Exception {
    for (int chunk = Math.max(1, f.history.size() / 4); chunk > 0; chunk /= 2) {
      for (int end = f.history.size(); end > 0; end -= chunk) {
        var shorter = new ArrayList<>(f.history);
        shorter.subList(Math.max(0, end - chunk), end).clear();
        beginEpisode();
        for (var op : shorter) if (!diverged) send(op, new HashMap<>());
        if (diverged) continue;
        for (var d : send(f.difference.op(), new HashMap<>())) {
          if (d.signature().equals(f.difference.signature())) f = new Finding(shorter, d);
        }
      }
    }
    return f;
  }

  void run(long firstEpisode, int count) throws Exception {
    redoubt = new Server.Redoubt(program, new File(dir, "redoubt"));
    while (operations < count) runEpisode(firstEpisode + episodes);
    System.out.printf("%d operations, %d changes, %d restarts, %d episodes, %d cut short%n", operations, successes, restarts, episodes, cutShort);
    known.forEach((reason, n) -> System.out.printf("known, %d times: %s%n", n, reason));
    unknown.forEach((signature, n) -> System.out.printf("DIFFERENT in %d episodes: %s%n", n, signature));
  }

  public static void main(String[] args) {
    org.apache.log4j.LogManager.getRootLogger().setLevel(org.apache.log4j.Level.OFF);
    ExitUtil.disableSystemExit();
    DefaultMetricsSystem.setMiniClusterMode(true);
    EditLogFileOutputStream.setShouldSkipFsyncForTesting(true);
    var comparison = new CompareNameNodes(args[0], new File(args[1]));
    try {
      comparison.run(Long.parseLong(args[2]), Integer.parseInt(args[3]));
    } catch (Throwable e) {
      e.printStackTrace();
      System.exit(2);
    }
    System.exit(comparison.unknown.isEmpty() ? 0 : 1);
  }
}
