import java.io.IOException;
import java.util.*;
import java.util.function.Predicate;
import java.util.regex.Pattern;
import org.apache.hadoop.fs.permission.*;
import org.apache.hadoop.hdfs.server.namenode.*;
import org.apache.hadoop.hdfs.server.namenode.snapshot.Snapshot;

/**
 * Recognizes the differences that docs/reference/differences.md lists. Wherever possible, a rule
 * requires that Redoubt's result is one that Hadoop itself gives at another time or in another call.
 */
class KnownDifferences {
  private static final String DENIED = "org.apache.hadoop.security.AccessControlException";
  private static final String MISCOUNTED = "a summary miscounts renamed or truncated files in snapshots";
  private static final String TWO_REASONS = "a call is invalid for two reasons";
  private static final String ROOT = "the root always counts as snapshottable";

  private final Server.Hadoop hadoop;
  private final SnapshotModel snapshots;
  private boolean hasChangedPolicies, hadRenamed;

  KnownDifferences(Server.Hadoop hadoop) {
    this.hadoop = hadoop;
    snapshots = new SnapshotModel(hadoop);
  }

  /** Takes note of a change that Hadoop has made. */
  void observe(Operation op) throws IOException, InterruptedException {
    hasChangedPolicies |= op.name().equals("setStoragePolicy");
    hadRenamed |= op.name().startsWith("rename") && hasRenamed(hadoop.inode("/"));
    if (op.name().equals("createSnapshot")) snapshots.record(op.arg(0), op.arg(1));
  }

  /** Returns the reason for a difference, or null if it is unknown. */
  String explain(Difference d) throws IOException, InterruptedException {
    if (d.op().args().isEmpty()) return null;
    if (d.field().equals("outcome") || d.field().equals("addBlock:value")) return explainOutcome(d);
    String name = d.op().name(), path = d.op().arg(0), field = d.field(), ours = d.valueIn(d.redoubt());
    if (field.equals("snapshottable") && path.equals("/")) return ROOT;
    if (name.startsWith("getSnapshotDiff")) {
      return ours.equals(snapshots.diff(path, d.op().arg(1), d.op().arg(2))) ? "a diff contradicts the snapshots" : null;
    }
    var first = snapshots.firstResult(name, path);
    if (has(first, field, ours) || first == null && snapshots.hasChanged(path)) return "a snapshot changes";
    if (field.endsWith("policy") && path.contains("/.snapshot/")) { // what a snapshot inherits from outside is not part of it
      String outside = Generator.parent(path.substring(0, path.indexOf("/.snapshot/") + 1).replaceFirst("(.)/$", "$1"));
      if (has(ask("admin", name.equals("getStoragePolicy") ? name : "getFileInfo", outside), "policy", ours)) return "a snapshot changes";
    }
    if (name.equals("getListing") && field.contains("/")) {
      String[] parts = field.split("/");
      String child = parts[0].isEmpty() ? path : Generator.join(path, parts[0]);
      if (has(ask("admin", "getFileInfo", child), parts[1], ours) || has(snapshots.firstResult("getFileInfo", child), parts[1], ours)) {
        return "a listing contradicts getFileInfo";
      }
    }
    if (field.equals("typeQuotas") && d.valueIn(d.hadoop()).equals("[-1, -1, -1]") && ours.replace("0", "-1").equals("[-1, -1, -1]")) {
      return "a storage type quota of 0 is not shown";
    }
    if (name.equals("getContentSummary") && field.equals("ec") && (!ours.isEmpty() || path.contains("/.snapshot/"))) {
      for (var status : Arrays.asList(ask("admin", "getFileInfo", path), snapshots.firstResult("getFileInfo", path))) {
        if (has(status, "ec", ours) || ours.equals("replication") && has(status, "ec", "")) return "a summary has the wrong erasure coding policy";
      }
    }
    if (name.equals("getQuotaUsage") && (path.contains("/.snapshot/") || hasRenamed(hadoop.inode(path)))
        && (has(ask("admin", "getContentSummary", path), field, ours) || has(snapshots.firstResult("getContentSummary", path), field, ours))) {
      return "getQuotaUsage contradicts getContentSummary";
    }
    return name.matches("getContentSummary|getQuotaUsage") ? explainUsage(d) : null;
  }

