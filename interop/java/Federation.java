import java.util.Map;
import org.apache.hadoop.conf.Configuration;
import org.apache.hadoop.hdfs.HdfsConfiguration;
import org.apache.hadoop.hdfs.server.federation.router.NamenodeHeartbeatService;
import org.apache.hadoop.hdfs.server.federation.router.Router;
import org.apache.hadoop.hdfs.server.federation.store.protocol.AddMountTableEntryRequest;
import org.apache.hadoop.hdfs.server.federation.store.records.MountTable;

/**
 * Runs Hadoop's router in front of two clusters, and mounts their /data at /a and /b.
 *
 * <p>Arguments: a directory for the state store, the first of three ports (RPC, HTTP, admin), and
 * the RPC and HTTP addresses of each NameNode. Prints "ready" once the router accepts requests.
 */
public class Federation {
  public static void main(String[] args) throws Exception {
    int port = Integer.parseInt(args[1]);
    Configuration conf = new HdfsConfiguration();
    conf.set("dfs.nameservices", "a,b");
    conf.set("dfs.namenode.rpc-address.a", args[2]);
    conf.set("dfs.namenode.http-address.a", args[3]);
    conf.set("dfs.namenode.rpc-address.b", args[4]);
    conf.set("dfs.namenode.http-address.b", args[5]);
    String prefix = "dfs.federation.router.";
    conf.set(prefix + "rpc-address", "0.0.0.0:" + port); // DataNodes connect by host name
    conf.set(prefix + "http-address", "127.0.0.1:" + (port + 1));
    conf.set(prefix + "admin-address", "127.0.0.1:" + (port + 2));
    conf.set(prefix + "monitor.namenode", "a,b");
    conf.set(prefix + "monitor.localnamenode.enable", "false");
    conf.set(prefix + "safemode.enable", "false");
    conf.set(prefix + "default.nameserviceId", "a");
    conf.set(prefix + "store.driver.class",
        "org.apache.hadoop.hdfs.server.federation.store.driver.impl.StateStoreFileImpl");
    conf.set(prefix + "store.driver.file.directory", args[0]);

    Router router = new Router();
    router.init(conf);
    router.start();
    router.getStateStore().loadDriver();
    for (String service : new String[] {"a", "b"}) {
      MountTable mount = MountTable.newInstance("/" + service, Map.of(service, "/data"));
      router.getAdminServer().addMountTableEntry(AddMountTableEntryRequest.newInstance(mount));
    }
    for (Object service : router.getServices()) {
      if (service instanceof NamenodeHeartbeatService) {
        ((NamenodeHeartbeatService) service).periodicInvoke();
      }
    }
    router.getStateStore().refreshCaches(true);
    System.out.println("ready");
    Thread.currentThread().join();
  }
}
