import java.nio.charset.StandardCharsets;
import java.util.*;
import org.apache.hadoop.fs.*;
import org.apache.hadoop.fs.permission.AclStatus;
import org.apache.hadoop.hdfs.XAttrHelper;
import org.apache.hadoop.hdfs.protocol.*;
import org.apache.hadoop.ipc.RemoteException;

/**
 * A response as a list of fields, without what two NameNodes cannot have in common: IDs, readings
 * of the clock and the wording of errors. The fields of a listing's entry are named ENTRY/FIELD,
 * and those of the calls that write a file CALL:FIELD.
 */
class Result {
  final Map<String, String> fields = new LinkedHashMap<>();
  final String error, message; // null after a success

  Result(Object response) {
    error = response instanceof RemoteException e ? e.getClassName() : null;
    message = response instanceof RemoteException e ? String.valueOf(e.getMessage()).lines().findFirst().orElse("") : null;
    if (error == null) add("", response);
  }

  /** Returns the exception's class, or the value of a simple result. */
  String outcome() { return error != null ? error : fields.getOrDefault("value", "ok"); }

  private void put(String prefix, Object... namesAndValues) {
    for (int i = 0; i < namesAndValues.length; i += 2) fields.put(prefix + namesAndValues[i], String.valueOf(namesAndValues[i + 1]));
  }

  /** The generator sets only times that are far from the present. */
  private static Object time(long millis) { return Math.abs(millis - System.currentTimeMillis()) < 1L << 32 ? "now" : millis; }

  private static String text(byte[] bytes) { return bytes == null ? "" : new String(bytes, StandardCharsets.UTF_8); }

  private void add(String prefix, Object response) {
    if (response instanceof Map<?, ?> parts) {
      parts.forEach((name, part) -> add(name + ":", part));
    } else if (response instanceof HdfsFileStatus s) {
      var policy = s.getErasureCodingPolicy();
      put(prefix, "directory", s.isDirectory(), "mode", s.getPermission(), "owner", s.getOwner(), "group", s.getGroup(),
          "mtime", time(s.getModificationTime()), "atime", time(s.getAccessTime()), "length", s.getLen(), "replication", s.getReplication(),
          "blockSize", s.getBlockSize(), "children", s.getChildrenNum(), "policy", s.getStoragePolicy(), "ec", policy == null ? "" : policy.getName(),
          "hasAcl", ((FileStatus) s).hasAcl(), "snapshottable", s.isSnapshotEnabled());
    } else if (response instanceof DirectoryListing listing) {
      put(prefix, "names", Arrays.stream(listing.getPartialListing()).map(HdfsFileStatus::getLocalName).toList(), "remaining", listing.getRemainingEntries());
      for (var s : listing.getPartialListing()) add(s.getLocalName() + "/", s);
    } else if (response instanceof LocatedBlocks blocks) {
      put(prefix, "length", blocks.getFileLength(), "open", blocks.isUnderConstruction(), "lastComplete", blocks.isLastBlockComplete(),
          "blocks", blocks.getLocatedBlocks().stream().map(b -> b.getStartOffset() + "+" + b.getBlockSize()).toList());
    } else if (response instanceof QuotaUsage q) {
      put(prefix, "quota", q.getQuota(), "spaceQuota", q.getSpaceQuota(), "names", q.getFileAndDirectoryCount(), "space", q.getSpaceConsumed(),
          "typeQuotas", Server.STORAGE_TYPES.stream().map(q::getTypeQuota).toList(),
          "typeSpace", Server.STORAGE_TYPES.stream().map(q::getTypeConsumed).toList());
      if (q instanceof ContentSummary s) {
        put(prefix, "files", s.getFileCount(), "directories", s.getDirectoryCount(), "length", s.getLength(), "ec", s.getErasureCodingPolicy(),
            "liveFiles", s.getFileCount() - s.getSnapshotFileCount(), "liveDirectories", s.getDirectoryCount() - s.getSnapshotDirectoryCount(),
            "liveLength", s.getLength() - s.getSnapshotLength(), "snapshotSpace", s.getSnapshotSpaceConsumed());
      }
    } else if (response instanceof AclStatus acl) {
      put(prefix, "owner", acl.getOwner(), "group", acl.getGroup(), "mode", acl.getPermission(), "sticky", acl.isStickyBit(), "acl", acl.getEntries());
    } else if (response instanceof List<?> xattrs) {
      put(prefix, "xattrs", xattrs.stream().map(XAttr.class::cast).map(x -> XAttrHelper.getPrefixedName(x) + "=" + text(x.getValue())).sorted().toList());
    } else if (response instanceof SnapshotDiffReport diff) {
      put(prefix, "changes", String.join(", ", diff.getDiffList().stream().map(e -> e.toString().replace('\t', ' ')).sorted().toList()));
    } else if (response instanceof SnapshottableDirectoryStatus[] dirs) {
      put(prefix, "directories",
          Arrays.stream(dirs).map(d -> d.getFullPath() + " " + d.getSnapshotNumber() + " " + d.getDirStatus().getOwner()).sorted().toList());
    } else if (response instanceof SnapshotStatus[] snapshots) {
      put(prefix, "snapshots", Arrays.stream(snapshots).map(s -> s.getFullPath() + " " + s.getDirStatus().getPermission()).toList());
    } else if (response instanceof BlockStoragePolicy policy) {
      put(prefix, "policy", policy.getName());
    } else if (response instanceof ErasureCodingPolicy policy) {
      put(prefix, "ec", policy.getName());
    } else {
      put(prefix, "value", response);
    }
  }
}
