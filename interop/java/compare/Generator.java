import java.io.IOException;
import java.util.*;
import java.util.function.Predicate;
import org.apache.hadoop.crypto.CryptoProtocolVersion;
import org.apache.hadoop.fs.*;
import org.apache.hadoop.fs.permission.*;
import org.apache.hadoop.hdfs.XAttrHelper;
import org.apache.hadoop.hdfs.client.impl.SnapshotDiffReportGenerator;
import org.apache.hadoop.hdfs.protocol.*;
import org.apache.hadoop.hdfs.server.common.HdfsServerConstants;
import org.apache.hadoop.hdfs.server.namenode.INode;
import org.apache.hadoop.hdfs.server.namenode.snapshot.Snapshot;
import org.apache.hadoop.io.EnumSetWritable;

/** Draws the operations of one episode. It looks at Hadoop's tree, so that most of them are valid. */
class Generator {
  static final String LONG_NAME = "n".repeat(256);
  static final String[] USERS = {"admin", "alice", "bob", "carol"}, GROUPS = {"supergroup", "staff", "dev", "guests"};
  static final String[] XATTRS = {"user.a", "user.b", "user.c", "user.\u00e9", "trusted.t"};
  static final long KEEP = HdfsConstants.QUOTA_DONT_SET;

  interface Read { Object send(ClientProtocol client) throws IOException; }
  interface Change { void send(ClientProtocol client) throws IOException; }

  private final Random random;
  private final Server.Hadoop hadoop;
  // Each episode leaves out some features, so that the others get further.
  private final boolean snapshots, quotas, acls, policies, renames, xattrs;
  private final Map<String, INode> entries = new TreeMap<>();
  private int writers;

  Generator(long seed, Server.Hadoop hadoop) {
    random = new Random(new SplittableRandom(seed).nextLong());
    this.hadoop = hadoop;
    snapshots = !oneIn(3);
    quotas = oneIn(2);
    acls = oneIn(2);
    policies = oneIn(2);
    renames = !oneIn(4);
    xattrs = oneIn(2);
  }

  private boolean oneIn(int n) { return random.nextInt(n) == 0; }
  @SafeVarargs private <T> T pick(T... choices) { return choices[random.nextInt(choices.length)]; }
  private <T> T pick(List<T> choices) { return choices.get(random.nextInt(choices.size())); }
  static String join(String dir, String name) { return (dir.equals("/") ? "" : dir) + "/" + name; }
  static String parent(String path) { return path.substring(0, Math.max(1, path.lastIndexOf('/'))); }

  static void collect(String path, INode inode, int snapshot, Map<String, INode> into) {
    into.put(path, inode);
    if (!inode.isDirectory()) return;
    for (var child : inode.asDirectory().getChildrenList(snapshot)) collect(join(path, child.getLocalName()), child, snapshot, into);
  }

  /** Returns the live entries of Hadoop's tree. */
  static Map<String, INode> liveEntries(Server.Hadoop hadoop) {
    var live = new TreeMap<String, INode>();
    collect("/", hadoop.tree().getRoot(), Snapshot.CURRENT_STATE_ID, live);
    return live;
  }

  static List<Snapshot> snapshotsOf(INode dir) {
    var list = new ArrayList<Snapshot>();
    if (isSnapshottable(dir)) dir.asDirectory().getDirectorySnapshottableFeature().getSnapshotList().forEach(list::add);
    return list;
  }

  static boolean isSnapshottable(INode inode) {
    var feature = inode != null && inode.isDirectory() ? inode.asDirectory().getDirectorySnapshottableFeature() : null;
    return feature != null && feature.getSnapshotQuota() > 0;
  }

  /** Returns the entries of all snapshots of the given directories. */
  static Map<String, INode> snapshotEntries(Map<String, INode> live) {
    var all = new TreeMap<String, INode>();
    live.forEach((path, dir) -> {
      for (var s : snapshotsOf(dir)) collect(join(path, ".snapshot/" + s.getRoot().getLocalName()), dir, s.getId(), all);
    });
    return all;
  }

  private String name() { return oneIn(100) ? pick(LONG_NAME, ".snapshot") : pick("a", "b", "c", "d", "e", "f", "a b", "\u00e9"); }

