import java.io.*;
import java.net.URI;
import java.nio.charset.StandardCharsets;
import java.util.*;
import java.util.function.Predicate;
import org.apache.commons.io.FileUtils;
import org.apache.hadoop.conf.Configuration;
import org.apache.hadoop.crypto.CryptoProtocolVersion;
import org.apache.hadoop.fs.*;
import org.apache.hadoop.fs.permission.*;
import org.apache.hadoop.hdfs.*;
import org.apache.hadoop.hdfs.protocol.*;
import org.apache.hadoop.hdfs.protocol.HdfsConstants.SafeModeAction;
import org.apache.hadoop.hdfs.security.token.block.ExportedBlockKeys;
import org.apache.hadoop.hdfs.server.datanode.DataStorage;
import org.apache.hadoop.hdfs.server.namenode.EditLogFileOutputStream;
import org.apache.hadoop.hdfs.server.namenode.FSDirectory;
import org.apache.hadoop.hdfs.server.namenode.FSNamesystem;
import org.apache.hadoop.hdfs.server.namenode.NameNode;
import org.apache.hadoop.hdfs.server.namenode.NameNodeAdapter;
import org.apache.hadoop.hdfs.server.protocol.*;
import org.apache.hadoop.hdfs.util.StripedBlockUtil;
import org.apache.hadoop.io.EnumSetWritable;
import org.apache.hadoop.ipc.RemoteException;
import org.apache.hadoop.metrics2.lib.DefaultMetricsSystem;
import org.apache.hadoop.util.ExitUtil;
import org.apache.hadoop.util.VersionInfo;

/**
 * Builds random namespaces on Hadoop's NameNode, and dumps any NameNode's namespace through the
 * client protocol. It reads tab-separated commands from standard input, and responds to each with
 * "ok" or an error on one line:
 *
 * <pre>
 * build SEED DIR   writes the name directory DIR/name and its dump DIR/hadoop.txt, or
 *                  DIR/unloadable.txt if Hadoop cannot save, load or list its own namespace
 * dump URI FILE    writes one line for each entry, also of snapshots, and for each block
 * </pre>
 *
 * <p>The DataNodes are simulated, so blocks have lengths but no contents.
 */
public class RandomNamespace {
  static final long BLOCK_SIZE = 2 << 20;
  static final String[] NAMES = {"a", "b", "c", "d", "e", "f", "g", "h", "A", "a.b", "a b", "...", "%2F", "*?[", "<&\">",
    "back\\slash", "tab\t", "line\n", "\u00e9", "\u4e2d\u6587", "\ud83d\ude00", "\uff5e", "n".repeat(255)};
  static final String[] USERS = {"alice", "bob", "carol", "staff"};
  static final String[] EC_POLICIES = {"XOR-2-1-1024k", "RS-3-2-1024k"};
  static final StorageType[] STORAGE_TYPES = {StorageType.DISK, StorageType.SSD, StorageType.ARCHIVE};

  final Random random;
  final NameNode nameNode;
  final NamenodeProtocols server; // called directly, by the simulated DataNodes and to choose paths
  final ClientProtocol client;
  final Map<String, DatanodeRegistration> dataNodes = new TreeMap<>();
  final Map<String, String> replicaStorages = new HashMap<>(); // by DataNode UUID and block name
  final List<Writer> writers = new ArrayList<>();

  RandomNamespace(Random random, NameNode nameNode, ClientProtocol client) throws IOException {
    this.random = random;
    this.nameNode = nameNode;
    this.client = client;
    server = nameNode.getRpcServer();
    NameNodeAdapter.setLeasePeriod(nameNode.getNamesystem(), 1L << 40, 1L << 40); // no stall ends a lease
    for (int i = 1; i <= 5; i++) {
      var id = new DatanodeID("127.0.0.1", "localhost", "dn" + i, i, i, i, i);
      dataNodes.put("dn" + i, server.registerDatanode(new DatanodeRegistration(
          id, new DataStorage(server.versionRequest()), new ExportedBlockKeys(), VersionInfo.getVersion())));
    }
    sendHeartbeats();
    for (String policy : EC_POLICIES) client.enableErasureCodingPolicy(policy);
  }

