package io.kindred.bench.cassandra;

import com.sun.management.OperatingSystemMXBean;
import java.lang.management.ManagementFactory;
import java.time.Instant;
import java.util.Map;
import java.util.concurrent.ConcurrentHashMap;
import java.util.concurrent.Executors;
import java.util.concurrent.ScheduledExecutorService;
import java.util.concurrent.ThreadLocalRandom;
import java.util.concurrent.TimeUnit;
import java.util.concurrent.atomic.AtomicInteger;
import java.util.function.Supplier;
import org.HdrHistogram.ConcurrentHistogram;
import org.HdrHistogram.Histogram;

/**
 * A single-use closed-loop load with a fixed number of operations in flight. Only operations that
 * complete within the window count.
 */
final class ClosedLoad {
  /** Responses that arrive more than this long after the load ends count as failures. */
  private static final long answerMsMax = 15_000;

  private static final long restMs = 10;
  private static final long latencyNanosMax = TimeUnit.MINUTES.toNanos(2);
  private static final int significantDigits = 3;
  private static final ScheduledExecutorService timer =
      Executors.newSingleThreadScheduledExecutor();

  private final Supplier<Records> records;
  private final int inFlightMax;
  private final int keys;
  private final int valueBytes;
  private final int[] sample;
  private final Histogram latencies =
      new ConcurrentHistogram(latencyNanosMax, significantDigits);
  private final Map<String, Long> failures = new ConcurrentHashMap<>();
  private final AtomicInteger inFlight = new AtomicInteger();
  private final AtomicInteger nextKey = new AtomicInteger();
  private boolean once;
  private long fromNanos;
  private long untilNanos;
  private volatile boolean sending = true;

  ClosedLoad(Supplier<Records> records, int inFlightMax, int keys, int valueBytes, int[] sample) {
    this.records = records;
    this.inFlightMax = inFlightMax;
    this.keys = keys;
    this.valueBytes = valueBytes;
    this.sample = sample;
  }

  /** Starts the load. The window is in milliseconds since the Unix epoch. */
  Figures within(double fromMs, double untilMs) throws InterruptedException {
    Instant now = Instant.now();
    double nowMs = now.getEpochSecond() * 1e3 + now.getNano() / 1e6;
    long nowNanos = System.nanoTime();
    fromNanos = nowNanos + (long) ((fromMs - nowMs) * 1e6);
    untilNanos = nowNanos + (long) ((untilMs - nowMs) * 1e6);
    start();
    sleepUntil(fromNanos);
    long cpuBefore = cpuNanos();
    sleepUntil(untilNanos);
    long cpu = cpuNanos() - cpuBefore;
    sending = false;
    awaitAnswers();
    return figures((untilMs - fromMs) / 1e3, cpu);
  }

  /** Visits every key once, as fast as possible. */
  Figures eachKeyOnce() throws InterruptedException {
    once = true;
    fromNanos = System.nanoTime();
    untilNanos = Long.MAX_VALUE;
    long cpuBefore = cpuNanos();
    start();
    while (sending) Thread.sleep(restMs);
    awaitAnswers();
    return figures((System.nanoTime() - fromNanos) / 1e9, cpuNanos() - cpuBefore);
  }

  private void start() {
    for (int index = 0; index < inFlightMax; index++) sendNext();
  }

  private void sendNext() {
    if (!sending) return;
    int key = once ? nextKey.getAndIncrement() : drawKey();
    if (key >= keys) {
      sending = false;
      return;
    }
    inFlight.incrementAndGet();
    long startedNanos = System.nanoTime();
    records.get().send(key, valueBytes).thenAccept(failure -> answered(startedNanos, failure));
  }

  private int drawKey() {
    ThreadLocalRandom random = ThreadLocalRandom.current();
    return sample.length == 0 ? random.nextInt(keys) : sample[random.nextInt(sample.length)];
  }

  private void answered(long startedNanos, String failure) {
    inFlight.decrementAndGet();
    if (failure != null) {
      failures.merge(failure, 1L, Long::sum);
      // Back off, so that a node that rejects requests isn't flooded and immediate failures don't
      // overflow the stack.
      timer.schedule(this::sendNext, restMs, TimeUnit.MILLISECONDS);
      return;
    }
    long nowNanos = System.nanoTime();
    if (nowNanos >= fromNanos && nowNanos < untilNanos) {
      latencies.recordValue(Math.min(latencyNanosMax, nowNanos - startedNanos));
    }
    sendNext();
  }

  private void awaitAnswers() throws InterruptedException {
    long giveUpAt = System.nanoTime() + TimeUnit.MILLISECONDS.toNanos(answerMsMax);
    while (inFlight.get() > 0 && System.nanoTime() < giveUpAt) Thread.sleep(1);
    if (inFlight.get() > 0) failures.put("no answer", (long) inFlight.get());
  }

  private Figures figures(double seconds, long cpuNanos) {
    return new Figures(latencies.copy(), failures, seconds, cpuNanos / 1_000);
  }

  private static void sleepUntil(long nanos) throws InterruptedException {
    long left = nanos - System.nanoTime();
    if (left > 0) TimeUnit.NANOSECONDS.sleep(left);
  }

  private static long cpuNanos() {
    return ((OperatingSystemMXBean) ManagementFactory.getOperatingSystemMXBean())
        .getProcessCpuTime();
  }
}
