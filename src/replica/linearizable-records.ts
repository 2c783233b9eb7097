/**
 * This node as an owner of linearizable keys, which answers leaders and readers. core/linearizable/acceptor.ts decides the
 * answers. The decision, the look at the stored record and the queueing of changes happen in one piece. The caller must not pass
 * the answer on before all of that is on stable storage.
 */

import { MalformedError } from '../core/binary.ts';
import type { KeyPartition } from '../core/cluster-map/voting-stores.ts';
import type { Queued } from '../core/coordinator/write-outcome.ts';
import {
  type HeldRecord,
  handleCall,
  type OwnerCall,
  type OwnerResponse,
} from '../core/linearizable/acceptor.ts';
import type { LinearizableRecord } from '../core/linearizable/linearizable-record.ts';
import {
  decodeLinearizableRecord,
  isLinearizableRecord,
  stampOfRecord,
} from '../core/linearizable/linearizable-record-codec.ts';
import type { AskedKey, OwnerQuery, OwnerReply, PromiseQuery } from '../core/linearizable/owner-query.ts';
import {
  type PartitionPromise,
  promiseRound,
  withFloor,
  withRound,
} from '../core/linearizable/partition-promise.ts';
import { revisionFloor } from '../core/linearizable/revision-floor.ts';
import { nameOf } from '../env/key-name.ts';
import type { PromiseStore } from '../storage/stores/promise-store.ts';
import type { NewestRecord, PendingRecords } from './pending-records.ts';

export interface LinearizableRecordsDependencies {
  readonly pending: Pick<PendingRecords, 'newest' | 'write' | 'take'>;
  readonly promises: Pick<PromiseStore, 'get' | 'storing' | 'put'>;
  readonly crc32: (bytes: Uint8Array) => number;
  /** Leaders may only take greater rounds than this: see `ClusterMap`. */
  readonly roundsFrom: () => number;
  /** For how long this store has held the newest record of a key that expires, in elapsed time. */
  readonly ageMs: (key: AskedKey, record: Uint8Array) => number;
  /** When this process began, in microseconds since 1970. */
  readonly startedAtMicros: number;
}

/**
 * The most damaged records whose damage is named. If there are more, all get new names, and what was written to repair them is
 * written again.
 */
const damagesMax = 10_000;

export class LinearizableRecords {
  readonly #deps: LinearizableRecordsDependencies;
  /** By key: see `HeldRecord`. */
  readonly #damages = new Map<string, number>();
  #lastCorruption: number;
  /** Then a leader no longer relies on any record of this store, until the process starts again. */
  #hasForgottenDamages = false;

  constructor(dependencies: LinearizableRecordsDependencies) {
    this.#deps = dependencies;
    // No other process of this store has used these names.
    this.#lastCorruption = dependencies.startedAtMicros;
  }

  /** Promises a round unless a greater one was promised. Throws EngineError, like all methods. */
  promise(place: KeyPartition, { round, leader }: PromiseQuery): Queued<OwnerReply> {
    const { promises } = this.#deps;
    const before = promises.get(place);
    const promise = promiseRound(before, round, leader);
    if (promise !== undefined && promise !== before) void this.#keep(place, promise);
    const outcome: OwnerReply =
      promise === undefined
        ? rejectionOf(before)
        : { kind: 'done', stamp: 0, floor: promise.floor, record: undefined };
    return { outcome, stored: promises.storing(place) };
  }

