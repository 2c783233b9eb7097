package io.kindred.client;

/**
 * A key or a folder in one level of a tree.
 *
 * @param key the key, or the prefix that all keys of the folder share; it is empty if the folder is
 *     a whole key group, which {@link Key#bucket()} then names
 * @param isFolder true for a folder
 */
public record Child(Key key, boolean isFolder) {

  /**
   * Returns the key as text.
   *
   * @return the key, which ends with the delimiter for a folder
   */
  public String name() {
    return key.key().toUtf8();
  }
}