  private String existing(Predicate<INode> matches) {
    var paths = entries.keySet().stream().filter(p -> matches.test(entries.get(p)) && (!p.equals("/") || oneIn(4))).toList();
    return paths.isEmpty() ? "/a" : pick(paths);
  }

  /** Usually returns the path of a matching entry, and otherwise one that is wrong in some way. */
  private String path(Predicate<INode> matches) {
    return switch (random.nextInt(50)) {
      case 0, 1 -> existing(i -> true);
      case 2 -> join(existing(i -> true), name());
      case 3 -> join(join(existing(i -> true), name()), name());
      case 4 -> snapshotPath();
      default -> existing(matches);
    };
  }

  private String snapshotPath() {
    var paths = new ArrayList<>(snapshotEntries(entries).keySet());
    if (paths.isEmpty() || oneIn(8)) return join(existing(oneIn(4) ? i -> true : Generator::isSnapshottable), pick(".snapshot", ".snapshot/" + snapshotName()));
    return oneIn(10) ? join(pick(paths), name()) : pick(paths);
  }

  private String entry() { return path(i -> true); }
  private String file() { return path(INode::isFile); }
  private String dir() { return path(INode::isDirectory); }
  private String newPath() { return oneIn(8) ? join(join(dir(), name()), name()) : join(dir(), name()); }
  private String snapshotName() { return pick("s0", "s1", "s2", "s3"); }

  private String snapshotOf(String dir) {
    var list = snapshotsOf(hadoop.inode(dir));
    return list.isEmpty() || oneIn(10) ? snapshotName() : pick(list).getRoot().getLocalName();
  }

  /** Returns the superuser, the owner of the path or its parent, or anybody. */
  private String userFor(String path) {
    var inode = Optional.ofNullable(hadoop.inode(path)).orElse(hadoop.inode(parent(path)));
    return oneIn(4) ? "admin" : inode != null && oneIn(2) ? inode.getUserName() : pick(USERS);
  }

  private String mostlyAdmin() { return oneIn(8) ? pick(USERS) : "admin"; }
  private FsPermission mode() { return new FsPermission((short) (oneIn(6) ? random.nextInt(02000) : pick(0777, 0777, 0777, 01777, 0775, 0755, 0770, 0700))); }
  private short replication() { return (short) (oneIn(40) ? pick(0, 513) : 1 + random.nextInt(3)); }
  private long time() { return oneIn(4) ? pick(-1L, -1L, -2L, 0L, 1L << 42) : random.nextInt(1000); }
  private List<Integer> blockLengths() { return random.ints(random.nextInt(3), 1, 13).map(n -> n * 100).boxed().toList(); }

  private FsPermission createMode() {
    return oneIn(4) ? mode() : FsCreateModes.applyUMask(mode(), new FsPermission(pick((short) 0, (short) 0, (short) 022, (short) 027)));
  }

  private static String describe(FsPermission mode) {
    return String.format("%o", mode.toShort()) + (mode.getUnmasked() == null ? "" : String.format("/%o", mode.getUnmasked().toShort()));
  }

  static Operation call(String user, String name, Read read, Object... args) {
    return new Operation(user, name, Arrays.asList(args), (server, client) -> read.send(client));
  }

  static Operation change(String user, String name, Change change, Object... args) {
    return call(user, name, client -> { change.send(client); return "ok"; }, args);
  }

  /** Returns the first operations of the episode. */
  List<Operation> start() {
    var list = new ArrayList<Operation>();
    for (String dir : List.of("/a/a", "/b/a", "/c")) list.add(call(pick(USERS), "mkdirs", c -> c.mkdirs(dir, FsPermission.getDirDefault(), true), dir));
    for (String dir : !snapshots ? List.<String>of() : oneIn(5) ? List.of("/") : List.of("/a", "/b")) {
      list.add(change("admin", "allowSnapshot", c -> c.allowSnapshot(dir), dir));
    }
    return list;
  }

