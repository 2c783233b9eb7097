/**
 * A process of a node over its data store, as its greeting names it, and which of two such processes is the later one. A node that
 * lost its power, or the network, leaves connections behind that look alive for some seconds, and frames of a process that is gone may
 * arrive after those of the one that followed it.
 */

/** One process over one data store. */
export interface StoreProcess {
  readonly replicaId: number;
  /** Of the process: when it started, by its wall clock. */
  readonly generation: number;
  /** The time mark that the store held when the process opened it. 0: none yet. */
  readonly openedAtMark: number;
}

/** A store that greets: its process, and whose data it holds besides its own. */
export interface HandshakeStore extends StoreProcess {
  /** 0: it always had its id. */
  readonly formerReplicaId: number;
  readonly formerMark: number;
}

/** Whether two greetings came from one process. A process has its store to itself, so the store has not changed behind it. */
export function isSameProcess(one: StoreProcess, other: StoreProcess): boolean {
  return (
    one.replicaId === other.replicaId &&
    one.generation === other.generation &&
    one.openedAtMark === other.openedAtMark
  );
}

/**
 * Whether the process `one` started before `other`, both of one node. Their stores say it, where they can. Processes of one store
 * are ordered by the mark that it held when they opened it: every start that serves stores a greater one. Equal marks, of a start
 * that died before it had stored its own: false. A store that took a new replica id names the one that it had before, and is taken
 * for the later one; that the disk of before was put back later is not seen here. The wall clock, which may have been put
 * back in between, has no part in that. Only of stores that know nothing of each other (one was emptied or replaced), and of
 * one that had no mark yet, the wall clock at the start decides.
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