  /** Sends a heartbeat for each DataNode, and finishes most of the truncations that it is sent. */
  void sendHeartbeats() throws IOException {
    for (var node : dataNodes.values()) {
      var reports = Arrays.stream(STORAGE_TYPES)
          .map(type -> new DatanodeStorage(node.getDatanodeUuid() + type, DatanodeStorage.State.NORMAL, type))
          .map(storage -> new StorageReport(storage, false, 1L << 40, 0, 1L << 40, 0, 0)).toArray(StorageReport[]::new);
      var response = server.sendHeartbeat(node, reports, 0, 0, 0, 0, 0, null, false, SlowPeerReports.EMPTY_REPORT, SlowDiskReports.EMPTY_REPORT);
      for (var command : response.getCommands()) {
        if (!(command instanceof BlockRecoveryCommand recovery)) continue;
        for (var b : recovery.getRecoveringBlocks()) {
          if (b.getNewBlock() == null || oneIn(8)) continue;
          var truncated = new Block(b.getNewBlock().getBlockId(), b.getNewBlock().getNumBytes(), b.getNewGenerationStamp());
          var storages = new ArrayList<String>();
          for (var at : b.getLocations()) {
            String storage = replicaStorages.get(at.getDatanodeUuid() + b.getBlock().getBlockName());
            reportReplica(at, storage, new Block(truncated));
            storages.add(storage);
          }
          var old = new ExtendedBlock(b.getBlock()); // a copy, as an RPC would make
          server.commitBlockSynchronization(old, truncated.getGenerationStamp(), truncated.getNumBytes(), true, false,
              b.getLocations(), storages.toArray(String[]::new));
        }
      }
    }
  }

  void reportReplica(DatanodeID node, String storage, Block b) throws IOException {
    replicaStorages.put(node.getDatanodeUuid() + b.getBlockName(), storage);
    ReceivedDeletedBlockInfo[] events = {new ReceivedDeletedBlockInfo(b, ReceivedDeletedBlockInfo.BlockStatus.RECEIVED_BLOCK, null)};
    server.blockReceivedAndDeleted(dataNodes.get(node.getDatanodeUuid()), nameNode.getNamesystem().getBlockPoolId(),
        new StorageReceivedDeletedBlocks[] {new StorageReceivedDeletedBlocks(new DatanodeStorage(storage), events)});
    nameNode.getNamesystem().getBlockManager().flushBlockOps();
  }

  /** Makes the NameNode calls of a client that writes a file. */
  class Writer {
    final String holder = "client" + random.nextInt(3);
    String path;
    HdfsFileStatus file;
    ExtendedBlock last;
    LocatedBlock pipeline; // null unless the last block is being written

    void create(String path) throws IOException {
      this.path = path;
      file = client.create(path, randomMode(), holder, new EnumSetWritable<>(EnumSet.of(CreateFlag.CREATE, CreateFlag.OVERWRITE)), true,
          randomReplication(), BLOCK_SIZE, CryptoProtocolVersion.supported(), oneIn(12) ? pick(EC_POLICIES) : null, null);
      write();
    }

    void append(String path) throws IOException {
      this.path = path;
      boolean newBlock = oneIn(3);
      var flags = EnumSet.of(CreateFlag.APPEND, newBlock ? CreateFlag.NEW_BLOCK : CreateFlag.APPEND);
      var reopened = client.append(path, holder, new EnumSetWritable<>(flags));
      file = reopened.getFileStatus();
      if (reopened.getLastBlock() != null) last = reopened.getLastBlock().getBlock();
      if (last != null && !newBlock) {
        pipeline = reopened.getLastBlock();
        var updated = new ExtendedBlock(last);
        updated.setGenerationStamp(client.updateBlockForPipeline(last, holder).getBlock().getGenerationStamp());
        client.updatePipeline(holder, last, updated, pipeline.getLocations(), pipeline.getStorageIDs());
        last = updated;
      }
      write();
    }

