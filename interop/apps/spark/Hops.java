import java.io.IOException;
import java.io.Serializable;
import java.util.Arrays;
import java.util.Comparator;
import java.util.List;
import org.apache.hadoop.fs.FileStatus;
import org.apache.hadoop.fs.FileSystem;
import org.apache.hadoop.fs.Path;
import org.apache.spark.SparkConf;
import org.apache.spark.api.java.JavaRDD;
import org.apache.spark.api.java.JavaSparkContext;
import org.apache.spark.graphx.Edge;
import org.apache.spark.graphx.EdgeDirection;
import org.apache.spark.graphx.EdgeTriplet;
import org.apache.spark.graphx.Graph;
import org.apache.spark.graphx.Pregel;
import org.apache.spark.graphx.impl.ShippableVertexPartition;
import org.apache.spark.storage.StorageLevel;
import scala.Function1;
import scala.Function2;
import scala.Function3;
import scala.Tuple2;
import scala.collection.Iterator;
import scala.collection.Iterator$;
import scala.jdk.javaapi.CollectionConverters;
import scala.reflect.ClassTag;
import scala.reflect.ClassTag$;

/**
 * Computes the distance from page 1 to every other page with GraphX's Pregel. The links are in
 * /links, one per line. If an earlier run was killed, it resumes from that run's last checkpoint.
 *
 * <p>Optional argument: the number of hops at which the program kills itself.
 */
public class Hops {
  static final int UNKNOWN = Integer.MAX_VALUE;

  public static void main(String[] args) throws Exception {
    int end = args.length > 0 ? Integer.parseInt(args[0]) : -1;
    try (JavaSparkContext spark = new JavaSparkContext(new SparkConf().setAppName("hops"))) {
      JavaRDD<Edge<Integer>> links = spark.textFile("/links").map(line -> {
        String[] ends = line.split(" ");
        return new Edge<>(Long.parseLong(ends[0]), Long.parseLong(ends[1]), 1);
      });
      JavaRDD<Tuple2<Object, Integer>> start = links.flatMap(l -> Arrays.<Object>asList(l.srcId(), l.dstId()).iterator()).distinct()
          .map(page -> new Tuple2<>(page, page.equals(1L) ? 0 : UNKNOWN));

      JavaRDD<Tuple2<Object, Integer>> saved = lastCheckpoint(spark, start.count());
      if (saved != null) {
        System.out.println("goes on from " + saved.filter(page -> page._2 != UNKNOWN).count() + " pages");
        start = saved;
      }
      spark.setCheckpointDir("/checkpoints");
      Graph<Integer, Integer> pages = Graph.apply(start.rdd(), links.rdd(), UNKNOWN, StorageLevel.MEMORY_ONLY(), StorageLevel.MEMORY_ONLY(), INT, INT);
      Graph<Integer, Integer> done = computeHops(pages, end);

      List<Tuple2<Object, Integer>> all = done.vertices().toJavaRDD().collect();
      int most = all.stream().mapToInt(page -> page._2).max().getAsInt();
      long right = all.stream().filter(page -> page._1.equals(page._2 + 1L)).count();
      System.out.println(all.size() + " pages, the last one " + most + " hops away, " + right + " right");
    }
  }

  /** Returns the pages of the newest complete checkpoint, or null if there is none. */
  static JavaRDD<Tuple2<Object, Integer>> lastCheckpoint(JavaSparkContext spark, long pages) throws IOException {
    FileStatus[] found = FileSystem.get(spark.hadoopConfiguration()).globStatus(new Path("/checkpoints/*/rdd-*"));
    Arrays.sort(found, Comparator.comparing(FileStatus::getModificationTime).reversed());
    for (FileStatus one : found) {
      // Messages and edges have checkpoints, too. Only the checkpoint of the vertices has every page.
      JavaRDD<Tuple2<Object, Integer>> saved = spark.checkpointFile(one.getPath().toString())
          .filter(part -> part instanceof ShippableVertexPartition)
          .flatMap(part -> CollectionConverters.asJava(((ShippableVertexPartition<Integer>) part).iterator()));
      if (saved.count() == pages) return saved;
    }
    return null;
  }

  /** A page is one hop further away than the nearest page that links to it. */
  static Graph<Integer, Integer> computeHops(Graph<Integer, Integer> pages, int end) {
    return Pregel.apply(pages, UNKNOWN, Integer.MAX_VALUE, EdgeDirection.Out(),
        (Function3<Object, Integer, Integer, Integer> & Serializable) (page, known, heard) -> {
          if (heard == end) kill();
          return Math.min(known, heard);
        },
        (Function1<EdgeTriplet<Integer, Integer>, Iterator<Tuple2<Object, Integer>>> & Serializable) link ->
            link.srcAttr() != UNKNOWN && link.srcAttr() + 1 < link.dstAttr()
                ? Iterator$.MODULE$.single(new Tuple2<>((Object) link.dstId(), link.srcAttr() + 1))
                : Iterator$.MODULE$.empty(),
        (Function2<Integer, Integer, Integer> & Serializable) Math::min, INT, INT, INT);
  }

  /** Terminates the process like kill -9, at a point that the test chooses. */
  static void kill() {
    try {
      new ProcessBuilder("kill", "-9", String.valueOf(ProcessHandle.current().pid())).start().waitFor();
    } catch (IOException | InterruptedException e) {
      throw new IllegalStateException(e);
    }
  }

  @SuppressWarnings("unchecked")
  static final ClassTag<Integer> INT = (ClassTag<Integer>) (ClassTag<?>) ClassTag$.MODULE$.apply(Integer.class);
}