  Operation next() {
    entries.clear();
    entries.putAll(liveEntries(hadoop));
    if (oneIn(250)) return restart(oneIn(2));
    for (; ; ) {
      var op = switch (random.nextInt(32)) {
        case 0, 1, 2 -> mkdirs();
        case 3, 4, 5, 6 -> create(oneIn(4) ? file() : newPath());
        case 7 -> append(file());
        case 8 -> hadoop.writers.isEmpty() ? null : close(pick(new ArrayList<>(new TreeSet<>(hadoop.writers.keySet()))));
        case 9 -> truncate(file());
        case 10 -> concat(file());
        case 11, 12, 13, 14 -> renames ? rename(entry(), oneIn(3) ? entry() : newPath()) : null;
        case 15, 16 -> delete(entry());
        case 17, 18, 19 -> snapshots ? changeSnapshots() : null;
        case 20, 21, 22 -> changeAttribute(entry());
        case 23 -> acls ? changeAcl(entry()) : null;
        case 24 -> quotas ? setQuota(dir()) : null;
        case 25 -> policies ? changePolicy(entry()) : null;
        case 26 -> snapshots ? readSnapshots() : null;
        default -> read(snapshots && oneIn(4) ? snapshotPath() : entry());
      };
      if (op != null) return op;
    }
  }

  /** A restart must change nothing, so Hadoop's NameNode keeps running. */
  private static Operation restart(boolean kill) {
    return new Operation("admin", "restart", List.of(kill ? "from the edit log" : "from a checkpoint"), (server, client) -> {
      if (server instanceof Server.Redoubt redoubt) redoubt.restart(kill);
      return "ok";
    });
  }

  private Operation mkdirs() {
    String path = oneIn(100) ? join(dir(), pick("a:b", ".", "..")) : newPath();
    var mode = createMode();
    boolean parents = !oneIn(4) && !(acls && KnownDifferences.spoilsParents(mode));
    return call(userFor(path), "mkdirs", c -> c.mkdirs(path, mode, parents), path, describe(mode), parents);
  }

  private Operation create(String path) {
    String user = userFor(path), holder = user + random.nextInt(2);
    var flags = oneIn(20) ? EnumSet.of(CreateFlag.OVERWRITE) : oneIn(2) ? EnumSet.of(CreateFlag.CREATE) : EnumSet.of(CreateFlag.CREATE, CreateFlag.OVERWRITE);
    var mode = createMode();
    var lengths = blockLengths();
    boolean parents = !oneIn(4), close = !oneIn(8);
    boolean striped = mayBeStriped(path);
    short replication = striped ? 3 : replication();
    long blockSize = striped ? 1 << 20 : oneIn(10) ? 2048 : 1024; // at least one cell
    int number = writers++;
    var args = List.of(path, describe(mode), flags, parents, "replication " + replication, "block size " + blockSize,
        lengths, close ? "close" : "writer " + number);
    return new Operation(user, "create", args, (server, client) -> {
      var file = client.create(path, mode, holder, new EnumSetWritable<>(flags), parents, replication, blockSize,
          CryptoProtocolVersion.supported(), null, null);
      return write(new Writer(server, user, holder, path, file), lengths, close, number);
    });
  }

  private boolean mayBeStriped(String path) {
    var inode = hadoop.inode(path);
    if (inode != null && inode.isFile() && inode.asFile().isStriped()) return true;
    var xattrs = inode == null ? null : inode.getXAttrFeature();
    if (xattrs != null && xattrs.getXAttr(HdfsServerConstants.XATTR_ERASURECODING_POLICY) != null) return true;
    return !path.equals("/") && mayBeStriped(parent(path));
  }

  private static Object write(Writer writer, List<Integer> lengths, boolean close, int number) throws IOException {
    var steps = new LinkedHashMap<String, Object>();
    steps.put("open", writer.file);
    String added = writer.addBlocks(lengths);
    steps.put("addBlock", added);
    if (close || added.contains("Exception")) { // a stream is useless after an error
      steps.put("complete", writer.close());
    } else {
      writer.sync();
      writer.server.writers.put(number, writer);
    }
    return steps;
  }

