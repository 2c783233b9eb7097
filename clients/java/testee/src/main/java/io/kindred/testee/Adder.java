package io.kindred.testee;

import com.google.gson.JsonObject;
import io.kindred.client.AsyncCounter;
import io.kindred.client.DataTypeOptions;
import io.kindred.client.Key;
import io.kindred.client.KindredClient;
import io.kindred.client.KindredException;
import io.kindred.client.WriteOutcome;
import java.util.concurrent.Phaser;
import java.util.concurrent.atomic.LongAdder;

/**
 * Increments an exact counter until it is stopped. The loop runs here because a message from the
 * runner would cost more than each addition.
 */
final class Adder {

  private final AsyncCounter counter;
  private final LongAdder acknowledged = new LongAdder();
  private final LongAdder unknown = new LongAdder();

  /** Tracks the workers and the thread that waits for them. */
  private final Phaser adding = new Phaser(1);

  private volatile boolean over;

  Adder(KindredClient client, Key key) {
    counter = client.async().dataTypes(key, DataTypeOptions.DEFAULT).exactCounter();
  }

  void begin(int inProgress) {
    adding.bulkRegister(inProgress);
    for (int i = 0; i < inProgress; i++) {
      addNext();
    }
  }

  /** Stops the workers and returns once no addition is in flight. */
  JsonObject end() {
    over = true;
    adding.arriveAndAwaitAdvance();
    JsonObject json = new JsonObject();
    json.add("acknowledged", Json.number(acknowledged.sum()));
    json.add("unknown", Json.number(unknown.sum()));
    return json;
  }

  private void addNext() {
    if (over) {
      adding.arriveAndDeregister();
      return;
    }
    counter
        .add(1)
        .whenComplete(
            (value, error) -> {
              count(error);
              addNext();
            });
  }

  private void count(Throwable error) {
    WriteOutcome outcome =
        error instanceof KindredException failure ? failure.outcome() : WriteOutcome.UNKNOWN;
    if (error == null || outcome == WriteOutcome.NONE) {
      // NONE means that the addition was counted but the value could not be read.
      acknowledged.increment();
    } else if (outcome == WriteOutcome.UNKNOWN) {
      unknown.increment();
    }
  }
}
