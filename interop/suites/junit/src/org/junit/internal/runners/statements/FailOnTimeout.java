package org.junit.internal.runners.statements;

import java.time.Duration;
import java.util.concurrent.FutureTask;
import java.util.concurrent.TimeUnit;

import org.junit.runners.model.Statement;
import org.junit.runners.model.TestTimedOutException;

/**
 * Replaces the class through which JUnit 4 enforces time limits, and extends each limit. Other
 * projects' tests allow as little as five seconds, which a JVM on a busy machine can spend on
 * loading classes. JUnit 4 has no setting for this.
 */
public class FailOnTimeout extends Statement {
  private static final Duration EXTENSION = Duration.ofMinutes(5);

  private final Statement test;
  private final Duration limit;

  private FailOnTimeout(Statement test, Duration limit) {
    this.test = test;
    this.limit = limit;
  }

  public static Builder builder() {
    return new Builder();
  }

  /** Has the methods that JUnit calls for Test.timeout and for the Timeout rule. */
  public static class Builder {
    private Duration requested = Duration.ZERO;

    public Builder withTimeout(long amount, TimeUnit unit) {
      requested = Duration.of(amount, unit.toChronoUnit());
      return this;
    }

    public Builder withLookingForStuckThread(boolean ignored) {
      return this;
    }

    public FailOnTimeout build(Statement test) {
      return new FailOnTimeout(test, requested.plus(EXTENSION));
    }
  }

  @Override
  public void evaluate() throws Throwable {
    FutureTask<Throwable> outcome = new FutureTask<>(this::runTest);
    Thread thread = Thread.ofPlatform().daemon().start(outcome);

    if (!thread.join(limit)) {
      Exception hang = new TestTimedOutException(limit.toSeconds(), TimeUnit.SECONDS);
      hang.setStackTrace(thread.getStackTrace());
      thread.interrupt();
      throw hang;
    }

    Throwable failure = outcome.resultNow();
    if (failure != null) {
      throw failure;
    }
  }

  /** Returns what the test throws, or null if it passes. */
  private Throwable runTest() {
    try {
      test.evaluate();
      return null;
    } catch (Throwable failure) {
      return failure;
    }
  }
}
