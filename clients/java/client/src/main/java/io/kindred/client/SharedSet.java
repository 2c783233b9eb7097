package io.kindred.client;

import java.util.Collection;
import java.util.Set;

/**
 * A CRDT set of strings, each 1 to 1,024 bytes of UTF-8. Adding a member wins over a concurrent
 * removal.
 */
public final class SharedSet {

  private final AsyncSharedSet async;

  SharedSet(AsyncSharedSet async) {
    this.async = async;
  }

  /**
   * Adds a member.
   *
   * @param member the member
   * @return the members after the change
   * @throws KindredException if the operation fails
   */
  public Set<String> add(String member) {
    return Blocking.call(() -> async.add(member));
  }

  /**
   * Adds members in one call.
   *
   * @param members the members
   * @return the members after the change
   * @throws KindredException if the operation fails
   */
  public Set<String> addAll(Collection<String> members) {
    return Blocking.call(() -> async.addAll(members));
  }

  /**
   * Removes a member.
   *
   * @param member the member
   * @return the members after the change
   * @throws KindredException if the operation fails
   */
  public Set<String> remove(String member) {
    return Blocking.call(() -> async.remove(member));
  }

  /**
   * Removes members in one call.
   *
   * @param members the members
   * @return the members after the change
   * @throws KindredException if the operation fails
   */
  public Set<String> removeAll(Collection<String> members) {
    return Blocking.call(() -> async.removeAll(members));
  }

  /**
   * Checks whether the set contains a member.
   *
   * @param member the member
   * @return true if the set contains the member
   * @throws KindredException if the operation fails
   */
  public boolean contains(String member) {
    return Blocking.call(() -> async.contains(member));
  }

  /**
   * Reads the set.
   *
   * @return the members in byte order; empty if the set does not exist
   * @throws KindredException if the operation fails
   */
  public Set<String> members() {
    return Blocking.call(() -> async.members());
  }
}
