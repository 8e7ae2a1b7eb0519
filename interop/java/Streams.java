import java.io.*;
import java.net.URI;
import java.util.Random;
import org.apache.hadoop.fs.*;
import org.apache.hadoop.hdfs.HdfsConfiguration;

/**
 * Runs Hadoop's client in a long-lived, warmed-up JVM. Each line of input is "write URI MIB" or
 * "read URI MIB", and is answered with "done".
 */
public class Streams {
  public static void main(String[] args) throws Exception {
    HdfsConfiguration conf = new HdfsConfiguration();
    byte[] piece = new byte[1 << 20];
    new Random(1).nextBytes(piece);
    byte[] into = new byte[piece.length];
    BufferedReader lines = new BufferedReader(new InputStreamReader(System.in));
    for (String line; (line = lines.readLine()) != null; System.out.println("done")) {
      String[] words = line.split(" ");
      org.apache.hadoop.fs.FileSystem fs = org.apache.hadoop.fs.FileSystem.get(URI.create(words[1]), conf);
      int mib = Integer.parseInt(words[2]);
      if (words[0].equals("write")) {
        try (FSDataOutputStream out = fs.create(new Path(words[1]))) {
          for (int i = 0; i < mib; i++) out.write(piece);
        }
      } else {
        try (FSDataInputStream in = fs.open(new Path(words[1]))) {
          for (int i = 0; i < mib; i++) in.readFully(into);
        }
      }
    }
  }
}
