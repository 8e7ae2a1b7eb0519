import java.io.IOException;
import java.util.List;
import org.apache.hadoop.hdfs.protocol.*;
import org.apache.hadoop.hdfs.server.common.HdfsServerConstants.ReplicaState;
import org.apache.hadoop.ipc.RemoteException;

/** Makes the NameNode calls of a client that has a file open. */
class Writer {
  final Server server;
  final String user, holder, path;
  final HdfsFileStatus file;
  private ExtendedBlock last;
  private String storage; // null unless the last block is being written

  Writer(Server server, String user, String holder, String path, HdfsFileStatus file) {
    this.server = server;
    this.user = user;
    this.holder = holder;
    this.path = path;
    this.file = file;
  }

  /** Continues after the block that append returned, and adds some bytes to it if it was reopened. */
  void resume(LocatedBlock block) throws IOException {
    if (block == null) return;
    last = block.getBlock();
    if (block.getLocations().length == 0) return;
    var updated = new ExtendedBlock(last);
    updated.setGenerationStamp(server.as(user).updateBlockForPipeline(last, holder).getBlock().getGenerationStamp());
    server.as(user).updatePipeline(holder, last, updated, block.getLocations(), block.getStorageIDs());
    last = updated;
    storage = block.getStorageIDs()[0];
    grow(100);
  }

  /** Adds blocks, of which all but the last become full. It returns the error that stopped it, if any. */
  String addBlocks(List<Integer> lengths) throws IOException {
    if (file.getErasureCodingPolicy() != null) return "striped"; // one DataNode is too few
    for (int added = 0; added < lengths.size(); added++) {
      if (storage != null) last.setNumBytes(file.getBlockSize());
      finishBlock();
      try {
        var block = server.as(user).addBlock(path, holder, last, null, file.getFileId(), null, null);
        last = block.getBlock();
        storage = block.getStorageIDs()[0];
      } catch (RemoteException e) {
        return e.getClassName() + " after " + added + " blocks";
      }
      grow(lengths.get(added));
    }
    return "ok";
  }

  private void grow(int bytes) throws IOException {
    last.setNumBytes(Math.min(file.getBlockSize(), last.getNumBytes() + bytes));
    server.reportReplica(storage, new Block(last.getLocalBlock()), ReplicaState.RBW);
  }

  private void finishBlock() throws IOException {
    if (storage != null) server.reportReplica(storage, new Block(last.getLocalBlock()), ReplicaState.FINALIZED);
    storage = null;
  }

  void sync() throws IOException { server.as(user).fsync(path, file.getFileId(), holder, storage == null ? -1 : last.getNumBytes()); }

  boolean close() throws IOException {
    finishBlock();
    return server.as(user).complete(path, holder, last, file.getFileId());
  }
}
