import java.io.IOException;
import java.util.List;
import org.apache.hadoop.hdfs.protocol.ClientProtocol;
import org.apache.hadoop.ipc.RemoteException;

/** One step of an episode, which can be sent to either NameNode, and more than once. */
record Operation(String user, String name, List<?> args, Call call) {
  interface Call { Object send(Server server, ClientProtocol client) throws IOException, InterruptedException; }

  Result sendTo(Server server) throws IOException, InterruptedException {
    try {
      return new Result(call.send(server, server.as(user)));
    } catch (RemoteException e) {
      return new Result(e);
    }
  }

  boolean isRead() { return name.matches("(get|list|is|check).*"); }

  /** Returns an argument that is a path or a name. */
  String arg(int i) { return (String) args.get(i); }

  @Override public String toString() { return (user + ": " + name + " " + args).replace(Generator.LONG_NAME, "n{256}"); }
}
