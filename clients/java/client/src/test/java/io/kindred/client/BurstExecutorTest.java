package io.kindred.client;

import static org.junit.jupiter.api.Assertions.assertEquals;

import java.util.ArrayList;
import java.util.List;
import java.util.concurrent.Executor;
import java.util.concurrent.atomic.AtomicInteger;
import org.junit.jupiter.api.Test;

class BurstExecutorTest {

  @Test
  void runsABacklogOnASaturatedExecutor() {
    List<Runnable> accepted = new ArrayList<>();
    Executor saturated =
        worker -> {
          if (accepted.isEmpty()) {
            accepted.add(worker);
          } else {
            worker.run();
          }
        };
    Executor bursts = new BurstExecutor(saturated);
    AtomicInteger finished = new AtomicInteger();
    for (int i = 0; i < 100_000; i++) {
      bursts.execute(finished::incrementAndGet);
    }
    accepted.get(0).run();
    assertEquals(100_000, finished.get());
    bursts.execute(finished::incrementAndGet);
    assertEquals(100_001, finished.get());
  }
}
