/** An acceptor's promise to reject lower ballots for a whole partition. It is fsynced before the acceptor responds. */

/** Identifies a leader by both process and store, because a restarted process forgets its writes and a node may get a new disk. */
export interface Leader {
  /** The store's replica ID. */
  readonly store: number;
  /** The process's start time, in microseconds since the Unix epoch. */
  readonly process: number;
}

export interface PartitionPromise {
  /** The promised ballot, or 0. */
  readonly round: number;
  /** The ballot's leader. Undefined if the acceptor learned of the ballot from a read or write instead of a prepare request. */
  readonly leader: Leader | undefined;
  /** See `absentSince`. */
  readonly floor: number;
}

export const noPromise: PartitionPromise = { round: 0, leader: undefined, floor: 0 };

/** Handles a prepare request. Returns the acceptor's updated promise, or `undefined` if the ballot is rejected. */
export function promiseRound(
  before: PartitionPromise,
  round: number,
  leader: Leader,
): PartitionPromise | undefined {
  if (round > before.round) return { ...before, round, leader };
  // A retry from the same leader succeeds.
  return round === before.round && isSameLeader(before.leader, leader) ? before : undefined;
}

/** Raises the promised ballot to `round`, if that is higher. An acceptor does this when it handles a request with that ballot. */
export function withRound(before: PartitionPromise, round: number): PartitionPromise {
  return round > before.round ? { ...before, round, leader: undefined } : before;
}

export function withFloor(before: PartitionPromise, floor: number): PartitionPromise {
  return floor > before.floor ? { ...before, floor } : before;
}

function isSameLeader(one: Leader | undefined, other: Leader): boolean {
  return one !== undefined && one.store === other.store && one.process === other.process;
}
