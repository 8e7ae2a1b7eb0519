import java.net.URI;
import java.util.EnumSet;
import java.util.List;
import java.util.concurrent.TimeUnit;
import org.apache.hadoop.conf.Configuration;
import org.apache.hadoop.fs.CreateFlag;
import org.apache.hadoop.fs.FSDataOutputStream;
import org.apache.hadoop.fs.FileSystem;
import org.apache.hadoop.fs.Options;
import org.apache.hadoop.fs.Path;
import org.apache.hadoop.fs.XAttrSetFlag;
import org.apache.hadoop.fs.permission.AclEntry;
import org.apache.hadoop.fs.permission.FsPermission;
import org.apache.hadoop.hdfs.DFSInotifyEventInputStream;
import org.apache.hadoop.hdfs.DistributedFileSystem;
import org.apache.hadoop.hdfs.inotify.Event;
import org.apache.hadoop.hdfs.inotify.EventBatch;

/** Performs many kinds of change and prints the resulting inotify events. See client_inotify_test.go. */
public class Events {
  static final int BLOCK = 1 << 20;
  static DistributedFileSystem fs;
  static DFSInotifyEventInputStream events;

  interface Change { void make() throws Exception; }

  static Path p(String s) { return new Path(s); }

  /**
   * Performs a change and prints its events. A marker operation after the change separates them
   * from the events of the next change.
   */
  static void printEvents(String what, Change c) throws Exception {
    System.out.println("-- " + what);
    try { c.make(); } catch (Exception e) { System.out.println("failed: " + e.getClass().getSimpleName()); }
    fs.mkdirs(p("/mark"));
    fs.delete(p("/mark"), false);
    for (boolean done = false; !done; ) {
      EventBatch b = events.poll(20, TimeUnit.SECONDS);
      if (b == null) throw new Exception("no event");
      for (Event e : b.getEvents()) {
        if (e instanceof Event.UnlinkEvent && ((Event.UnlinkEvent) e).getPath().equals("/mark")) done = true;
        else if (!(e instanceof Event.CreateEvent && ((Event.CreateEvent) e).getPath().equals("/mark"))) print(e);
      }
    }
  }

  static void print(Event e) {
    String s = e.toString().replaceAll("(?i)((c|m|a)?time(stamp)?)=[1-9][0-9]{11,}", "$1=T").replaceAll("ownerName=[^,\\]]*", "ownerName=O");
    System.out.println(s.replaceAll("\\s+", " "));
  }

  static void write(FSDataOutputStream out, int n) throws Exception { out.write(new byte[n]); out.close(); }

  public static void main(String[] args) throws Exception {
    Configuration conf = new Configuration();
    conf.set("dfs.replication", "1");
    conf.setInt("dfs.blocksize", BLOCK);
    fs = (DistributedFileSystem) FileSystem.get(URI.create(args[0]), conf);
    events = fs.getInotifyEventStream();
    while (events.poll() != null) { }
    printEvents("mkdirs", () -> fs.mkdirs(p("/a/b/c"), new FsPermission((short) 0750)));
    printEvents("mkdirs again", () -> fs.mkdirs(p("/a/b/c")));
    printEvents("create", () -> write(fs.create(p("/a/f")), 10));
    printEvents("create in new directories", () -> write(fs.create(p("/a/n/m/f"), false), 0));
    printEvents("overwrite", () -> write(fs.create(p("/a/f"), true), 2 * BLOCK + 5));
    printEvents("append", () -> write(fs.append(p("/a/f")), 3));
    printEvents("append to a new block", () -> write(fs.append(p("/a/f"), EnumSet.of(CreateFlag.APPEND, CreateFlag.NEW_BLOCK), 4096, null), 3));
    printEvents("truncate between blocks", () -> fs.truncate(p("/a/f"), 2 * BLOCK));
    printEvents("truncate to the same", () -> fs.truncate(p("/a/f"), 2 * BLOCK));
    printEvents("setReplication", () -> fs.setReplication(p("/a/f"), (short) 2));
    printEvents("setReplication of a directory", () -> fs.setReplication(p("/a/b"), (short) 2));
    printEvents("setPermission", () -> fs.setPermission(p("/a/f"), new FsPermission((short) 0640)));
    printEvents("setOwner", () -> fs.setOwner(p("/a/f"), "ann", null));
    printEvents("setGroup", () -> fs.setOwner(p("/a/f"), null, "staff"));
    printEvents("setTimes", () -> fs.setTimes(p("/a/f"), 1700000000000L, -1));
    printEvents("setTimes of a directory", () -> fs.setTimes(p("/a"), 1700000000000L, 1700000000000L));
    printEvents("setXAttr", () -> fs.setXAttr(p("/a/f"), "user.x", new byte[] {1, 2}));
    printEvents("replace", () -> fs.setXAttr(p("/a/f"), "user.x", new byte[] {3}, EnumSet.of(XAttrSetFlag.REPLACE)));
    printEvents("removeXAttr", () -> fs.removeXAttr(p("/a/f"), "user.x"));
    printEvents("setAcl", () -> fs.setAcl(p("/a/f"), AclEntry.parseAclSpec("user::rwx,user:bob:rw-,group::r--,other::---", true)));
    printEvents("modifyAclEntries", () -> fs.modifyAclEntries(p("/a/f"), AclEntry.parseAclSpec("group:g:r-x", true)));
    printEvents("removeAclEntries", () -> fs.removeAclEntries(p("/a/f"), AclEntry.parseAclSpec("user:bob", false)));
    printEvents("removeAcl", () -> fs.removeAcl(p("/a/f")));
    printEvents("default ACL", () -> fs.modifyAclEntries(p("/a/b"), AclEntry.parseAclSpec("default:user:bob:rwx", true)));
    printEvents("create below it", () -> write(fs.create(p("/a/b/f"), false), 5));
    printEvents("mkdir below it", () -> fs.mkdirs(p("/a/b/d")));
    printEvents("rename", () -> fs.rename(p("/a/f"), p("/a/g")));
    printEvents("rename into a directory", () -> fs.rename(p("/a/g"), p("/a/b")));
    printEvents("rename what is not there", () -> fs.rename(p("/a/zz"), p("/a/b")));
    printEvents("rename over", () -> fs.rename(p("/a/b/f"), p("/a/b/g"), Options.Rename.OVERWRITE));
    printEvents("concat", () -> {
      write(fs.create(p("/a/1"), false), BLOCK);
      write(fs.create(p("/a/2"), false), BLOCK);
      fs.concat(p("/a/1"), new Path[] {p("/a/2")});
    });
    printEvents("quota, policy", () -> {
      fs.setQuota(p("/a"), 100, -1);
      fs.setStoragePolicy(p("/a"), "COLD");
    });
    printEvents("snapshots", () -> {
      fs.allowSnapshot(p("/a"));
      fs.createSnapshot(p("/a"), "s");
      fs.delete(p("/a/1"), false);
      fs.renameSnapshot(p("/a"), "s", "t");
      fs.deleteSnapshot(p("/a"), "t");
      fs.disallowSnapshot(p("/a"));
    });
    printEvents("odd names", () -> fs.mkdirs(p("/a/\u00fc \u65e5\n\"<x>")));
    printEvents("delete a tree", () -> fs.delete(p("/a"), true));
    printEvents("delete nothing", () -> fs.delete(p("/a"), true));
    System.exit(0);
  }
}
