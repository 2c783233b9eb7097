package io.kindred.client;

import io.kindred.v1.PutRequest;
import io.kindred.v1.TransactRequest;

/**
 * Estimates how long a large put takes to reach its node. A start deadline is sent ahead of the
 * value, so the client can't extend it while the upload makes progress.
 */
final class Uploads {

  /** The minimum start deadline covers smaller values. */
  private static final int BYTES_MIN = 16 * 1024;

  /**
   * Puts that start later share the link too. With this margin, at most a quarter of a sudden burst
   * is late.
   */
  private static final int MARGIN_FACTOR = 4;

  /** A quicker put mostly waits for disks and replicas, so it doesn't show a narrow link. */
  private static final long QUICK_NANOS = 200_000_000;

  /** A longer allowance would more than double the wait for a frozen node. */
  private static final long LONG_NANOS = 400_000_000;

  /** The link counts as narrow until a put has shown its speed. */
  private volatile double nanosPerByte = 1000;

  private long begunBytes;
  private long endedBytes;

  static int bytesOf(Object request) {
    if (request instanceof TransactRequest transaction) {
      return transaction.getSerializedSize();
    }
    return request instanceof PutRequest put ? put.getValue().getData().size() : 0;
  }

  /** Returns true if a request gets so much time that the client should first check its node. */
  boolean isLong(Object request) {
    int bytes = bytesOf(request);
    return bytes >= BYTES_MIN && MARGIN_FACTOR * nanosPerByte * bytes > LONG_NANOS;
  }

  /** Returns null unless the request is a large put or transaction. */
  Upload begin(Object request, Attempts attempts) {
    int bytes = bytesOf(request);
    if (bytes < BYTES_MIN) {
      return null;
    }
    synchronized (this) {
      begunBytes += bytes;
      long wanted = (long) (MARGIN_FACTOR * nanosPerByte * (begunBytes - endedBytes));
      // The rest of the timeout is left for a resend, in case the node is frozen.
      return new Upload(bytes, Math.min(wanted, attempts.remaining().toNanos() / 4 * 3));
    }
  }

  /** A large put that is in flight. */
  final class Upload {
    private final long startedNanos = System.nanoTime();
    private final long endedBefore = endedBytes;
    private final long allowanceNanos;
    private int bytes;

    private Upload(int bytes, long allowanceNanos) {
      this.bytes = bytes;
      this.allowanceNanos = allowanceNanos;
    }

    /** Returns the time to add to the start deadline. */
    long allowanceNanos() {
      return allowanceNanos;
    }

    /** Calling this method again has no effect. */
    void end() {
      synchronized (Uploads.this) {
        endedBytes += bytes;
        bytes = 0;
      }
    }

    void succeeded() {
      synchronized (Uploads.this) {
        // Every put that overlapped this one has shared the link with it.
        long took = System.nanoTime() - startedNanos;
        double measured = (double) took / (begunBytes - endedBefore);
        if (took > QUICK_NANOS || measured < nanosPerByte) {
          nanosPerByte = measured;
        }
      }
    }
  }
}