  private String explainUsage(Difference d) {
    String path = d.op().arg(0), field = d.field();
    var dir = hadoop.inode(path) instanceof Snapshot.Root root ? root.getParent() : hadoop.inode(path);
    var live = new HashSet<>(Generator.liveEntries(hadoop).values());
    boolean inSnapshot = path.contains("/.snapshot/"), isSpace = field.matches("space|typeSpace|snapshotSpace");
    if (field.equals("typeQuotas") && inSnapshot && !live.contains(dir) && d.valueIn(d.redoubt()).equals("[-1, -1, -1]")) {
      return "a deleted directory has no storage type quotas";
    }
    if (field.equals("typeSpace") && hasChangedPolicies && (inSnapshot || anyBelow(dir, i -> i.isReference() || !live.contains(i)))) {
      return "the contents of snapshots count under the current storage policies";
    }
    if ((isSpace || field.matches("length|liveLength")) && anyBelow(dir, i -> hasOpenBlock(i) && (inSnapshot || !live.contains(i)))) {
      return "a snapshot's open file counts with its whole last block";
    }
    if (isSpace && anyBelow(dir, i -> i.isFile() && hasChangedLayout(i.asFile()) && (inSnapshot || hadRenamed || !live.contains(i)))) return MISCOUNTED;
    // The fields whose names start with "live" must agree even then.
    return field.matches("names|files|directories|length|space|typeSpace|snapshotSpace") && hasRenamed(dir) ? MISCOUNTED : null;
  }

  private String explainOutcome(Difference d) throws IOException, InterruptedException {
    String name = d.op().name(), path = d.op().arg(0), user = d.op().user(), theirs = d.valueIn(d.hadoop()), ours = d.valueIn(d.redoubt());
    if (name.equals("rename") && path.equals("/") && theirs.endsWith("NullPointerException")) return "renaming the root throws NullPointerException";
    if (ours.endsWith("InvalidPathException") && d.op().args().toString().contains("/.snapshot/a:b")) return "a snapshot has an invalid name";
    if (name.equals("isFileClosed") && path.contains("/.snapshot/") && theirs.equals("false") && ours.equals("true")) {
      return "isFileClosed contradicts getBlockLocations in a snapshot";
    }
    if (theirs.matches("java.lang.(IllegalState|NullPointer|ArrayIndexOutOfBounds)Exception") && hadRenamed) return "an internal error follows a rename in a snapshot";
    if (name.startsWith("rename") && d.hadoop().error != null && d.hadoop().message.contains(" and / is a descent of")
        && !Generator.isSnapshottable(hadoop.inode("/"))) {
      return ROOT;
    }
    if (snapshots.hasChanged(path) || name.startsWith("rename") && snapshots.hasChanged(d.op().arg(1))) return "a snapshot changes";
    if (name.equals("append") && d.hadoop().error != null && theirs.contains("Quota") && d.op().args().get(1).toString().contains("NEW_BLOCK")) {
      return "an append to a new block needs quota for the old one";
    }
    if (name.matches("mkdirs|create|rename2?") && theirs.matches(".*(Quota.*|Snapshot)Exception") && d.redoubt().error != null) {
      String created = d.op().arg(name.startsWith("rename") ? 1 : 0) + "/"; // Redoubt checks all new names first
      if (ours.contains("TooLong") && created.contains(Generator.LONG_NAME) || ours.contains("IllegalArgument") && created.contains("/.snapshot/")) {
        return TWO_REASONS;
      }
    }
    if (name.equals("concat") && d.hadoop().error != null && d.op().args().get(1) instanceof List<?> sources && sources.size() == 2
        && ours.equals(Generator.change(user, name, c -> c.concat(path, new String[] {(String) sources.get(1)})).sendTo(hadoop).error)) {
      return TWO_REASONS;
    }
    if (d.op().isRead() && theirs.equals(DENIED) && d.hadoop().message.contains("sticky bit")) return "the sticky bit denies a read";
    if ((theirs.equals(DENIED) || ours.equals(DENIED))
        && d.op().args().stream().anyMatch(arg -> usesLatestSnapshot(name.startsWith("getSnapshotDiff") && "".equals(arg) ? path + "/.snapshot" : "" + arg))) {
      return ".snapshot has the permissions of the latest snapshot";
    }
    if ((theirs + ours).contains("Quota")) return explainQuota(d);
    if (ours.equals(DENIED)) {
      if (name.matches("getBlockLocations|getSnapshotListing") && d.hadoop().error != null && DENIED.equals(ask(user, "getFileInfo", path).error)) {
        return "a read skips the search permission";
      }
      if (name.equals("rename2") && d.redoubt().message.contains("sticky bit: user=" + user + ", path=\"" + d.op().arg(1) + '"')) {
        return "overwriting ignores the sticky bit";
      }
      var unreadable = Pattern.compile("access=READ, inode=\"(.*)\"").matcher(d.redoubt().message);
      if (name.startsWith("getSnapshotDiff") && unreadable.find()
          && (!unreadable.group(1).contains("/.snapshot/") && d.op().args().contains("") || !Generator.isSnapshottable(hadoop.inode(path)))
          && DENIED.equals(Generator.change(user, "", c -> c.checkAccess(unreadable.group(1), FsAction.READ)).sendTo(hadoop).error)) {
        return "a diff skips the read permission";
      }
    }
    return null;
  }

