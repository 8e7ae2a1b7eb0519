package org.apache.hadoop.hdfs.server.blockmanagement;

import java.io.IOException;

/** A stub for the BlockManager of a NameNode in another process. See RemoteNameNode. */
public class RemoteBlockManager extends BlockManager {
  private RemoteBlockManager() throws IOException { // never runs
    super(null, false, null);
  }

  @Override
  void updateState() { // the remote state is always current
  }
}