    /** Adds up to two blocks, and then closes the file or leaves it open for a later call. */
    void write() throws IOException {
      var policy = file.getErasureCodingPolicy();
      long capacity = BLOCK_SIZE * (policy == null ? 1 : policy.getNumDataUnits());
      for (int i = random.nextInt(3); i > 0; i--) {
        if (pipeline != null) last.setNumBytes(capacity);
        finishBlock();
        var added = client.addBlock(path, holder, last, null, file.getFileId(), null, null);
        if (oneIn(12)) {
          client.abandonBlock(added.getBlock(), file.getFileId(), path, holder);
          continue;
        }
        pipeline = added;
        last = added.getBlock();
      }
      if (pipeline != null) last.setNumBytes(Math.min(capacity, last.getNumBytes() + 1 + random.nextLong(capacity)));
      if (oneIn(5)) {
        if (pipeline != null && policy == null && oneIn(2)) client.fsync(path, file.getFileId(), holder, last.getNumBytes());
        writers.add(this);
        return;
      }
      finishBlock();
      client.complete(path, holder, last, file.getFileId());
    }

    void finishBlock() throws IOException {
      for (int i = 0; pipeline != null && i < pipeline.getLocations().length; i++) {
        var policy = file.getErasureCodingPolicy();
        var b = policy == null ? last : StripedBlockUtil.constructInternalBlock(last, policy, i);
        if (b.getNumBytes() > 0) reportReplica(pipeline.getLocations()[i], pipeline.getStorageIDs()[i], new Block(b.getLocalBlock()));
      }
      pipeline = null;
    }
  }

  boolean oneIn(int n) { return random.nextInt(n) == 0; }
  @SafeVarargs final <T> T pick(T... choices) { return choices[random.nextInt(choices.length)]; }
  FsPermission randomMode() { return new FsPermission((short) random.nextInt(02000)); }
  short randomReplication() { return (short) (1 + random.nextInt(4)); }
  static String join(String dir, String name) { return (dir.equals("/") ? "" : dir) + "/" + name; }

  /** Returns the path of a random matching entry, or a missing path if it finds none. */
  String pickPath(Predicate<HdfsFileStatus> matches) throws IOException {
    for (int attempt = 0; attempt < 20; attempt++) {
      String path = "/";
      var status = server.getFileInfo(path);
      while (status.getChildrenNum() > 0 && !(matches.test(status) && oneIn(path.equals("/") ? 25 : 2))) {
        status = pick(list(server, path).toArray(HdfsFileStatus[]::new));
        path = join(path, status.getLocalName());
      }
      if (matches.test(status)) return path;
    }
    return "/missing";
  }

  String pickEntry() throws IOException { return pickPath(s -> true); }
  String pickFile() throws IOException { return pickPath(s -> !s.isDirectory()); }
  String pickDir() throws IOException { return pickPath(HdfsFileStatus::isDirectory); }
  String pickSnapshottable() throws IOException { return pickPath(HdfsFileStatus::isSnapshotEnabled); }
  String pickNewPath() throws IOException { return join(pickDir(), pick(NAMES)); }
  String pickSnapshotName() { return pick("s0", "s1", "s2", "s3", "s \ud83d\ude00"); }

