import org.apache.hadoop.conf.Configuration;
import org.apache.hadoop.fs.FileSystem;
import org.apache.hadoop.fs.Path;
import org.apache.hadoop.security.Credentials;

/**
 * Fetches the delegation tokens that a job would get, including the KMS token, renews them, and
 * writes them to a file. Arguments: renewer, file.
 */
public class AllTokens {
  public static void main(String[] args) throws Exception {
    Configuration conf = new org.apache.hadoop.hdfs.HdfsConfiguration();
    Credentials all = new Credentials();
    for (var token : FileSystem.get(conf).addDelegationTokens(args[0], all)) {
      System.out.println(token.getKind() + " " + token.getService() + " " + token.renew(conf));
    }
    all.writeTokenStorageFile(new Path("file://" + args[1]), conf);
  }
}
