package org.apache.hadoop.hdfs.server.namenode;

import java.io.IOException;

import org.apache.hadoop.hdfs.MiniDFSServers;
import org.apache.hadoop.hdfs.protocol.HdfsConstants.SafeModeAction;

/**
 * Replaces the class of the same name in Hadoop's test jar, through which tests access NameNode
 * internals. It supports the operations that an administrator can also request.
 */
public class NameNodeAdapter {
  public static void enterSafeMode(NameNode unused, boolean resourcesLow) throws IOException {
    MiniDFSServers.last().getFileSystem().setSafeMode(SafeModeAction.SAFEMODE_ENTER);
  }

  public static void leaveSafeMode(NameNode unused) throws IOException {
    MiniDFSServers.last().getFileSystem().setSafeMode(SafeModeAction.SAFEMODE_LEAVE);
  }

  public static void saveNamespace(NameNode unused) throws IOException {
    MiniDFSServers.last().getFileSystem().saveNamespace();
  }
}
