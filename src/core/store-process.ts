/**
 * Uses handshakes to tell whether two connections come from the same process of a node. If they don't, the
 * handshakes also show which process started first. After a power or network failure, old connections look
 * alive for a few seconds, so frames from a dead process may arrive after frames from the restarted one.
 */

export interface StoreProcess {
  readonly replicaId: number;
  /** The wall-clock time at which the process started. */
  readonly generation: number;
  /** The store's watermark when the process opened it, or 0 if it had none. */
  readonly openedAtMark: number;
}

/** A `StoreProcess`, plus the store's previous identity if the store was copied or rolled back. */
export interface HandshakeStore extends StoreProcess {
  /** The store's previous replica ID, or 0 if its ID has never changed. */
  readonly formerReplicaId: number;
  readonly formerMark: number;
}

/** Returns true if two handshakes came from the same process. If so, no other process used the store between them. */
export function isSameProcess(one: StoreProcess, other: StoreProcess): boolean {
  return (
    one.replicaId === other.replicaId &&
    one.generation === other.generation &&
    one.openedAtMark === other.openedAtMark
  );
}

/**
 * Returns true if the process `one` started before `other` on the same node. Start times are compared only as a last resort,
 * because the wall clock may have moved backward.
 *
 * Two processes that used the same store are ordered by `openedAtMark`, because every process saves a higher watermark before it
 * serves requests. Equal values mean that a process died before saving a watermark, and the result is then false.
 *
 * If store B's former replica ID is store A's replica ID, then B was derived from A and is considered newer. This rule gives the
 * wrong result if the node later went back to A's disk.
 *
 * Start times are used if the stores are unrelated (the disk was wiped or replaced), or if the store had no watermark yet.
 */
export function startedBefore(
  one: Omit<HandshakeStore, 'formerMark'>,
  other: Omit<HandshakeStore, 'formerMark'>,
): boolean {
  if (one.replicaId === other.replicaId && (one.openedAtMark > 0 || other.openedAtMark > 0))
    return one.openedAtMark < other.openedAtMark;
  if (one.formerReplicaId !== 0 && one.formerReplicaId === other.replicaId) return false;
  if (other.formerReplicaId !== 0 && other.formerReplicaId === one.replicaId) return true;
  return one.generation < other.generation;
}
