package org.apache.hadoop.hdfs;

import static org.junit.Assert.assertSame;
import static org.junit.Assert.assertThrows;
import static org.junit.Assert.assertTrue;

import org.junit.Rule;
import org.junit.Test;
import org.junit.internal.runners.statements.Fail;
import org.junit.rules.Timeout;
import org.junit.runner.Description;
import org.junit.runners.model.Statement;

/** Checks the replacement of JUnit's FailOnTimeout, on which the verdict of most suites depends. */
public class TimeLimits {
  @Rule
  public final Timeout limit = Timeout.millis(1);

  @Test(timeout = 1)
  public void aSlowTestPasses() throws Exception {
    try (MiniDFSCluster cluster = new MiniDFSCluster.Builder(new HdfsConfiguration()).numDataNodes(1).build()) {
      assertTrue(cluster.isClusterUp());
    }
  }

  @Test
  public void aFailureIsReportedUnchanged() {
    AssertionError failure = new AssertionError("wrong result");
    Statement limited = limit.apply(new Fail(failure), Description.EMPTY);
    assertSame(failure, assertThrows(AssertionError.class, limited::evaluate));
  }
}
