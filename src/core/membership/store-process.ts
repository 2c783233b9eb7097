/**
 * Identifies and orders the processes of a node by their handshakes. After a power or network failure, old connections look alive
 * for a few seconds, and frames from a dead process may arrive after frames from its successor.
 */

export interface StoreProcess {
  readonly replicaId: number;
  /** The wall-clock time at which the process started. */
  readonly generation: number;
  /** The store's watermark when the process opened it, or 0 if it had none. */
  readonly openedAtMark: number;
}

/** Adds the previous identity of a store that was copied or rolled back. */
export interface HandshakeStore extends StoreProcess {
  /** 0 if the store has never changed its ID. */
  readonly formerReplicaId: number;
  readonly formerMark: number;
}

/** Returns true if two handshakes came from one process, which has had exclusive use of its store in between. */
export function isSameProcess(one: StoreProcess, other: StoreProcess): boolean {
  return (
    one.replicaId === other.replicaId &&
    one.generation === other.generation &&
    one.openedAtMark === other.openedAtMark
  );
}

/**
 * Returns true if the process `one` started before `other` on the same node. The wall clock may have moved back, so it's the last
 * resort:
 *
 * - Processes of the same store are ordered by `openedAtMark`, because every process stores a greater watermark before it
 *   serves. Equal watermarks mean that a process died before storing its own, and return false.
 * - A store that names the other's replica ID as its former ID counts as later. This misses a later return to the old disk.
 * - The start times decide if the stores are unrelated (one was emptied or replaced), or if the store had no watermark yet.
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