  /** Runs one random operation, which the NameNode may refuse. */
  void runOperation() throws IOException {
    switch (random.nextInt(40)) {
      case 0, 1, 2, 3 -> client.mkdirs(pickNewPath() + (oneIn(3) ? "/" + pick(NAMES) : ""), randomMode(), true);
      case 4, 5, 6, 7, 8, 9 -> new Writer().create(oneIn(8) ? pickFile() : pickNewPath());
      case 10, 11 -> new Writer().append(pickFile());
      case 12 -> { if (!writers.isEmpty()) writers.remove(random.nextInt(writers.size())).write(); }
      case 13, 14 -> truncate(pickFile());
      case 15 -> concat(pickDir());
      case 16, 17, 18 -> client.rename(pickEntry(), oneIn(4) ? pickDir() : pickNewPath());
      case 19, 20, 21 -> client.rename2(pickEntry(), pickNewPath(), Options.Rename.NONE);
      case 22 -> client.rename2(pickFile(), pickFile(), Options.Rename.OVERWRITE);
      case 23, 24 -> client.delete(pickEntry(), true);
      case 25 -> { if (oneIn(4)) client.disallowSnapshot(pickSnapshottable()); else client.allowSnapshot(pickDir()); }
      case 26, 27, 28 -> client.createSnapshot(pickSnapshottable(), pickSnapshotName());
      case 29, 30 -> client.deleteSnapshot(pickSnapshottable(), pickSnapshotName());
      case 31 -> client.renameSnapshot(pickSnapshottable(), pickSnapshotName(), pickSnapshotName());
      default -> changeAttribute();
    }
  }

  void changeAttribute() throws IOException {
    String acl = pick("user:", "group:") + pick(USERS) + pick(":r--", ":rwx", ":---");
    String xattr = pick("user.a", "user.\u00e9", "trusted.b");
    switch (random.nextInt(16)) {
      case 0 -> client.setPermission(pickEntry(), randomMode());
      case 1 -> client.setOwner(pickEntry(), oneIn(3) ? null : pick(USERS), pick(USERS));
      case 2 -> client.setTimes(pickEntry(), pick(-1L, random.nextLong(1L << 41)), pick(-1L, random.nextLong(1L << 41)));
      case 3 -> client.setReplication(pickFile(), randomReplication());
      case 4 -> client.modifyAclEntries(pickEntry(), AclEntry.parseAclSpec(acl, true));
      case 5 -> client.modifyAclEntries(pickDir(), AclEntry.parseAclSpec("default:" + acl, true));
      case 6 -> { if (oneIn(2)) client.removeAcl(pickEntry()); else client.removeDefaultAcl(pickDir()); }
      case 7, 8 -> {
        byte[] value = new byte[random.nextInt(4)];
        random.nextBytes(value);
        client.setXAttr(pickEntry(), XAttrHelper.buildXAttr(xattr, value), EnumSet.allOf(XAttrSetFlag.class));
      }
      case 9 -> client.removeXAttr(pickEntry(), XAttrHelper.buildXAttr(xattr));
      case 10 -> {
        String dir = pickDir(); // a restart of Hadoop forgets that the root's name quota was cleared
        client.setQuota(dir, pick(dir.equals("/") ? 3000L : -1L, 1000L, 2000L), pick(-1L, 1L << 40), null);
      }
      case 11 -> client.setQuota(pickDir(), HdfsConstants.QUOTA_DONT_SET, pick(-1L, 1L << 39), pick(STORAGE_TYPES));
      case 12 -> client.setStoragePolicy(pickEntry(), pick("HOT", "WARM", "COLD", "ONE_SSD", "ALL_SSD"));
      case 13 -> client.unsetStoragePolicy(pickEntry());
      case 14 -> client.setErasureCodingPolicy(pickDir(), oneIn(3) ? "replication" : pick(EC_POLICIES));
      default -> client.unsetErasureCodingPolicy(pickDir());
    }
  }

  void truncate(String path) throws IOException {
    long length = random.nextLong(client.getBlockLocations(path, 0, 1).getFileLength() + 1);
    client.truncate(path, oneIn(3) ? length - length % BLOCK_SIZE : length, "truncator");
    sendHeartbeats();
  }

  void concat(String dir) throws IOException {
    if (server.getFileInfo(dir) == null) return;
    var files = new ArrayList<String>();
    for (var s : list(server, dir)) if (s.getLen() > 0) files.add(join(dir, s.getLocalName()));
    Collections.shuffle(files, random);
    String source = join(dir, "part"); // a new file, because a source must not be in a snapshot
    new Writer().create(source);
    if (!files.isEmpty()) client.concat(files.get(0), new String[] {source});
  }

