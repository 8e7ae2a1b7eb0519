import com.sun.net.httpserver.*;
import java.io.IOException;
import java.net.*;
import java.nio.charset.StandardCharsets;
import java.util.Map;
import java.util.concurrent.*;
import org.apache.hadoop.fs.*;
import org.apache.hadoop.hdfs.*;

/**
 * Lets a test call Hadoop's client, with its default settings, over HTTP. Arguments: URI PORT
 * REPLICATION. It answers the requests that internal/test/remoteclient does for Redoubt's client,
 * and a few that stop in the middle of a write or a read.
 */
public class RemoteClient {
  static final Map<Path, FSDataOutputStream> writers = new ConcurrentHashMap<>();
  static final Map<Path, FSDataInputStream> readers = new ConcurrentHashMap<>();
  static FileSystem fs;
  static DistributedFileSystem recoverer; // holds no leases

  static byte[] runOperation(String operation, Path path, byte[] data) throws IOException {
    switch (operation) {
      case "mkdirs" -> fs.mkdirs(path);
      case "read" -> {
        try (FSDataInputStream in = fs.open(path)) { return in.readAllBytes(); }
      }
      case "beginRead" -> {
        readers.put(path, fs.open(path));
        return readers.get(path).readNBytes(1);
      }
      case "finishRead" -> {
        try (FSDataInputStream in = readers.remove(path)) { return in.readAllBytes(); }
      }
      case "pipeline" -> { // the DataNodes' UUIDs
        StringBuilder uuids = new StringBuilder();
        for (var node : ((DFSOutputStream) writers.get(path).getWrappedStream()).getPipeline()) uuids.append(node.getDatanodeUuid() + " ");
        return uuids.toString().getBytes(StandardCharsets.UTF_8);
      }
      case "recoverLease" -> {
        if (!recoverer.recoverLease(path)) throw new IOException("the file is still open");
      }
      case "create" -> writers.put(path, fs.create(path, false));
      case "append" -> writers.put(path, fs.append(path));
      case "write" -> write(path, data);
      case "hflush" -> write(path, data).hflush();
      case "hsync" -> write(path, data).hsync();
      case "close" -> write(path, data).close();
      default -> throw new IOException("unknown operation " + operation);
    }
    return new byte[0];
  }

  static FSDataOutputStream write(Path path, byte[] data) throws IOException {
    FSDataOutputStream out = writers.get(path);
    out.write(data);
    return out;
  }

  static void handleRequest(HttpExchange exchange) throws IOException {
    String[] words = exchange.getRequestURI().getPath().split("/", 3);
    int status = 200;
    byte[] body = exchange.getRequestBody().readAllBytes();
    try {
      body = runOperation(words[1], new Path("/" + words[2]), body);
    } catch (IOException | RuntimeException e) {
      status = 500;
      body = e.toString().getBytes(StandardCharsets.UTF_8);
    }
    exchange.sendResponseHeaders(status, 0);
    exchange.getResponseBody().write(body);
    exchange.close();
  }

  public static void main(String[] args) throws IOException {
    HdfsConfiguration conf = new HdfsConfiguration();
    conf.set("dfs.replication", args[2]);
    fs = FileSystem.newInstance(URI.create(args[0]), conf);
    recoverer = (DistributedFileSystem) FileSystem.newInstance(URI.create(args[0]), conf);
    HttpServer server = HttpServer.create(new InetSocketAddress(Integer.parseInt(args[1])), 0);
    server.createContext("/", RemoteClient::handleRequest);
    server.setExecutor(Executors.newCachedThreadPool());
    server.start();
  }
}
