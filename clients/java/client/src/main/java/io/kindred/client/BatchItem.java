package io.kindred.client;

/**
 * The result of one batch item. Items succeed or fail independently, so a failure is returned
 * rather than thrown.
 *
 * @param <T> the result type
 */
public sealed interface BatchItem<T> {

  /**
   * Returns the item's position in the request.
   *
   * @return the zero-based index
   */
  int index();

  /**
   * Returns the result, or throws the item's error.
   *
   * @return the result
   * @throws KindredException if the item failed
   */
  T orThrow();

  /**
   * A successful item.
   *
   * @param <T> the result type
   * @param index the zero-based position in the request
   * @param result the result
   */
  record Success<T>(int index, T result) implements BatchItem<T> {
    @Override
    public T orThrow() {
      return result;
    }
  }

  /**
   * A failed item.
   *
   * @param <T> the result type
   * @param index the zero-based position in the request
   * @param error the cause of the failure
   */
  record Failure<T>(int index, KindredException error) implements BatchItem<T> {
    @Override
    public T orThrow() {
      throw error;
    }
  }
}