  /** Runs the workload, with a checkpoint at a random point or at the end. */
  void runWorkload() throws IOException {
    for (String dir : List.of("/a/a", "/b/a", "/c/a")) client.mkdirs(dir, randomMode(), true);
    for (String dir : oneIn(5) ? List.of("/") : List.of("/a", "/b")) client.allowSnapshot(dir);
    int count = 50 + random.nextInt(300), checkpoint = oneIn(5) ? count - 1 : random.nextInt(count), refused = 0;
    for (int i = 0; i < count; i++) {
      try {
        runOperation();
      } catch (RemoteException e) {
        refused++;
      }
      if (oneIn(150)) client.rollEdits();
      if (i == checkpoint) {
        client.setSafeMode(SafeModeAction.SAFEMODE_ENTER, false);
        client.saveNamespace(0, 0);
        client.setSafeMode(SafeModeAction.SAFEMODE_LEAVE, false);
      }
    }
    if (refused > count * 2 / 3) throw new IOException(refused + " of " + count + " operations were refused");
  }

  static final Configuration defaults = new HdfsConfiguration();

  static void build(long seed, File dir) throws IOException {
    var random = new Random(new SplittableRandom(seed).nextLong());
    var work = new File(dir, "work");
    var conf = new Configuration(defaults);
    conf.set("dfs.namenode.name.dir", work.toURI().toString());
    conf.setBoolean("dfs.image.compress", random.nextInt(4) == 0);
    if (random.nextInt(4) == 0) {
      conf.setBoolean("dfs.namenode.snapshot.capture.openfiles", true);
      FileUtils.touch(new File(dir, "capture-open-files"));
    }
    NameNode.format(new Configuration(conf));
    var nameNode = new NameNode(new Configuration(conf));
    try (var client = new DFSClient(nameNode.getNameNodeAddress(), conf)) {
      new RandomNamespace(random, nameNode, client.getNamenode()).runWorkload();
      nameNode.getFSImage().getEditLog().logSync();
      FileUtils.copyDirectory(new File(work, "current"), new File(dir, "name/current")); // as after a kill
    } catch (RemoteException e) {
      // saveNamespace exits if it finds the namespace corrupt.
      if (!e.getClassName().equals(ExitUtil.ExitException.class.getName())) throw e;
      FileUtils.write(new File(dir, "unloadable.txt"), e.toString(), StandardCharsets.UTF_8);
      return;
    } finally {
      nameNode.stop();
    }
    // Dump after a restart, because Hadoop does not log everything that it shows, such as some times.
    try {
      nameNode = new NameNode(new Configuration(conf));
    } catch (IOException e) {
      FileUtils.write(new File(dir, "unloadable.txt"), e.toString(), StandardCharsets.UTF_8);
      return;
    }
    try {
      dump(DFSUtilClient.getNNUri(nameNode.getNameNodeAddress()), nameNode.getNamesystem(), new File(dir, "hadoop.txt"));
    } catch (IOException e) {
      FileUtils.write(new File(dir, "unloadable.txt"), e.toString(), StandardCharsets.UTF_8);
    } finally {
      nameNode.stop();
    }
    FileUtils.deleteDirectory(work);
  }

  static List<HdfsFileStatus> list(ClientProtocol nn, String dir) throws IOException {
    var listing = nn.getListing(dir, HdfsFileStatus.EMPTY_NAME, false);
    if (listing == null || listing.hasMore()) throw new IOException("cannot list " + dir + " in one call");
    return List.of(listing.getPartialListing());
  }

  static String quote(String path) { return '"' + path.replace("\n", "\\n").replace("\t", "\\t").replace("n".repeat(255), "n{255}") + '"'; }

