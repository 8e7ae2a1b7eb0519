package org.apache.hadoop.io;

import java.io.*;
import org.apache.hadoop.conf.Configuration;
import org.apache.hadoop.fs.FSDataInputStream;
import org.apache.hadoop.fs.Path;

/**
 * Replaces Hadoop's class of the same name for WithTokens. Under Kerberos, YARN's shuffle checks
 * the owners of its local files with Hadoop's native library, which is not on Maven Central. This
 * class opens the files without that check, which is unrelated to HDFS.
 */
public class SecureIOUtils {
  public static RandomAccessFile openForRandomRead(File file, String mode, String user, String group) throws IOException {
    return new RandomAccessFile(file, mode);
  }

  public static FSDataInputStream openFSDataInputStream(File file, String user, String group) throws IOException {
    return org.apache.hadoop.fs.FileSystem.getLocal(new Configuration()).getRaw().open(new Path(file.getAbsolutePath()));
  }

  public static FileInputStream openForRead(File file, String user, String group) throws IOException {
    return new FileInputStream(file);
  }

  public static FileOutputStream createForWrite(File file, int mode) throws IOException {
    return new FileOutputStream(file);
  }
}
