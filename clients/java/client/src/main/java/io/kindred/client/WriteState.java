package io.kindred.client;

/** The status of a write, looked up by its request ID. */
public sealed interface WriteState permits WriteState.Applied, WriteState.NotSeen {

  /**
   * Returns a context that covers the state of the contacted replicas.
   *
   * @return the context
   */
  CausalContext context();

  /**
   * The write was applied.
   *
   * @param dot the dot of the version that the write created
   * @param context a context that covers the state of the contacted replicas
   */
  record Applied(Dot dot, CausalContext context) implements WriteState {}

  /**
   * None of the contacted replicas has the write. The write was not applied, is still in flight, or
   * has been overwritten. If the lookup used {@link Consistency#ALL} and no later write has changed
   * the key, the write was not applied.
   *
   * @param context a context that covers the state of the contacted replicas
   */
  record NotSeen(CausalContext context) implements WriteState {}
}