  /** Dumps a namespace. hadoop is null for Redoubt. */
  static void dump(URI uri, FSNamesystem hadoop, File file) throws IOException {
    var out = new StringBuilder();
    try (var client = new DFSClient(uri, defaults)) {
      var nn = client.getNamenode();
      nn.setSafeMode(SafeModeAction.SAFEMODE_LEAVE, false); // no DataNode will report
      dumpTree(nn, hadoop, "/", nn.getFileInfo("/"), out);
      var snapshottable = new TreeSet<String>();
      for (var dir : Objects.requireNonNullElse(nn.getSnapshottableDirListing(), new SnapshottableDirectoryStatus[0])) {
        snapshottable.add(dir.getFullPath().toUri().getPath());
      }
      for (String dir : snapshottable) {
        out.append(quote(dir) + " snapshottable\n");
        String snapshots = join(dir, ".snapshot");
        for (var s : list(nn, snapshots)) dumpTree(nn, hadoop, join(snapshots, s.getLocalName()), s, out);
      }
      for (var open = client.listOpenFiles("/"); open.hasNext(); ) {
        var f = open.next();
        var status = nn.getFileInfo(f.getFilePath());
        if (status == null || status.getFileId() != f.getId()) continue; // deleted, but in a snapshot
        out.append(quote(f.getFilePath()) + " lease\tholder=" + f.getClientName() + "\tmachine=" + f.getClientMachine() + "\n");
      }
    }
    FileUtils.write(file, out, StandardCharsets.UTF_8);
  }

  static boolean exists(FSNamesystem hadoop, ExtendedBlock b) {
    var stored = hadoop.getBlockManager().getStoredBlock(b.getLocalBlock());
    return stored != null && stored.getGenerationStamp() == b.getGenerationStamp();
  }

  /** Fails if Hadoop has miscounted a directory's children in a snapshot, so that it lists only some. */
  static void checkChildCount(FSNamesystem hadoop, String dir) throws IOException {
    var inodes = hadoop.getFSDirectory().getINodesInPath(dir, FSDirectory.DirOp.READ);
    var children = inodes.getLastINode().asDirectory().getChildrenList(inodes.getPathSnapshotId());
    int count = 0;
    for (var child : children) count++;
    if (count != children.size()) throw new IOException(dir + " lists " + children.size() + " of its " + count + " children");
  }

  static void dumpTree(ClientProtocol nn, FSNamesystem hadoop, String path, HdfsFileStatus s, StringBuilder out) throws IOException {
    var xattrs = new TreeSet<String>();
    for (XAttr x : nn.getXAttrs(path, null)) {
      xattrs.add(XAttrHelper.getPrefixedName(x) + ":" + (x.getValue() == null ? "" : HexFormat.of().formatHex(x.getValue())));
    }
    // For these three fields, Hadoop's listings contradict its getFileInfo.
    var info = nn.getFileInfo(path);
    var policy = info.getErasureCodingPolicy();
    String fromInfo = "policy=" + info.getStoragePolicy() + "\tec=" + (policy == null ? "" : policy.getName()) + "\tchildren=" + info.getChildrenNum();
    out.append(String.join("\t", quote(path), "id=" + s.getFileId(), "mode=" + s.getPermission(), "owner=" + s.getOwner(),
        "group=" + s.getGroup(), "mtime=" + s.getModificationTime(), "atime=" + s.getAccessTime(), fromInfo,
        "acl=" + nn.getAclStatus(path).getEntries(), "xattrs=" + xattrs));
    if (s.isDirectory()) {
      if (hadoop != null) checkChildCount(hadoop, path);
      if (!path.contains("/.snapshot/")) {
        var quota = nn.getQuotaUsage(path);
        out.append("\tquota=" + quota.getQuota() + "," + quota.getSpaceQuota());
        for (var type : STORAGE_TYPES) out.append("," + quota.getTypeQuota(type));
      }
      out.append("\n");
      for (var child : list(nn, path)) dumpTree(nn, hadoop, join(path, child.getLocalName()), child, out);
      return;
    }
    var blocks = locateBlocks(nn, path);
    var byOffset = new TreeMap<Long, ExtendedBlock>();
    if (blocks.isUnderConstruction() && blocks.getLastLocatedBlock() != null) {
      byOffset.put(blocks.getLastLocatedBlock().getStartOffset(), blocks.getLastLocatedBlock().getBlock());
    }
    for (var b : blocks.getLocatedBlocks()) byOffset.put(b.getStartOffset(), b.getBlock());
    var last = byOffset.lastEntry();
    var stored = hadoop == null || last == null ? null : hadoop.getBlockManager().getStoredBlock(last.getValue().getLocalBlock());
    var truncating = stored == null || stored.isComplete() ? null : stored.getUnderConstructionFeature().getTruncateBlock();
    // While a truncation is pending, Redoubt already shows the new length, and still the old block.
    long fileLength = truncating == null ? s.getLen() : Math.min(s.getLen(), last.getKey() + truncating.getNumBytes());
    if (truncating != null && truncating.getBlockId() != stored.getBlockId()) {
      byOffset.put(last.getKey(), new ExtendedBlock(last.getValue().getBlockPoolId(), truncating));
    }
    out.append("\tlength=" + fileLength + "\treplication=" + s.getReplication() + "\tblocksize=" + s.getBlockSize()
        + "\topen=" + blocks.isUnderConstruction() + "\n");
    // After a rename, Hadoop may delete or truncate a block that a snapshot still lists.
    if (hadoop != null && path.contains("/.snapshot/") && !byOffset.values().stream().allMatch(b -> exists(hadoop, b))) {
      out.append(quote(path) + " has a block that does not exist\n");
    }
    byOffset.forEach((offset, b) -> {
      // A block may have grown since a snapshot. Readers stop at the file's length.
      long length = Math.min(b.getNumBytes(), fileLength - offset);
      if (length <= 0 && !blocks.isUnderConstruction()) return;
      out.append(quote(path) + " block at " + offset + "\tblock=" + b.getBlockPoolId() + ":" + b.getBlockId()
          + "\tstamp=" + b.getGenerationStamp() + "\tbytes=" + length + "\n");
    });
  }