  /** Explains why only one NameNode finds that a quota is exceeded, or why they name different ones. */
  private String explainQuota(Difference d) {
    boolean isRename = d.op().name().startsWith("rename"), onHadoop = d.valueIn(d.hadoop()).contains("Quota");
    var live = new HashSet<>(Generator.liveEntries(hadoop).values()); // inodes are equal if their IDs are
    Predicate<INode> isCountedDifferently = i -> i.isReference() || i.isFile() && hasChangedLayout(i.asFile());
    var source = isRename ? Optional.ofNullable(hadoop.inode(d.op().arg(0))).orElse(hadoop.inode(d.op().arg(1))) : null;
    for (var dir = source == null || !onHadoop ? null : source.getParent(); dir != null; dir = dir.getParent()) {
      if (d.hadoop().message.contains(" " + dir.getFullPathName() + " is exceeded")) return "a rename needs quota in a directory that it does not leave";
    }
    if (d.op().name().matches("append|truncate|concat") && String.valueOf(d.hadoop().error).contains("ByStorageType")
        && hadoop.inode(d.op().arg(0)).getStoragePolicyID() == 0) {
      return "a file without a storage policy needs quota for DISK";
    }
    if (anyBelow(source, isCountedDifferently.or(i -> !live.contains(i)))) return "quotas count the contents of snapshots differently";
    for (String path = d.op().arg(isRename ? 1 : 0); ; path = Generator.parent(path)) {
      var dir = hadoop.inode(path);
      if (dir != null && dir.isDirectory() && hasLimit(dir)
          && (anyBelow(dir, isCountedDifferently)
              || onHadoop && !Generator.isSnapshottable(dir) && isInSnapshot(dir) && anyBelow(dir, i -> !live.contains(i)))) {
        return "quotas count the contents of snapshots differently";
      }
      if (path.equals("/")) return null;
    }
  }

  private static boolean hasLimit(INode dir) {
    var quota = dir.getQuotaCounts();
    return quota.getNameSpace() >= 0 && quota.getNameSpace() < Long.MAX_VALUE || quota.getStorageSpace() >= 0 || quota.anyTypeSpaceCountGreaterOrEqual(0);
  }

