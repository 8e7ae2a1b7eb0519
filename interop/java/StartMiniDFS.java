import java.io.File;
import org.apache.hadoop.hdfs.HdfsConfiguration;
import org.apache.hadoop.hdfs.MiniDFSCluster;

/** Starts Hadoop's own MiniDFSCluster with three DataNodes, once for each line of input. */
public class StartMiniDFS {
  public static void main(String[] dir) throws Exception {
    do {
      long begun = System.nanoTime();
      try (MiniDFSCluster cluster = new MiniDFSCluster.Builder(new HdfsConfiguration(), new File(dir[0])).numDataNodes(3).build()) {
        cluster.waitActive();
        System.out.println("ready in " + (System.nanoTime() - begun) / 1000000);
        if (System.in.read() < 0) {
          return;
        }
      }
    } while (true);
  }
}