  /** Without DataNodes, Redoubt refuses to open a file whose last block may have flushed bytes. */
  static LocatedBlocks locateBlocks(ClientProtocol nn, String path) throws IOException {
    try {
      return nn.getBlockLocations(path, 0, Long.MAX_VALUE);
    } catch (RemoteException e) {
      if (!e.getMessage().matches("(?s)(Zero blocklocations|Cannot obtain block length) .*")) throw e;
      return nn.getLocatedFileInfo(path, false).getLocatedBlocks();
    }
  }

  public static void main(String[] args) throws IOException {
    PrintStream responses = System.out;
    System.setOut(System.err);
    org.apache.log4j.LogManager.getRootLogger().setLevel(org.apache.log4j.Level.ERROR);
    ExitUtil.disableSystemExit();
    DefaultMetricsSystem.setMiniClusterMode(true);
    EditLogFileOutputStream.setShouldSkipFsyncForTesting(true);
    Map.of("fs.defaultFS", "hdfs://127.0.0.1:0", "dfs.namenode.http-address", "127.0.0.1:0",
        "dfs.namenode.safemode.threshold-pct", "0", "dfs.namenode.safemode.extension", "0",
        "dfs.namenode.accesstime.precision", "" + (1L << 50), // reads change nothing
        "dfs.namenode.redundancy.interval.seconds", "3600", "dfs.namenode.stale.datanode.interval", "3600000",
        "dfs.namenode.handler.count", "1", "dfs.namenode.edits.asynclogging", "false",
        "dfs.namenode.top.enabled", "false").forEach(defaults::set);
    defaults.set("dfs.namenode.heartbeat.recheck-interval", "3600000"); // no stall makes a DataNode dead
    defaults.set("ipc.client.rpc-timeout.ms", "0");
    responses.println("ready");
    var in = new BufferedReader(new InputStreamReader(System.in));
    for (String line; (line = in.readLine()) != null; ) {
      String[] words = line.split("\t");
      try {
        if (words[0].equals("build")) build(Long.parseLong(words[1]), new File(words[2]));
        else dump(URI.create(words[1]), null, new File(words[2]));
        responses.println("ok");
      } catch (IOException | RuntimeException e) {
        e.printStackTrace();
        responses.println(e.toString().replace('\n', ' '));
      }
    }
    System.exit(0);
  }
}