  private static boolean isInSnapshot(INode inode) {
    for (var dir = inode.getParent(); dir != null; dir = dir.getParent()) {
      if (dir.isWithSnapshot() && inode.isInLatestSnapshot(dir.getDiffs().getLastSnapshotId())) return true;
    }
    return false;
  }

  /** Reports whether a snapshot has the file with truncated blocks or with a higher replication factor. */
  private static boolean hasChangedLayout(INodeFile file) {
    if (!file.isWithSnapshot()) return false;
    for (var diff : file.getDiffs()) if (diff.getBlocks() != null) return true;
    return file.getPreferredBlockReplication() != file.getFileReplication() && !file.isStriped();
  }

  /** Reports whether a path names no snapshot in .snapshot, and the permissions above it have changed since the latest one. */
  private boolean usesLatestSnapshot(String path) {
    String[] parts = (path + "/").split("/+\\.snapshot/", 2);
    String dir = parts[0].isEmpty() ? "/" : parts[0];
    var inode = hadoop.inode(dir);
    if (parts.length < 2 || !Generator.isSnapshottable(inode) || snapshots.find(dir, parts[1].replaceFirst("/.*", "")) != null) return false;
    int latest = inode.asDirectory().getDiffs().getLastSnapshotId();
    var then = inode.getSnapshotINode(latest);
    return then.getPermissionLong() != inode.getPermissionLong() || then.getAclFeature() != inode.getAclFeature();
  }

  private static boolean hasOpenBlock(INode inode) {
    return inode.isFile() && Arrays.stream(inode.asFile().getBlocks()).anyMatch(b -> !b.isComplete());
  }

  private static boolean has(Result result, String field, String value) { return result != null && value.equals(result.fields.get(field)); }

  /** Sends a read to Hadoop alone. */
  private Result ask(String user, String operation, String path) throws IOException, InterruptedException {
    return Generator.inspect(user, path, false).stream().filter(op -> op.name().equals(operation)).findFirst().orElseThrow().sendTo(hadoop);
  }

  /** Below a default ACL, Hadoop's mkdirs gives missing parents this mode, with its sticky bit and without u+wx. */
  static boolean spoilsParents(FsPermission mode) { return mode.getUnmasked() != null && (mode.getUnmasked().toShort() & 01300) != 0300; }

  /** If an inode's modification time is in the future, Hadoop's rename gives it to the new parent. */
  static boolean spoilsParentTime(INode inode) { return inode != null && inode.getModificationTime() > System.currentTimeMillis() + 60_000; }

  /** Redoubt's append pads the last block of such a file, or starts a new one. */
  static boolean hasShortInnerBlock(INode inode) {
    if (inode == null || !inode.isFile()) return false;
    var blocks = inode.asFile().getBlocks();
    return Arrays.stream(blocks).limit(Math.max(0, blocks.length - 1)).anyMatch(b -> b.getNumBytes() < inode.asFile().getPreferredBlockSize());
  }

  /** Reports whether a subtree has an inode that was renamed while it was in a snapshot. */
  private static boolean hasRenamed(INode inode) { return anyBelow(inode, INode::isReference); }

  /** Reports whether an inode of a subtree matches, including those that only snapshots contain. */
  private static boolean anyBelow(INode inode, Predicate<INode> matches) {
    if (inode == null || matches.test(inode)) return inode != null;
    if (!inode.isDirectory()) return false;
    var dir = inode.asDirectory();
    Set<INode> children = Collections.newSetFromMap(new IdentityHashMap<>());
    dir.getChildrenList(Snapshot.CURRENT_STATE_ID).forEach(children::add);
    if (dir.isWithSnapshot()) for (var diff : dir.getDiffs()) dir.getChildrenList(diff.getSnapshotId()).forEach(children::add);
    return children.stream().anyMatch(child -> anyBelow(child, matches));
  }
}
