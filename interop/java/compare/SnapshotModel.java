import java.io.IOException;
import java.util.*;
import org.apache.hadoop.hdfs.server.namenode.*;
import org.apache.hadoop.hdfs.server.namenode.snapshot.Snapshot;

/**
 * Remembers what Hadoop showed in each snapshot just after it was taken. That decides who is right
 * if the NameNodes disagree later, because a snapshot must not change.
 */
class SnapshotModel {
  private record Entry(String path, long parent, String name, String attributes, INode openFile) {}
  private record Recording(Map<String, Result> reads, Map<Long, Entry> entries) {}

  private final Server.Hadoop hadoop;
  private final Map<Integer, Recording> recordings = new HashMap<>(); // by snapshot ID

  SnapshotModel(Server.Hadoop hadoop) { this.hadoop = hadoop; }

  /** Returns a snapshot of a directory or of its ancestor, or null. */
  Snapshot find(String dir, String name) {
    for (var s : Generator.snapshotsOf(hadoop.inode(dir))) if (s.getRoot().getLocalName().equals(name)) return s;
    return dir.equals("/") ? null : find(Generator.parent(dir), name);
  }

  void record(String dir, String name) throws IOException, InterruptedException {
    int id = find(dir, name).getId();
    String root = Generator.join(dir, ".snapshot/" + name);
    var inodes = new TreeMap<String, INode>();
    Generator.collect(root, hadoop.inode(dir), id, inodes);
    var reads = new HashMap<String, Result>();
    for (String path : inodes.keySet()) {
      for (var op : Generator.inspect("admin", path, inodes.get(path).isFile())) reads.put(op.name() + path.substring(root.length()), op.sendTo(hadoop));
    }
    recordings.put(id, new Recording(reads, liveEntries()));
  }

  /** Returns the result that a read of a path in a snapshot had at first, or null. */
  Result firstResult(String operation, String path) {
    String[] parts = path.split("/\\.snapshot/", 2), names = parts[parts.length - 1].split("(?=/)", 2);
    var snapshot = parts.length < 2 ? null : find(parts[0].isEmpty() ? "/" : parts[0], names[0]);
    return snapshot == null ? null : recordings.get(snapshot.getId()).reads.get(operation + (names.length < 2 ? "" : names[1]));
  }

  /** Reports whether a path in a snapshot, or an ancestor, has appeared or gone, or has new permissions. */
  boolean hasChanged(String path) throws IOException, InterruptedException {
    if (!path.contains("/.snapshot/")) return false;
    Result first = firstResult("getAclStatus", path), now = Generator.call("admin", "", c -> c.getAclStatus(path)).sendTo(hadoop);
    return !now.fields.equals(first == null ? Map.of() : first.fields) || hasChanged(Generator.parent(path));
  }

  private Map<Long, Entry> liveEntries() {
    var entries = new HashMap<Long, Entry>();
    var inodes = Generator.liveEntries(hadoop);
    inodes.forEach((path, i) -> {
      var xattrs = i.getXAttrFeature() == null ? List.of() : i.getXAttrFeature().getXAttrs().stream().map(Object::toString).sorted().toList();
      var acl = i.getAclFeature() == null ? List.of() : AclStorage.readINodeAcl((INodeAttributes) i);
      Object rest = i.isFile() ? List.of(i.asFile().getFileReplication(), i.getLocalStoragePolicyID()) : i.getQuotaCounts();
      String attributes = List.of(i.getUserName(), i.getGroupName(), i.getFsPermission(), xattrs, acl, rest)
          + " " + (i.isFile() ? i.asFile().computeFileSize() : 0);
      entries.put(i.getId(), new Entry(path, path.equals("/") ? 0 : inodes.get(Generator.parent(path)).getId(), path.substring(path.lastIndexOf('/') + 1),
          attributes, i.isFile() && i.asFile().isUnderConstruction() ? i : null));
    });
    return entries;
  }

  /** Returns the entries below a directory, with paths like those of a diff. null stands for now. */
  private Map<Long, Entry> subtree(long dir, Snapshot snapshot) {
    var all = snapshot == null ? liveEntries() : recordings.get(snapshot.getId()).entries;
    var below = new HashMap<Long, Entry>();
    if (!all.containsKey(dir)) return below;
    String prefix = Generator.join(all.get(dir).path, "");
    all.forEach((id, e) -> {
      if (id != dir && !e.path.startsWith(prefix)) return;
      // A file that was open keeps growing in the snapshot.
      String attributes = e.openFile == null || snapshot == null ? e.attributes
          : e.attributes.replaceFirst("\\d+$", "" + e.openFile.asFile().computeFileSize(snapshot.getId()));
      below.put(id, new Entry(id == dir ? "." : "./" + e.path.substring(prefix.length()), id == dir ? 0 : e.parent, id == dir ? "" : e.name, attributes, null));
    });
    return below;
  }

  /** Computes a snapshot diff from the recorded trees, in the form of Result. */
  String diff(String dir, String from, String to) {
    Snapshot a = find(dir, from), b = find(dir, to);
    boolean reversed = a == null || b != null && b.getId() < a.getId();
    long root = hadoop.inode(dir).getId();
    Map<Long, Entry> earlier = subtree(root, reversed ? b : a), later = subtree(root, reversed ? a : b);
    if (later.containsKey(root)) earlier.putIfAbsent(root, later.get(root)); // before it was created, it counts as empty
    var changes = new TreeSet<String>();
    earlier.forEach((id, old) -> {
      var now = later.get(id);
      if (now != null && !now.attributes.equals(old.attributes)) changes.add("M " + old.path);
      if (isInPlace(old, now) || !later.containsKey(old.parent)) return;
      changes.add("M " + earlier.get(old.parent).path);
      changes.add(now == null ? (reversed ? "+ " : "- ") + old.path : "R " + (reversed ? now.path + " -> " + old.path : old.path + " -> " + now.path));
    });
    later.forEach((id, now) -> {
      Entry old = earlier.get(id), parent = earlier.get(now.parent);
      if (isInPlace(old, now) || parent == null) return;
      changes.add("M " + parent.path);
      if (old == null || !later.containsKey(old.parent)) changes.add((reversed ? "- " : "+ ") + parent.path + "/" + now.name);
    });
    return String.join(", ", changes);
  }

  private static boolean isInPlace(Entry a, Entry b) { return a != null && b != null && a.parent == b.parent && a.name.equals(b.name); }
}