  /** Throws MalformedError if the record is not one of a linearizable key. */
  response(key: AskedKey, query: OwnerQuery): Queued<OwnerReply> {
    const newest = this.#deps.pending.newest(key);
    const call = callOf(query, this.#deps.crc32);
    const record = query.kind === 'store' ? query.record : undefined;
    const { outcome, stored } = this.#decide(key, newest, call, record);
    const isWanted = query.kind === 'show' && !query.isStampEnough;
    return { outcome: this.#replyOf(key, outcome, newest, isWanted), stored };
  }

  /**
   * Stores a record that another owner has sent because this one may lack it: a copy (see `OwnerCall`). Of two records the one
   * with the greater stamp stays. `refused`: the leader has to write the key again.
   */
  take(key: AskedKey, record: Uint8Array): Queued<'stored' | 'known' | 'refused'> {
    const newest = this.#deps.pending.newest(key);
    const stamp = stampOfRecord(record, this.#deps.crc32);
    if (newest.kind === 'found' && stampOfRecord(newest.bytes) >= stamp)
      return { outcome: 'known', stored: newest.stored };
    const call = { kind: 'copy', stamp, roundsFrom: this.#deps.roundsFrom() } as const;
    const { outcome, stored } = this.#decide(key, newest, call, record);
    return { outcome: outcome.kind === 'done' ? 'stored' : 'refused', stored };
  }

  /** `newest`: what this store held until now, looked up in the same piece. `record`: what the call brings. */
  #decide(
    key: AskedKey,
    newest: NewestRecord,
    call: OwnerCall,
    record: Uint8Array | undefined,
  ): Queued<OwnerResponse> {
    const { pending, promises } = this.#deps;
    const before = promises.get(key);
    const { response, promise, change } = handleCall(before, this.#heldOf(key.recordKey, newest), call);
    // This is queued before the record, because a crash may cut the queue anywhere.
    if (promise !== before) void this.#keep(key, promise);
    let stored = newest.kind === 'damaged' ? undefined : newest.stored;
    if (change === 'store' && record !== undefined) {
      // Copied, because the bytes are part of a frame, and records that are read stay in memory.
      stored = pending.write(key, newest, new Uint8Array(record), { sync: true, lasting: true });
      if (this.#damages.size > 0) this.#replaced(nameOf(key.recordKey), call);
    } else if (change === 'remove') stored = pending.take(key, newest);
    return { outcome: response, stored: both(promises.storing(key), stored) };
  }

  /**
   * What this store holds for a key, including what is on its way to the disk. `undefined`: nothing that can be read or relied
   * on.
   */
  own(key: AskedKey): LinearizableRecord | undefined {
    // The disk may have failed only once, but then this store lacks what the leader wrote meanwhile.
    if (this.#hasForgottenDamages) return undefined;
    if (this.#damages.size > 0 && this.#damages.has(nameOf(key.recordKey))) return undefined;
    const newest = this.#deps.pending.newest(key);
    if (newest.kind !== 'found') return undefined;
    requireLinearizable(newest.bytes);
    return decodeLinearizableRecord(newest.bytes);
  }

  /** For how long this store has held a record that expires. `undefined`: the store has another record, or none. */
  ageMs(key: AskedKey, { stamp }: LinearizableRecord): number | undefined {
    const newest = this.#deps.pending.newest(key);
    if (newest.kind !== 'found' || stampOfRecord(newest.bytes) !== stamp) return undefined;
    return this.#deps.ageMs(key, newest.bytes);
  }

  /** Takes over the promises of another owner, because this store will vote together with it, or in the place of one that did. */
  async learn(place: KeyPartition, { round, leader, floor }: PartitionPromise): Promise<void> {
    const { promises } = this.#deps;
    const before = promises.get(place);
    const known =
      leader === undefined ? withRound(before, round) : (promiseRound(before, round, leader) ?? before);
    const promise = withFloor(known, floor);
    await (promise === before ? promises.storing(place) : this.#keep(place, promise));
  }

  #keep(place: KeyPartition, promise: PartitionPromise): Promise<void> {
    const stored = this.#deps.promises.put(place, promise);
    // The caller that answers waits for the same promise of the store, and learns of its failure.
    stored.catch(() => undefined);
    return stored;
  }

  #heldOf(recordKey: Uint8Array, newest: NewestRecord): HeldRecord {
    switch (newest.kind) {
      case 'absent':
        return newest;
      case 'found':
        requireLinearizable(newest.bytes);
        return { kind: 'found', stamp: stampOfRecord(newest.bytes) };
      case 'damaged':
        return { kind: 'damaged', damage: this.#corruptionOf(nameOf(recordKey)) };
    }
  }

  /** A record has taken the place of one that was damaged. Later damage of the key is another event. */
  #replaced(name: string, { kind }: OwnerCall): void {
    const wasCorrupt = this.#damages.delete(name);
    // A copy may be older than what the leader wrote while the disk failed, so `own` must still not rely on it.
    if (wasCorrupt && kind === 'copy') this.#corruptionOf(name);
  }

  #corruptionOf(name: string): number {
    const known = this.#damages.get(name);
    if (known !== undefined) return known;
    if (this.#damages.size >= damagesMax) {
      this.#damages.clear();
      this.#hasForgottenDamages = true;
    }
    this.#lastCorruption++;
    this.#damages.set(name, this.#lastCorruption);
    return this.#lastCorruption;
  }

  /** `newest`: what was held before. `isWanted`: whether the caller asks for the record. */
  #replyOf(
    place: KeyPartition,
    response: OwnerResponse,
    newest: NewestRecord,
    isWanted: boolean,
  ): OwnerReply {
    const { floor: collected, round, leader } = this.#deps.promises.get(place);
    if (response.kind === 'refused') {
      // If the record has a later round than the promised one, its leader is not known.
      return { ...response, leader: response.round === round ? leader : undefined };
    }
    if (response.kind === 'damaged') return response;
    const bytes = newest.kind === 'found' ? newest.bytes : undefined;
    const stamp = bytes === undefined ? 0 : stampOfRecord(bytes);
    // An absent key must not match a revision from before a restore or from a deleted bucket.
    const floor = Math.max(collected, revisionFloor(this.#deps.roundsFrom()));
    return { kind: 'done', stamp, floor, record: isWanted ? bytes : undefined };
  }
}

function rejectionOf({ round, leader }: PartitionPromise): OwnerReply {
  return { kind: 'refused', round, leader };
}

function callOf(query: OwnerQuery, crc32: (bytes: Uint8Array) => number): OwnerCall {
  switch (query.kind) {
    case 'show':
      return { kind: 'read', round: query.round };
    case 'store':
      return { kind: 'write', stamp: stampOfRecord(query.record, crc32), mends: query.mends };
    case 'remove':
      return query;
  }
}

/** A store can hold such a record only if this program is wrong. The record is neither damaged nor absent. */
function requireLinearizable(bytes: Uint8Array): void {
  if (!isLinearizableRecord(bytes))
    throw new MalformedError(`the bucket is linearizable, and its key has a record of format ${bytes[0]}`);
}

function both(one: Promise<void> | undefined, other: Promise<void> | undefined): Promise<void> | undefined {
  if (one === undefined || other === undefined || one === other) return one ?? other;
  return Promise.all([one, other]).then(() => undefined);
}