  private Operation append(String path) {
    String user = userFor(path), holder = user + random.nextInt(2);
    var flags = oneIn(4) || KnownDifferences.hasShortInnerBlock(hadoop.inode(path))
        ? EnumSet.of(CreateFlag.APPEND, CreateFlag.NEW_BLOCK) : EnumSet.of(CreateFlag.APPEND);
    var lengths = blockLengths();
    boolean close = !oneIn(8);
    int number = writers++;
    return new Operation(user, "append", List.of(path, flags, lengths, close ? "close" : "writer " + number), (server, client) -> {
      var reopened = client.append(path, holder, new EnumSetWritable<>(flags));
      var writer = new Writer(server, user, holder, path, reopened.getFileStatus());
      writer.resume(reopened.getLastBlock());
      return write(writer, lengths, close, number);
    });
  }

  private Operation close(int number) {
    return new Operation(hadoop.writers.get(number).user, "complete", List.of("writer " + number), (server, client) -> {
      var writer = server.writers.remove(number);
      return writer != null && writer.close();
    });
  }

  private Operation truncate(String path) {
    var inode = hadoop.inode(path);
    long size = inode != null && inode.isFile() ? inode.asFile().computeFileSize() : 0;
    long length = oneIn(8) ? pick(-1L, size, size + 1) : oneIn(2) ? random.nextLong(size + 1) : random.nextLong(size + 1) / 1024 * 1024;
    return new Operation(userFor(path), "truncate", List.of(path, length), (server, client) -> {
      if (client.truncate(path, length, "truncator")) return true;
      for (int i = 0; !server.sendHeartbeat(); i++, Thread.sleep(5)) {
        if (i == 6000) return "the DataNode was never told to truncate";
      }
      return false;
    });
  }

  private Operation concat(String target) {
    var inode = hadoop.inode(target);
    var sources = new String[oneIn(4) ? 2 : 1];
    Arrays.setAll(sources, k -> path(i -> i.isFile() && i != inode && inode != null && i.getParent() == inode.getParent()));
    if (sources[0].equals("/a") && !oneIn(10)) return create(join(parent(target), name())); // it has no sibling yet
    return change(userFor(target), "concat", c -> c.concat(target, sources), target, List.of(sources));
  }

  private Operation rename(String src, String dst) {
    if (KnownDifferences.spoilsParentTime(hadoop.inode(src))) return null;
    if (oneIn(2)) return call(userFor(src), "rename", c -> c.rename(src, dst), src, dst);
    var option = pick(Options.Rename.NONE, Options.Rename.OVERWRITE, Options.Rename.OVERWRITE, Options.Rename.TO_TRASH);
    return change(userFor(src), "rename2", c -> c.rename2(src, dst, option), src, dst, option);
  }

  private Operation delete(String path) {
    boolean recursive = !oneIn(3);
    return call(userFor(path), "delete", c -> c.delete(path, recursive), path, recursive);
  }

  private Operation changeSnapshots() {
    String dir = path(Generator::isSnapshottable), other = dir(), old = snapshotOf(dir);
    String name = oneIn(30) ? pick(LONG_NAME, ".snapshot", "a/b", "a:b") : snapshotName();
    return switch (random.nextInt(12)) {
      case 0 -> change(mostlyAdmin(), "allowSnapshot", c -> c.allowSnapshot(other), other);
      case 1 -> change(mostlyAdmin(), "disallowSnapshot", c -> c.disallowSnapshot(dir), dir);
      case 2 -> change(userFor(dir), "renameSnapshot", c -> c.renameSnapshot(dir, old, name), dir, old, name);
      case 3, 4, 5 -> change(userFor(dir), "deleteSnapshot", c -> c.deleteSnapshot(dir, old), dir, old);
      default -> call(userFor(dir), "createSnapshot", c -> c.createSnapshot(dir, name), dir, name);
    };
  }

