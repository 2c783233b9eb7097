package io.kindred.client;

/**
 * A blocking session that provides read-your-writes and monotonic reads for each key, at any
 * consistency level and through any node. Each write replaces the versions that the session has
 * seen. Operations on the same key run one at a time, even across threads.
 *
 * <p>A session caches the contexts of its most recently used keys. It treats an evicted key like
 * one that it has never seen: a read may be stale, and a write is blind.
 *
 * <p>This class is thread-safe.
 */
public final class KindredSession {

  private final KindredAsyncSession async;

  KindredSession(KindredAsyncSession async) {
    this.async = async;
  }

  /**
   * Returns an asynchronous view of this session.
   *
   * @return a session that shares this session's contexts
   */
  public KindredAsyncSession async() {
    return async;
  }

  /**
   * Reads a key.
   *
   * @param key the key
   * @return the key's state, which is never older than the state that the session has seen
   * @throws KindredException if the operation fails
   */
  public GetResult get(Key key) {
    return Blocking.call(() -> async.get(key));
  }

  /**
   * Reads a key.
   *
   * @param key the key
   * @param options the read options; the session's context, if any, overrides the minimum context
   * @return the key's state, which is never older than the state that the session has seen
   * @throws KindredException if the operation fails
   */
  public GetResult get(Key key, ReadOptions options) {
    return Blocking.call(() -> async.get(key, options));
  }

  /**
   * Stores a value, replacing the versions that the session has seen. The write is blind if the
   * session has not seen the key.
   *
   * @param key the key
   * @param value the value to store
   * @return the result of the write
   * @throws KindredException if the operation fails
   */
  public WriteResult put(Key key, Value value) {
    return Blocking.call(() -> async.put(key, value));
  }

  /**
   * Stores a value, replacing the versions that the session has seen. The write is blind if the
   * session has not seen the key.
   *
   * @param key the key
   * @param value the value to store
   * @param options the expiration and write options; must not set a context or a blind write mode
   * @return the result of the write
   * @throws KindredException if the operation fails
   */
  public WriteResult put(Key key, Value value, PutOptions options) {
    return Blocking.call(() -> async.put(key, value, options));
  }

  /**
   * Deletes the versions that the session has seen. The delete is blind if the session has not seen
   * the key.
   *
   * @param key the key
   * @return the result of the delete
   * @throws KindredException if the operation fails
   */
  public WriteResult delete(Key key) {
    return Blocking.call(() -> async.delete(key));
  }

  /**
   * Deletes the versions that the session has seen. The delete is blind if the session has not seen
   * the key.
   *
   * @param key the key
   * @param options the write options; must not set a context or a blind write mode
   * @return the result of the delete
   * @throws KindredException if the operation fails
   */
  public WriteResult delete(Key key, DeleteOptions options) {
    return Blocking.call(() -> async.delete(key, options));
  }

  /**
   * Updates a key like {@link KindredClient#update(Key, Update.Step)}.
   *
   * @param key the key
   * @param step computes the new value
   * @return the key's state after the update
   * @throws KindredException if the operation fails
   */
  public UpdateResult update(Key key, Update.Step step) {
    return Blocking.callWithCallbacks(() -> async.update(key, step));
  }

  /**
   * Updates a key like {@link KindredClient#update(Key, Update.Step, UpdateOptions)}.
   *
   * @param key the key
   * @param step computes the new value
   * @param options the read, resolver and write options
   * @return the key's state after the update
   * @throws KindredException if the operation fails
   */
  public UpdateResult update(Key key, Update.Step step, UpdateOptions options) {
    return Blocking.callWithCallbacks(() -> async.update(key, step, options));
  }
}
