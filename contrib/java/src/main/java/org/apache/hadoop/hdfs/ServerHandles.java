package org.apache.hadoop.hdfs;

import java.lang.reflect.Field;

/**
 * Helps the classes that stand in for Hadoop's servers. It is public only because some of them must
 * be in the packages of their superclasses.
 */
public final class ServerHandles {
  private ServerHandles() {}

  /** Creates an object without running a constructor, which would start a server. */
  public static <T> T allocate(Class<T> type) {
    try {
      Class<?> unsafe = Class.forName("sun.misc.Unsafe"); // javac --release 8 hides this class
      Field instance = unsafe.getDeclaredField("theUnsafe");
      instance.setAccessible(true);
      return type.cast(
          unsafe.getMethod("allocateInstance", Class.class).invoke(instance.get(null), type));
    } catch (ReflectiveOperationException e) {
      throw new IllegalStateException("this JVM cannot create a " + type.getSimpleName(), e);
    }
  }

  /** Returns the exception for a method that needs the internals of a server. */
  public static UnsupportedOperationException refuse(String method) {
    return MiniDFSCluster.unsupported(method + "(), because the servers run in another process");
  }
}
