package io.kindred.client;

import java.util.Optional;

/** One write in a batch. */
public sealed interface Mutation {

  /**
   * Returns the key to write.
   *
   * @return the key
   */
  Key key();

  /**
   * Returns the mutation's write options.
   *
   * @return the options, or empty to use the batch's
   */
  Optional<WriteOptions> write();

  /**
   * Stores a value.
   *
   * @param key the key
   * @param value the value to store
   * @param options the put options; the batch's write options apply if {@link PutOptions#write()}
   *     is empty
   */
  record Put(Key key, Value value, PutOptions options) implements Mutation {
    @Override
    public Optional<WriteOptions> write() {
      return options.write();
    }
  }

  /**
   * Deletes a key.
   *
   * @param key the key
   * @param options the delete options; the batch's write options apply if {@link
   *     DeleteOptions#write()} is empty
   */
  record Delete(Key key, DeleteOptions options) implements Mutation {
    @Override
    public Optional<WriteOptions> write() {
      return options.write();
    }
  }

  /**
   * Stores a value.
   *
   * @param key the key
   * @param value the value to store
   * @return the mutation, with default options
   */
  static Mutation put(Key key, Value value) {
    return new Put(key, value, PutOptions.DEFAULT);
  }

  /**
   * Deletes a key.
   *
   * @param key the key
   * @return the mutation, with default options
   */
  static Mutation delete(Key key) {
    return new Delete(key, DeleteOptions.DEFAULT);
  }
}