  private Operation changeAttribute(String path) {
    String user = userFor(path), file = file(), owner = oneIn(2) ? null : pick(USERS), group = owner != null && oneIn(2) ? null : pick(GROUPS);
    String xattr = oneIn(15) ? pick("system.s", "raw.r", "security.s") : pick(XATTRS), value = pick("", "x", "y");
    var flags = oneIn(3) ? EnumSet.of(pick(XAttrSetFlag.values())) : EnumSet.allOf(XAttrSetFlag.class);
    var mode = mode();
    long mtime = time(), atime = time();
    short replication = replication();
    return switch (random.nextInt(xattrs ? 11 : 6)) {
      case 0, 1 -> change(user, "setPermission", c -> c.setPermission(path, mode), path, describe(mode));
      case 2 -> change(user, "setOwner", c -> c.setOwner(path, owner, group), path, owner, group);
      case 3, 4 -> change(user, "setTimes", c -> c.setTimes(path, mtime, atime), path, mtime, atime);
      case 5 -> call(userFor(file), "setReplication", c -> c.setReplication(file, replication), file, replication);
      case 6 -> change(user, "removeXAttr", c -> c.removeXAttr(path, XAttrHelper.buildXAttr(xattr)), path, xattr);
      default -> change(user, "setXAttr", c -> c.setXAttr(path, XAttrHelper.buildXAttr(xattr, value.getBytes()), flags), path, xattr, value, flags);
    };
  }

  private Operation changeAcl(String path) {
    int kind = random.nextInt(8);
    var spec = new ArrayList<String>(kind == 0 && !oneIn(5) ? List.of("user::rwx", "group::r-x", "other::" + pick("r-x", "---")) : List.of());
    for (int i = random.nextInt(3); i >= 0; i--) {
      spec.add((oneIn(3) ? "default:" : "")
          + (oneIn(4) ? pick("user:", "group:", "mask:", "other:") : oneIn(2) ? "user:" + pick(USERS) : "group:" + pick(GROUPS))
          + (kind == 1 ? "" : ":" + pick(FsAction.values()).SYMBOL));
    }
    var acl = AclEntry.parseAclSpec(String.join(",", spec), kind != 1);
    String user = userFor(path);
    return switch (kind) {
      case 0 -> change(user, "setAcl", c -> c.setAcl(path, acl), path, acl);
      case 1 -> change(user, "removeAclEntries", c -> c.removeAclEntries(path, acl), path, acl);
      case 2 -> change(user, "removeAcl", c -> c.removeAcl(path), path);
      case 3 -> change(user, "removeDefaultAcl", c -> c.removeDefaultAcl(path), path);
      default -> change(user, "modifyAclEntries", c -> c.modifyAclEntries(path, acl), path, acl);
    };
  }

  private Operation setQuota(String dir) {
    var type = oneIn(4) ? pick(Server.STORAGE_TYPES) : null;
    long names = type != null ? KEEP : pick(KEEP, -1L, 1L + random.nextInt(20));
    long space = pick(type == null ? KEEP : 4096, -1L, 1024L * random.nextInt(30), 1024L * random.nextInt(30));
    return change(mostlyAdmin(), "setQuota", c -> c.setQuota(dir, names, space, type),
        dir, names == KEEP ? "keep" : names, space == KEEP ? "keep" : space, type);
  }

  private Operation changePolicy(String path) {
    String user = userFor(path), policy = oneIn(20) ? "NONE" : pick("HOT", "WARM", "COLD", "ONE_SSD", "ALL_SSD"), ec = pick("RS-6-3-1024k", "replication");
    return switch (random.nextInt(12)) {
      case 0 -> change(user, "setErasureCodingPolicy", c -> c.setErasureCodingPolicy(path, ec), path, ec);
      case 1 -> change(user, "unsetErasureCodingPolicy", c -> c.unsetErasureCodingPolicy(path), path);
      case 2 -> change(user, "unsetStoragePolicy", c -> c.unsetStoragePolicy(path), path);
      default -> change(user, "setStoragePolicy", c -> c.setStoragePolicy(path, policy), path, policy);
    };
  }

  private Operation readSnapshots() {
    String root = existing(oneIn(10) ? INode::isDirectory : Generator::isSnapshottable), child = join(root, name());
    if (!entries.containsKey(root) || entries.get(root).isFile()) return null;
    String dir = oneIn(3) && (entries.containsKey(child) ? entries.get(child).isDirectory() : isSnapshottable(entries.get(root))) ? child : root;
    return switch (random.nextInt(8)) {
      case 0 -> call(pick(USERS), "getSnapshottableDirListing", ClientProtocol::getSnapshottableDirListing);
      case 1 -> call(userFor(dir), "getSnapshotListing", c -> c.getSnapshotListing(dir), dir);
      default -> diff(userFor(dir), dir, oneIn(6) ? "" : snapshotOf(root), oneIn(2) ? "" : snapshotOf(root), oneIn(2));
    };
  }

