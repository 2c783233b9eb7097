/**
 * Records the responses to clients and reports violations. Unlike a node, the checker sees the global state.
 *
 * Data that existed only on a lost disk is exempt. In runs that may lose a disk, writes at ONE and ANY are checked only at the end.
 */

import type { ClusterMap } from './cluster-map.ts';
import type { HeldRecord } from './held-record.ts';

export interface GrowingViolation {
  readonly kind:
    | 'acknowledged write lost'
    | 'read went back'
    | 'deleted value came back'
    | 'two maps with one number';
  readonly detail: string;
}

/** The levels that need responses from replicas. At ANY, a hint is enough. */
export type OwnerLevel = 'one' | 'quorum' | 'all';
type WriteLevel = OwnerLevel | 'any';

/** The writes that a read must reflect, as bit sets fixed when the read starts. */
export interface ReadPromise {
  readonly mustKnow: number;
  readonly shownBefore: number;
  readonly deleted: number;
}

/** Bit sets of one key's writes. */
interface KeyHistory {
  readonly acknowledged: Record<WriteLevel, number>;
  /** Returned by reads at QUORUM or higher. */
  shown: number;
  deleted: number;
  /** Collected along with their tombstones. */
  collected: number;
  /** Stored on the lost disk. */
  excused: number;
  /** Deletions stored on the lost disk. */
  excusedDeletions: number;
}

export class Evaluator {
  violation: GrowingViolation | undefined;
  readonly #keys: readonly KeyHistory[];
  readonly #maps = new Map<number, ClusterMap>();

  constructor(keys: number) {
    this.#keys = Array.from({ length: keys }, () => ({
      acknowledged: { any: 0, one: 0, quorum: 0, all: 0 },
      shown: 0,
      deleted: 0,
      collected: 0,
      excused: 0,
      excusedDeletions: 0,
    }));
  }

  /** Records that a node has adopted this map. */
  mapDecided(map: ClusterMap): void {
    const known = this.#maps.get(map.number);
    if (known === undefined) this.#maps.set(map.number, map);
    else if (known !== map) this.#report('two maps with one number', `map ${map.number}`);
  }

  /** `deletes` is the set of values that the write deletes. */
  writeAcknowledged(key: number, level: WriteLevel, bit: number, deletes: number): void {
    const history = this.#history(key);
    history.acknowledged[level] |= bit;
    // The next read may miss a deletion at ONE.
    if (level !== 'one') history.deleted |= deletes;
  }

  /** A read is guaranteed to see a write if their consistency levels force them to share a replica. */
  promiseTo(key: number, level: OwnerLevel): ReadPromise {
    const { acknowledged, shown, deleted } = this.#history(key);
    const { one, quorum, all } = acknowledged;
    const mustKnow = { one: all, quorum: quorum | all, all: one | quorum | all }[level];
    return { mustKnow, shownBefore: shown, deleted };
  }

  readResponded(key: number, level: OwnerLevel, promise: ReadPromise, response: HeldRecord): void {
    const history = this.#history(key);
    const unknown = ~(response.seen | history.collected);
    const where = `key ${key}, read at ${level}`;
    if ((promise.mustKnow & unknown) !== 0) this.#report('acknowledged write lost', where);
    if (level === 'one') return;
    if ((promise.shownBefore & unknown) !== 0) this.#report('read went back', where);
    if ((promise.deleted & response.live) !== 0) this.#report('deleted value came back', where);
    history.shown |= response.seen;
  }

  /** Returns the uncollected writes that every read at this level must reflect. */
  mustBeRead(key: number, level: OwnerLevel): number {
    const { mustKnow, shownBefore } = this.promiseTo(key, level);
    return (level === 'one' ? mustKnow : mustKnow | shownBefore) & ~this.#history(key).collected;
  }

  readWouldMiss(key: number, level: OwnerLevel, bit: number): void {
    const { mustKnow } = this.promiseTo(key, level);
    const kind = (mustKnow & bit) === 0 ? 'read went back' : 'acknowledged write lost';
    this.#report(kind, `key ${key}, a read at ${level} could miss write ${31 - Math.clz32(bit)}`);
  }

  collected(key: number, record: HeldRecord): void {
    this.#history(key).collected |= record.seen;
  }

  diskLost(key: number, record: HeldRecord): void {
    const history = this.#history(key);
    history.excused |= record.seen;
    history.excusedDeletions |= record.seen & ~record.live;
  }

  /** `left` is the merge of every node's record of the key. */
  atTheEnd(key: number, left: HeldRecord): void {
    const { acknowledged, collected, excused, deleted, excusedDeletions } = this.#history(key);
    const { any, one, quorum, all } = acknowledged;
    const unknown = ~(left.seen | collected | excused);
    if (((any | one | quorum | all) & unknown) !== 0) {
      this.#report('acknowledged write lost', `key ${key}, at the end`);
    }
    if ((left.live & deleted & ~excusedDeletions) !== 0) {
      this.#report('deleted value came back', `key ${key}, at the end`);
    }
  }

  #history(key: number): KeyHistory {
    return this.#keys[key] as KeyHistory;
  }

  #report(kind: GrowingViolation['kind'], detail: string): void {
    this.violation ??= { kind, detail };
  }
}
