import java.net.URI;
import org.apache.hadoop.conf.Configuration;
import org.apache.hadoop.fs.FileSystem;
import org.apache.hadoop.fs.Path;
import org.testcontainers.containers.GenericContainer;
import org.testcontainers.containers.Network;
import org.testcontainers.containers.wait.strategy.Wait;
import org.testcontainers.containers.wait.strategy.WaitAllStrategy;

/**
 * Starts HDFS with Testcontainers, as tests do with apache/hadoop. Hadoop's client writes a file
 * through the external port, and the client in the image reads it.
 */
public class Containers {
  static GenericContainer<?> server(Network network, String name) {
    return new GenericContainer<>("redoubt:hadoop")
        .withNetwork(network)
        .withNetworkAliases(name)
        .withCommand("hdfs", name)
        .withEnv("CORE-SITE.XML_fs.defaultFS", "hdfs://namenode:8020")
        .withEnv("HDFS-SITE.XML_dfs.replication", "1")
        .withEnv("ENSURE_NAMENODE_DIR", "/tmp/hadoop-hadoop/dfs/name");
  }

  public static void main(String[] args) throws Exception {
    WaitAllStrategy ready = new WaitAllStrategy()
        .withStrategy(Wait.forLogMessage(".*NameNode RPC up at.*", 1))
        .withStrategy(Wait.forListeningPort())
        .withStrategy(Wait.forHttp("/").forPort(9870));
    try (Network network = Network.newNetwork();
        GenericContainer<?> name = server(network, "namenode")
            .withEnv("HDFS-SITE.XML_redoubt.external.address", "0.0.0.0:8021")
            .withExposedPorts(8020, 8021, 9870)
            .waitingFor(ready);
        GenericContainer<?> data = server(network, "datanode").waitingFor(Wait.forHealthcheck())) {
      network.getId(); // connect to Docker before timing the startup
      long begun = System.nanoTime();
      name.start();
      System.out.println("the name node was up after " + (System.nanoTime() - begun) / 1_000_000 + " ms");
      data.start();
      String address = name.getHost() + ":" + name.getMappedPort(8021);
      System.out.print(name.execInContainer("hdfs", "dfsadmin", "-setPublicAddress", address).getStderr());
      URI uri = URI.create("hdfs://" + address);
      try (FileSystem fs = FileSystem.get(uri, new Configuration(), "hadoop");
          java.io.OutputStream out = fs.create(new Path("/file"))) {
        out.write("hello\n".getBytes("UTF-8"));
      }
      System.out.print(name.execInContainer("hdfs", "dfs", "-cat", "/file").getStdout());
    }
  }
}
