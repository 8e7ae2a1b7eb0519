import java.io.*;
import java.net.URI;
import java.nio.ByteBuffer;
import java.util.*;
import java.util.concurrent.*;
import java.util.concurrent.atomic.AtomicInteger;
import org.apache.hadoop.fs.*;
import org.apache.hadoop.fs.FileSystem;
import org.apache.hadoop.hdfs.DistributedFileSystem;
import org.apache.hadoop.hdfs.HdfsConfiguration;
import org.apache.hadoop.hdfs.client.HdfsDataInputStream;

/**
 * The workloads that use Hadoop's client. Arguments: SOCKET_PATH REPLICAS. Each line of standard
 * input is a command, and the response is one line with a number or an exception.
 *
 * <pre>
 * open DIR NAMENODE OP THREADS INPUT_DIR FILE_SIZE   sets up a job, which DIR identifies
 * run DIR NANOSECONDS                                runs it and returns the number of operations
 * close DIR
 * </pre>
 */
public class Workloads {
  static final byte[] DATA = new byte[1 << 20];
  static final ExecutorService POOL = Executors.newCachedThreadPool();

  interface Operation {
    void run(int n) throws IOException;
  }

  public static void main(String[] args) throws IOException {
    new Random(1).nextBytes(DATA);
    Map<String, Job> jobs = new HashMap<>();
    BufferedReader in = new BufferedReader(new InputStreamReader(System.in));
    for (String line = in.readLine(); line != null; line = in.readLine()) {
      String[] words = line.split(" ");
      try {
        int result = 0;
        switch (words[0]) {
          case "open" -> jobs.put(words[1], new Job(args[0], args[1], words));
          case "run" -> result = jobs.get(words[1]).run(Long.parseLong(words[2]));
          case "close" -> jobs.remove(words[1]).close();
          default -> throw new IllegalArgumentException(line);
        }
        System.out.println(result);
      } catch (Exception e) {
        System.out.println(e.toString().replace('\n', ' '));
      }
    }
    POOL.shutdown();
  }

  /** Threads that share a FileSystem, as those of an application do. */
  static class Job {
    final FileSystem fs;
    final String dir;
    final Path inputDir;
    final int size;
    final boolean shortCircuit;
    final List<Path> inputs = new ArrayList<>();
    final List<Operation> threads = new ArrayList<>();
    final List<Closeable> streams = new ArrayList<>();
    final AtomicInteger count = new AtomicInteger();

    Job(String socketPath, String replicas, String[] words) throws IOException {
      dir = words[1];
      inputDir = new Path(words[5]);
      size = Integer.parseInt(words[6]);
      shortCircuit = words[3].equals("read-local");
      HdfsConfiguration conf = new HdfsConfiguration();
      conf.set("dfs.replication", replicas);
      conf.set("dfs.client.context", dir); // jobs share no cached sockets or descriptors
      conf.set("dfs.domain.socket.path", socketPath);
      conf.setBoolean("dfs.client.read.shortcircuit", shortCircuit);
      fs = FileSystem.newInstance(URI.create("hdfs://" + words[2]), conf);
      if (fs.exists(inputDir)) {
        for (var files = fs.listFiles(inputDir, true); files.hasNext(); ) {
          inputs.add(files.next().getPath());
        }
      }
      for (int id = 0; id < Integer.parseInt(words[4]); id++) {
        threads.add(newOperation(words[3], new Path(dir, "thread" + id)));
      }
    }

    Path input(int n) {
      return inputs.get(n % inputs.size());
    }

    Operation newOperation(String op, Path ownFile) throws IOException {
      return switch (op) {
        case "write" -> n -> write(fs.create(new Path(dir + "/" + n / 1000 + "/" + n)));
        case "overwrite" -> n -> write(fs.create(ownFile));
        case "overwrite-synced" -> n -> write(((DistributedFileSystem) fs).createFile(ownFile)
            .recursive().overwrite(true).syncBlock().build());
        case "stat" -> n -> fs.getFileStatus(input(n));
        case "list" -> n -> {
          for (var files = fs.listLocatedStatus(input(n).getParent()); files.hasNext(); ) {
            files.next();
          }
        };
        case "read", "read-local" -> {
          ByteBuffer buffer = ByteBuffer.allocateDirect(Math.min(size, DATA.length));
          yield n -> read(input(n), buffer);
        }
        case "pread" -> {
          FSDataInputStream in = fs.open(input(0));
          streams.add(in);
          byte[] buffer = new byte[64 << 10];
          Random random = new Random(1);
          yield n -> in.readFully(random.nextInt(size - buffer.length), buffer);
        }
        case "hflush", "hsync" -> {
          FSDataOutputStream out = fs.create(ownFile);
          streams.add(out);
          yield n -> {
            out.write(DATA, 0, 1000);
            if (op.equals("hsync")) {
              out.hsync();
            } else {
              out.hflush();
            }
          };
        }
        default -> throw new IllegalArgumentException(op);
      };
    }

    /** Writes the job's number of bytes, and closes the stream. */
    void write(FSDataOutputStream out) throws IOException {
      try (out) {
        for (int left = size; left > 0; left -= DATA.length) {
          out.write(DATA, 0, Math.min(left, DATA.length));
        }
      }
    }

    /** Reads a file and checks how it arrived, because the client falls back to TCP silently. */
    void read(Path path, ByteBuffer buffer) throws IOException {
      try (HdfsDataInputStream in = (HdfsDataInputStream) fs.open(path)) {
        long total = 0;
        for (int n = 0; n >= 0; n = in.read(buffer.clear())) {
          total += n;
        }
        long local = in.getReadStatistics().getTotalShortCircuitBytesRead();
        if (total != size || local != (shortCircuit ? size : 0)) {
          throw new IOException(
              "read " + total + " of " + size + " bytes, " + local + " by short circuit");
        }
      }
    }

    int run(long nanos) throws InterruptedException, ExecutionException {
      int before = count.get();
      long start = System.nanoTime();
      List<Callable<Void>> tasks = new ArrayList<>();
      for (Operation op : threads) {
        tasks.add(() -> {
          do {
            op.run(count.getAndIncrement());
          } while (System.nanoTime() - start < nanos);
          return null;
        });
      }
      for (Future<Void> task : POOL.invokeAll(tasks)) {
        task.get();
      }
      return count.get() - before;
    }

    void close() throws IOException {
      for (Closeable stream : streams) {
        stream.close();
      }
      fs.close();
    }
  }
}
