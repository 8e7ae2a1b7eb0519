import java.io.IOException;
import java.time.Duration;
import org.apache.flink.api.common.eventtime.WatermarkStrategy;
import org.apache.flink.api.common.serialization.SimpleStringEncoder;
import org.apache.flink.api.common.typeinfo.Types;
import org.apache.flink.api.connector.source.util.ratelimit.RateLimiterStrategy;
import org.apache.flink.configuration.Configuration;
import org.apache.flink.connector.datagen.source.DataGeneratorSource;
import org.apache.flink.connector.datagen.source.GeneratorFunction;
import org.apache.flink.connector.file.sink.FileSink;
import org.apache.flink.core.fs.FileStatus;
import org.apache.flink.core.fs.FileSystem;
import org.apache.flink.core.fs.Path;
import org.apache.flink.streaming.api.environment.StreamExecutionEnvironment;
import org.apache.flink.streaming.api.functions.sink.filesystem.bucketassigners.BasePathBucketAssigner;
import org.apache.flink.streaming.api.functions.sink.filesystem.rollingpolicies.DefaultRollingPolicy;

/**
 * Writes the numbers below 30000 to files, each exactly once. If an earlier run was killed, it
 * resumes from that run's last checkpoint.
 *
 * <p>Arguments: the cluster's address, and "dies" to make the program kill itself some time after a
 * checkpoint.
 */
public class Numbers {
  public static void main(String[] args) throws Exception {
    String cluster = args[0];
    boolean dies = args.length > 1;
    Configuration conf = new Configuration();
    conf.setString("execution.checkpointing.interval", "200 ms");
    conf.setString("execution.checkpointing.dir", cluster + "/checkpoints");
    Path last = lastCheckpoint(cluster);
    if (last != null) {
      conf.setString("execution.state-recovery.path", last.toString());
      System.out.println("goes on from " + last.getName());
    }
    StreamExecutionEnvironment flink = StreamExecutionEnvironment.getExecutionEnvironment(conf);
    flink.setParallelism(2);
    // Keep files open across many checkpoints, so that recovery must truncate them to the last one.
    DefaultRollingPolicy<Long, String> seldom = DefaultRollingPolicy.builder().withRolloverInterval(Duration.ofDays(1)).withInactivityInterval(Duration.ofDays(1)).build();
    flink.fromSource(new DataGeneratorSource<>((GeneratorFunction<Long, Long>) n -> n, 30000, RateLimiterStrategy.perSecond(10000), Types.LONG),
            WatermarkStrategy.noWatermarks(), "numbers")
        .map(n -> {
          if (dies && n % 1000 == 999 && lastCheckpoint(cluster) != null) new ProcessBuilder("kill", "-9", String.valueOf(ProcessHandle.current().pid())).start().waitFor();
          return n;
        }).returns(Types.LONG)
        .sinkTo(FileSink.forRowFormat(new Path(cluster + "/numbers"), new SimpleStringEncoder<Long>())
            .withBucketAssigner(new BasePathBucketAssigner<>()).withRollingPolicy(seldom).build());
    flink.execute();
  }

  /** Returns the newest complete checkpoint, or null if there is none. */
  static Path lastCheckpoint(String cluster) throws IOException {
    Path dir = new Path(cluster + "/checkpoints");
    FileSystem fs = dir.getFileSystem();
    if (!fs.exists(dir)) return null;
    Path last = null;
    long newest = 0;
    for (FileStatus job : fs.listStatus(dir)) {
      for (FileStatus one : fs.listStatus(job.getPath())) {
        Path whole = new Path(one.getPath(), "_metadata");
        if (one.getPath().getName().startsWith("chk-") && fs.exists(whole) && fs.getFileStatus(whole).getModificationTime() > newest) {
          newest = fs.getFileStatus(whole).getModificationTime();
          last = one.getPath();
        }
      }
    }
    return last;
  }
}
