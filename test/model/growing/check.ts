/**
 * Remembers what clients were told, and says when the cluster breaks a promise. It knows everything at once, as no node does.
 *
 * A disk that is lost excuses what only that disk held. Writes at ONE and ANY are then looked for at the end only.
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

/** The levels that owners answer. At ANY a hint is enough. */
export type OwnerLevel = 'one' | 'quorum' | 'all';
type WriteLevel = OwnerLevel | 'any';

/** What a read must show, settled when it begins. Bits of writes. */
export interface ReadPromise {
  readonly mustKnow: number;
  readonly shownBefore: number;
  readonly deleted: number;
}

/** Bits of writes, of one key. */
interface KeyHistory {
  readonly acknowledged: Record<WriteLevel, number>;
  /** By reads from QUORUM upwards. */
  shown: number;
  deleted: number;
  /** Collected with their deletions. */
  collected: number;
  /** On the disk that was lost. */
  excused: number;
  /** Deletions on that disk. */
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

  /** A node serves by this map from now on. */
  mapDecided(map: ClusterMap): void {
    const known = this.#maps.get(map.number);
    if (known === undefined) this.#maps.set(map.number, map);
    else if (known !== map) this.#report('two maps with one number', `map ${map.number}`);
  }

  /** `deletes`: the values that the write deletes. */
  writeAcknowledged(key: number, level: WriteLevel, bit: number, deletes: number): void {
    const history = this.#history(key);
    history.acknowledged[level] |= bit;
    // A deletion at ONE may be unknown to the next reader.
    if (level !== 'one') history.deleted |= deletes;
  }

  /** Levels promise that a read sees a write when the two must share a replica. */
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

  /** What every read at this level must know now, unless it was collected. */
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

  /** `left`: all that any node still holds of the key. */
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
