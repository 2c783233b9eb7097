package io.kindred.client;

import java.util.Objects;
import java.util.OptionalLong;

/**
 * The result of a put or delete.
 *
 * @param context a context that covers this write and the versions that it replaced; use it for the
 *     next write, or to read this write back at any consistency level
 * @param dot the dot of the version or deletion that this write created
 * @param versionsHeld the number of versions on the coordinating replica right after the write,
 *     including this one, or 0 if unknown; if it is more than 1, read the key and resolve its
 *     siblings
 * @param report the write's replication status
 * @param revision the key's new revision, or empty if the bucket is not linearizable
 */
public record WriteResult(
    CausalContext context, Dot dot, int versionsHeld, WriteReport report, OptionalLong revision) {

  public WriteResult {
    Objects.requireNonNull(context, "context");
    Objects.requireNonNull(dot, "dot");
    Objects.requireNonNull(report, "report");
  }

  /**
   * Creates a result for a bucket that is not linearizable.
   *
   * @param context a context that covers this write and the versions that it replaced
   * @param dot the dot of the version that the write created
   * @param versionsHeld the number of versions on the coordinating replica right after the write
   * @param report the write's replication status
   */
  public WriteResult(CausalContext context, Dot dot, int versionsHeld, WriteReport report) {
    this(context, dot, versionsHeld, report, OptionalLong.empty());
  }

  /**
   * Returns whether this write has siblings.
   *
   * @return true if the coordinating replica had other versions as well
   */
  public boolean raced() {
    return versionsHeld > 1;
  }
}
