package io.kindred.client;

import java.util.Optional;

/** The result of a write with a {@link Condition}. */
public sealed interface ConditionalResult {

  /**
   * Returns whether the condition was true and the write was applied.
   *
   * @return true for {@link Applied}
   */
  default boolean applied() {
    return this instanceof Applied;
  }

  /**
   * Returns the key's current revision, for use in the next write's condition.
   *
   * @return the new revision if the write was applied, or else the existing one
   */
  long revision();

  /**
   * Returns a context that covers the key's current state.
   *
   * @return the context for the next write
   */
  CausalContext context();

  /**
   * The condition was true and the write was applied.
   *
   * @param write the result of the write
   */
  record Applied(WriteResult write) implements ConditionalResult {
    @Override
    public long revision() {
      return write.revision().orElse(0);
    }

    @Override
    public CausalContext context() {
      return write.context();
    }
  }

  /**
   * The condition was false, so the last attempt wrote nothing.
   *
   * @param revision the key's current revision
   * @param context a context that covers the key's current state
   * @param current the key's current state, if {@linkplain
   *     AsyncConditionalWrites#returningCurrent() requested}
   * @param outcome {@link WriteOutcome#UNKNOWN} if an earlier attempt got no response, since that
   *     attempt may have been applied and then overwritten. The outcome is never unknown for a
   *     {@link Condition.Revision}.
   */
  record NotApplied(
      long revision, CausalContext context, Optional<GetResult> current, WriteOutcome outcome)
      implements ConditionalResult {}
}