  /** Hadoop's client asks for a diff in pages, unless one side is the current tree. */
  private static Operation diff(String user, String dir, String from, String to, boolean paged) {
    if (!paged || from.isEmpty() || to.isEmpty()) return call(user, "getSnapshotDiffReport", c -> c.getSnapshotDiffReport(dir, from, to), dir, from, to);
    return call(user, "getSnapshotDiffReportListing", c -> {
      var page = c.getSnapshotDiffReportListing(dir, from, to, new byte[0], -1);
      return new SnapshotDiffReportGenerator(dir, from, to, page.getIsFromEarlier(),
          new ArrayList<>(page.getModifyList()), page.getCreateList(), page.getDeleteList()).generateReport();
    }, dir, from, to);
  }

  private Operation read(String path) {
    String user = pick(USERS), xattr = pick(XATTRS), after = name();
    var access = pick(FsAction.values());
    return switch (random.nextInt(16)) {
      case 0 -> change(user, "checkAccess", c -> c.checkAccess(path, access), path, access);
      case 1 -> call(user, "listXAttrs", c -> c.listXAttrs(path), path);
      case 2 -> call(user, "getXAttrs", c -> c.getXAttrs(path, List.of(XAttrHelper.buildXAttr(xattr))), path, xattr);
      case 3 -> call(user, "getListing", c -> c.getListing(path, after.getBytes("UTF-8"), false), path, after);
      case 4 -> call(user, "isFileClosed", c -> c.isFileClosed(path), path);
      case 6 -> call(user, "getErasureCodingPolicy", c -> c.getErasureCodingPolicy(path), path);
      case 5 -> call(user, "getPreferredBlockSize", c -> c.getPreferredBlockSize(path), path);
      default -> pick(inspect(user, path, oneIn(3)));
    };
  }

  /** Returns the reads that together show an entry. */
  static List<Operation> inspect(String user, String path, boolean isFile) {
    var list = new ArrayList<>(List.of(call(user, "getFileInfo", c -> c.getFileInfo(path), path),
        call(user, "getAclStatus", c -> c.getAclStatus(path), path), call(user, "getXAttrs", c -> c.getXAttrs(path, null), path),
        call(user, "getStoragePolicy", c -> c.getStoragePolicy(path), path)));
    if (isFile) {
      list.add(call(user, "getBlockLocations", c -> c.getBlockLocations(path, 0, Long.MAX_VALUE), path));
    } else {
      list.add(call(user, "getListing", c -> c.getListing(path, HdfsFileStatus.EMPTY_NAME, false), path));
      list.add(call(user, "getContentSummary", c -> c.getContentSummary(path), path));
      list.add(call(user, "getQuotaUsage", c -> c.getQuotaUsage(path), path));
    }
    return list;
  }

  /** Returns the reads that show the whole tree, with all snapshots. */
  List<Operation> inspectTree() {
    var live = liveEntries(hadoop);
    var list = new ArrayList<>(List.of(call("admin", "getSnapshottableDirListing", ClientProtocol::getSnapshottableDirListing)));
    for (var part : List.of(live, snapshotEntries(live))) part.forEach((path, inode) -> list.addAll(inspect("admin", path, inode.isFile())));
    list.removeIf(op -> switch (op.name()) { // these would show nothing new
      case "getAclStatus" -> !acls;
      case "getXAttrs" -> !xattrs;
      case "getFileInfo", "getStoragePolicy" -> !op.arg(0).equals("/");
      case "getQuotaUsage" -> !live.containsKey(op.arg(0)) || !live.get(op.arg(0)).isQuotaSet();
      default -> false;
    });
    live.forEach((path, dir) -> {
      if (isSnapshottable(dir)) list.add(call("admin", "getSnapshotListing", c -> c.getSnapshotListing(path), path));
      for (var s : snapshotsOf(dir)) list.add(diff("admin", path, s.getRoot().getLocalName(), "", false));
    });
    return list;
  }
}
