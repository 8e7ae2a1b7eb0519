import java.io.*;
import java.net.URI;
import java.util.*;
import java.util.concurrent.atomic.*;
import org.apache.hadoop.fs.*;
import org.apache.hadoop.hdfs.HdfsConfiguration;

/**
 * A load generator on Hadoop's client. Each thread writes, renames, reads and deletes its own small
 * files and records which operations were acknowledged. Arguments: URI THREADS [KEY=VALUE ...].
 * HADOOP_CONF_DIR must be on the class path.
 *
 * <p>It reads commands from standard input. "done" prints the number of successful operations.
 * "flush" does so too, after it has written to a file that stays open until the end.
 * "gap" prints the longest time without a success since the last "gap", in ms, both across all
 * threads and for the worst single thread. At the end of input the threads stop, the file system is
 * compared with their records, and the result is printed on one line.
 */
public class Load {
  static final AtomicLong done = new AtomicLong(), failures = new AtomicLong(), old = new AtomicLong();
  static final Object lock = new Object();
  static long[] last; // time of the last success per thread; the final element is for all threads
  static long longest, worst;
  static volatile boolean over;
  static String base; // the directory of this application

  static void recordSuccess(int thread) {
    synchronized (lock) {
      long now = System.nanoTime();
      longest = Math.max(longest, now - last[last.length - 1]);
      worst = Math.max(worst, now - last[thread]);
      last[thread] = last[last.length - 1] = now;
    }
    done.incrementAndGet();
  }

  /** Returns the overall and the worst per-thread gap, including ongoing ones, and resets both. */
  static String takeGaps() {
    synchronized (lock) {
      long now = System.nanoTime();
      longest = Math.max(longest, now - last[last.length - 1]);
      for (int i = 0; i < last.length - 1; i++) worst = Math.max(worst, now - last[i]);
      String s = longest / 1_000_000 + " " + worst / 1_000_000;
      longest = worst = 0;
      Arrays.fill(last, now);
      return s;
    }
  }

  static byte[] contents(Path p) {
    byte[] b = new byte[500 + Math.abs(p.toString().hashCode() % 1000)];
    new Random(p.toString().hashCode()).nextBytes(b);
    return b;
  }

  static byte[] read(FileSystem fs, Path p) throws IOException {
    try (FSDataInputStream in = fs.open(p)) { return in.readAllBytes(); }
  }

  static void expect(boolean holds, String what) {
    if (holds) return;
    old.incrementAndGet();
    System.err.println("WRONG: " + what);
  }

  /**
   * Runs one thread's workload. The map {@code there} records each file that must exist, with the
   * original path from which its contents were generated.
   */
  static void runWorkload(FileSystem fs, int thread, Map<Path, Path> there) {
    Path dir = new Path(base, "" + thread);
    for (int i = 0; !over; i++) {
      Path made = new Path(dir, "made" + i), moved = new Path(dir, "moved" + i);
      try {
        try (FSDataOutputStream out = fs.create(made, false)) { out.write(contents(made)); }
        recordSuccess(thread);
        expect(fs.rename(made, moved), "rename of " + made);
        recordSuccess(thread);
        expect(Arrays.equals(contents(made), read(fs, moved)), "contents of " + moved);
        recordSuccess(thread);
        expect(!fs.exists(made), made + " is there after its rename");
        recordSuccess(thread);
        if (i % 4 == 0) { there.put(moved, made); continue; }
        expect(fs.delete(moved, false), "delete of " + moved);
        recordSuccess(thread);
        expect(!fs.exists(moved), moved + " is there after its delete");
        recordSuccess(thread);
      } catch (IOException e) {
        failures.incrementAndGet();
        e.printStackTrace();
      }
    }
  }

  public static void main(String[] args) throws Exception {
    HdfsConfiguration conf = new HdfsConfiguration();
    for (int i = 2; i < args.length; i++) conf.set(args[i].substring(0, args[i].indexOf('=')), args[i].substring(args[i].indexOf('=') + 1));
    FileSystem fs = FileSystem.newInstance(URI.create(args[0]), conf);
    int threads = Integer.parseInt(args[1]);
    last = new long[threads + 1];
    base = URI.create(args[0]).getPath();
    fs.mkdirs(new Path(base));
    takeGaps();
    List<Thread> all = new ArrayList<>();
    List<Map<Path, Path>> there = new ArrayList<>();
    for (int i = 0; i < threads; i++) {
      int thread = i;
      Map<Path, Path> mine = new HashMap<>();
      there.add(mine);
      all.add(new Thread(() -> runWorkload(fs, thread, mine)));
      all.get(i).start();
    }
    while (threads > 0 && done.get() < 50) Thread.sleep(10);
    System.out.println("ready");
    BufferedReader in = new BufferedReader(new InputStreamReader(System.in));
    Path log = new Path(base, "log");
    FSDataOutputStream logWriter = null;
    ByteArrayOutputStream logged = new ByteArrayOutputStream();
    for (String line; (line = in.readLine()) != null; ) {
      if (line.equals("flush")) {
        if (logWriter == null) logWriter = fs.create(log);
        logWriter.write(contents(log));
        logWriter.hflush();
        logged.write(contents(log));
      }
      System.out.println(line.equals("gap") ? takeGaps() : "" + done.get());
    }
    if (logWriter != null) {
      logWriter.close();
      expect(Arrays.equals(logged.toByteArray(), read(fs, log)), "contents of " + log);
    }
    over = true;
    for (Thread t : all) t.join();
    int lost = 0, extra = 0, kept = 0;
    for (int i = 0; i < threads; i++) {
      Set<Path> found = new HashSet<>();
      for (FileStatus s : fs.listStatus(new Path(base, "" + i))) found.add(new Path(s.getPath().toUri().getPath()));
      for (Map.Entry<Path, Path> e : there.get(i).entrySet()) {
        kept++;
        if (!found.remove(e.getKey()) || !Arrays.equals(contents(e.getValue()), read(fs, e.getKey()))) lost++;
      }
      extra += found.size();
      if (!found.isEmpty()) System.err.println("TOO MANY: " + found);
    }
    System.out.printf("%d done, %d failures, %d wrong answers, %d files kept, %d lost, %d too many%n", done.get(), failures.get(), old.get(), kept, lost, extra);
    System.exit(failures.get() + old.get() + lost + extra > 0 ? 1 : 0);
  }
}
