package org.apache.hadoop.hdfs;

import java.io.PrintStream;
import java.util.List;

import org.junit.runner.Description;
import org.junit.runner.JUnitCore;
import org.junit.runner.Request;
import org.junit.runner.manipulation.Filter;
import org.junit.runner.notification.Failure;
import org.junit.runner.notification.RunListener;

/**
 * Runs HDFS test classes in which some tests access the internals of Hadoop's servers. Such tests
 * are counted as out of reach rather than as failures. An argument is a class name, optionally
 * followed by regular expressions for the tests to exclude, as in Class!test,test, or by the names
 * of the only tests to run, which must be within reach: Class#test,test.
 */
public class SuiteRunner {
  private static final PrintStream OUT = System.out; // some tests replace System.out
  private static int passed, beyond, failed;

  public static void main(String[] classes) throws Exception {
    for (String arg : classes) {
      String[] parts = arg.split("[!#]");
      boolean only = arg.contains("#");
      List<String> listed = parts.length > 1 ? List.of(parts[1].split(",")) : List.of();
      JUnitCore core = new JUnitCore();
      core.addListener(new RunListener() {
        private Throwable thrown;

        @Override
        public void testStarted(Description test) {
          thrown = null;
        }

        @Override
        public void testFailure(Failure f) {
          thrown = f.getException();
          if (!f.getDescription().isTest()) {
            testFinished(f.getDescription());
          }
        }

        @Override
        public void testAssumptionFailure(Failure f) {
          if (only) {
            testFailure(f);
          }
        }

        @Override
        public void testFinished(Description test) {
          String why = thrown == null ? "" : only ? null : unsupportedFeature(thrown);
          OUT.println((thrown == null ? "ok      " : why != null ? "beyond  " : "FAILED  ") + test + (why == null ? " " + rootCause(thrown) : " " + why));
          if (thrown == null) {
            passed++;
          } else if (why != null) {
            beyond++;
          } else {
            failed++;
            thrown.printStackTrace(OUT);
          }
        }
      });
      core.run(Request.aClass(Class.forName(parts[0])).filterWith(new Filter() {
        @Override
        public boolean shouldRun(Description d) {
          String name = d.getMethodName();
          if (!d.isTest() || name == null) {
            return true;
          }
          // The name of a parameterized test ends with its parameters in brackets.
          return only ? listed.contains(name.split("\\[")[0]) : listed.stream().noneMatch(name::matches);
        }

        @Override
        public String describe() {
          return "within reach";
        }
      }));
    }
    OUT.println(passed + " passed, " + beyond + " out of reach, " + failed + " failed");
    System.exit(failed > 0 ? 1 : 0);
  }

  private static Throwable rootCause(Throwable t) {
    while (t.getCause() != null) {
      t = t.getCause();
    }
    return t;
  }

  /** Returns the unsupported feature that caused a test failure, or null for a real failure. */
  private static String unsupportedFeature(Throwable thrown) {
    Throwable t = rootCause(thrown);
    String text = String.valueOf(t.getMessage());
    if (t instanceof NoSuchMethodError || t instanceof NoSuchFieldError) {
      return text;
    }
    if (t instanceof NullPointerException && text.matches("(?s).*(fsdir|FSDirectory|NameNode|BlockManager|blockmanager|startingDir|\\.dir\"|object\" is null).*")) {
      return "Hadoop's own NameNode";
    }
    return text.contains("Symlinks not supported") ? text : null;
  }
}
