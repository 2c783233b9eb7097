package io.kindred.client;

import io.grpc.Status;
import java.util.List;
import java.util.Optional;

/**
 * Thrown when an {@linkplain KindredClient#update update} can't resolve concurrent versions. This
 * happens if there is no resolver, if the update keeps losing races to other clients until it times
 * out, or if the resolver throws after the update's write was applied. In the last case, the
 * resolver's exception is the cause. A {@link TypedBucket} also throws it if a read finds siblings
 * and there is no resolver.
 */
public final class ConflictException extends KindredException {

  private static final long serialVersionUID = 1L;

  private final boolean applied;
  private final transient List<Version> versions;
  private final transient CausalContext context;

  ConflictException(
      String message,
      boolean applied,
      WriteOutcome outcome,
      List<Version> versions,
      CausalContext context,
      Optional<ErrorDetail> detail,
      int attempts,
      String endpoint,
      Throwable cause) {
    super(
        message,
        Status.Code.FAILED_PRECONDITION,
        outcome,
        detail,
        Optional.empty(),
        attempts,
        endpoint,
        cause);
    this.applied = applied;
    this.versions = List.copyOf(versions);
    this.context = context;
  }

  /**
   * Returns whether the update's value is stored as one of the siblings. If so, merge the siblings.
   * Don't retry the update, because that would apply the change twice.
   *
   * @return true if the update's write is known to have been applied; otherwise, see {@link
   *     #outcome()}
   */
  @Override
  public boolean applied() {
    return applied;
  }

  /**
   * Returns the known concurrent versions.
   *
   * @return the most recently read versions, sorted by dot
   */
  public List<Version> versions() {
    return versions;
  }

  /**
   * Returns a context that covers the siblings. A put with this context resolves the conflict.
   *
   * @return the most recently seen context
   */
  public CausalContext context() {
    return context;
  }
}
