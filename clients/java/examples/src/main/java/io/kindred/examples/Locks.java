package io.kindred.examples;

import io.kindred.client.Condition;
import io.kindred.client.ConditionalResult;
import io.kindred.client.ConditionalResult.NotApplied;
import io.kindred.client.GetResult.Found;
import io.kindred.client.HeldLock;
import io.kindred.client.Key;
import io.kindred.client.KindredClient;
import io.kindred.client.Value;

/**
 * Claims a unique name and takes a distributed lock. Requires a linearizable bucket named {@code
 * locks}.
 */
public final class Locks {

  /**
   * Runs the example.
   *
   * @param nodes node addresses as host:port
   */
  public static void main(String[] nodes) {
    try (KindredClient client = KindredClient.builder().endpoints(nodes).build()) {
      Key captain = Key.of("locks", "name/captain");

      // Claim a unique name. Only one of these puts succeeds.
      for (String person : new String[] {"Ann", "Ben"}) {
        ConditionalResult taken =
            client.when(Condition.absent()).returningCurrent().put(captain, Value.of(person));
        if (taken instanceof NotApplied other && other.current().get() instanceof Found found) {
          System.out.println(person + " lost to " + found.value().text());
        } else {
          System.out.println(person + " is captain");
        }
      }

      // Compare-and-set: this put is not applied if the key has been written since the read.
      long seen = client.get(captain).revision().orElseThrow();
      ConditionalResult passed =
          client.when(Condition.revision(seen)).put(captain, Value.of("Ben"));
      System.out.println("transferred: " + passed.applied());

      // The lock expires 10 s after its holder dies. For leader election, hold it while leading.
      try (HeldLock lock = client.lock(Key.of("locks", "reports")).acquire()) {
        work(lock);
      }
    }
  }

  /** Real code would send the token to the protected resource, which rejects older tokens. */
  private static void work(HeldLock lock) {
    if (lock.isHeld()) {
      System.out.println("has a fencing token: " + (lock.token() > 0));
    }
  }

  private Locks() {}
}
