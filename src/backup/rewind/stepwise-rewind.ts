/**
 * Rewinds a key with ordinary writes, for callers that may not use the Rewind RPC. No such write can replace a CRDT, so the key is
 * deleted first, and stays absent if a later write fails.
 */

import type { TypedState } from '../../core/crdt/typed-state.ts';
import type { Bucket } from '../../gen/kindred/v1/bucket.ts';
import { type Change, type GetResponse, PutRequest, UpdateRequest } from '../../gen/kindred/v1/kv.ts';
import {
  ConsistencyLevel,
  type Key,
  ReadOptions,
  type Version,
  type WriteOptions,
} from '../../gen/kindred/v1/types.ts';
import { durationOfMs, timestampOf } from '../../grpc-server/protobuf-time.ts';
import { ttlMicrosMax } from '../../key-value/request-options.ts';
import { CallFailure } from '../../toolkit/client/failure.ts';
import { keyText } from '../../toolkit/output/response-text.ts';
import { withRetries } from '../../toolkit/retry.ts';
import { besideRacingWrites, creatingChanges, overwrites, updatesFor } from './crdt-updates.ts';
import { isRace, type KeyCalls } from './key-calls.ts';
import { crdtChangesOf } from './key-state.ts';

export interface StepwiseOptions {
  readonly bucket: Pick<Bucket, 'defaultTtl'>;
  readonly isLinearizable: boolean;
  readonly readOptions: ReadOptions;
  readonly writeOptions: WriteOptions;
}

export interface StepwiseKey {
  readonly key: Key;
  /** The saved versions, and the CRDT behind a merged one. */
  readonly versions: readonly Version[];
  readonly state: TypedState | undefined;
  readonly live: GetResponse;
  readonly deletesFirst: boolean;
  readonly nowMicros: number;
}

/** The state that a write replaces. The revision is set if the key is linearizable and has a value. */
type Base = Pick<GetResponse, 'context' | 'revision'>;

const everyReplica = ReadOptions.create({
  strength: { $case: 'consistency', value: ConsistencyLevel.CONSISTENCY_LEVEL_ALL },
  fallback: [ConsistencyLevel.CONSISTENCY_LEVEL_EACH_QUORUM],
});
const updateAttemptsMax = 10;

export class StepwiseRewind {
  readonly #calls: KeyCalls;
  readonly #options: StepwiseOptions;
  /** The keys that are deleted first take turns, so that a failure costs only one of them. */
  #previous: Promise<unknown> = Promise.resolve();
  #loss: CallFailure | undefined;

  constructor(calls: KeyCalls, options: StepwiseOptions) {
    this.#calls = calls;
    this.#options = options;
  }

  /** Throws CallFailure. Its reason is empty if a key was deleted but not written again. */
  async write(one: StepwiseKey): Promise<void> {
    const { key, versions, live, deletesFirst } = one;
    const base = live.versions.length > 0 ? live : { context: live.context };
    if (versions.length === 0) await this.#calls.write('delete', this.#over(key, base));
    else if (!deletesFirst) await this.#create(one, base, []);
    else {
      const replaced = this.#previous.then(() => this.#deleteAndCreate(one, base));
      this.#previous = Promise.allSettled([replaced]);
      await replaced;
    }
  }

  async #deleteAndCreate(one: StepwiseKey, base: Base): Promise<void> {
    if (this.#loss !== undefined) throw this.#loss;
    const { key, live } = one;
    await this.#checkWritable(key);
    let isDeleted = false;
    try {
      const { applied, versionsHeld, context } = await this.#calls.write('delete', this.#over(key, base));
      if (applied === false) return;
      isDeleted = true;
      await this.#readRepaired(key);
      await this.#create(one, { context }, applied || versionsHeld === 1 ? [] : crdtChangesOf(live.versions));
    } catch (cause) {
      if (!(cause instanceof CallFailure) || isRace(cause) || !(isDeleted || cause.outcome === 'unknown'))
        throw cause;
      const message = `${cause.message}. The key ${keyText(key)} may now be absent or incomplete, because it had to be deleted first. Fix the cause, and rewind again`;
      this.#loss = new CallFailure({ ...cause, message, reason: '' }, { cause });
      throw this.#loss;
    }
  }

  /** Throws if the caller may not write the key. Every release checks the permission first, and then rejects an update without changes. */
  async #checkWritable(key: Key): Promise<void> {
    try {
      await this.#calls.write('update', UpdateRequest.create({ key, options: this.#options.writeOptions }));
    } catch (error) {
      if (!(error instanceof CallFailure) || error.detail?.field !== 'changes') throw error;
    }
  }

  #create(one: StepwiseKey, base: Base, undeleted: readonly Change[]): Promise<void> {
    const { key, versions, state, nowMicros } = one;
    return state !== undefined && versions[0]?.body?.$case === 'merged'
      ? this.#createCrdt(key, state, undeleted, nowMicros)
      : this.#putAll(key, versions, base);
  }

  /** Writes every version with the same context, which makes them siblings. */
  async #putAll(key: Key, versions: readonly Version[], base: Base): Promise<void> {
    const over = this.#over(key, base);
    for (const { body, expireTime } of versions) {
      const expiry: PutRequest['expiry'] =
        expireTime === undefined
          ? { $case: 'never', value: true }
          : { $case: 'expireTime', value: expireTime };
      const { applied } = await (body?.$case === 'value'
        ? this.#calls.write('put', { ...PutRequest.create(), ...over, value: body.value, expiry })
        : this.#calls.write('delete', over));
      if (applied !== undefined) return;
    }
  }

  async #createCrdt(
    key: Key,
    state: TypedState,
    undeleted: readonly Change[],
    nowMicros: number,
  ): Promise<void> {
    const { bucket } = this.#options;
    const { expiresAt } = state.expiry;
    // An update takes only a TTL, so it comes as close as it can, and a touch then sets the exact time.
    const longestMicros = bucket.defaultTtl && ttlMicrosMax;
    const ttlMicros = expiresAt === undefined ? longestMicros : Math.max(1, expiresAt - nowMicros);
    const ttl = ttlMicros === undefined ? undefined : durationOfMs(Math.min(ttlMicros, ttlMicrosMax) / 1_000);
    for (const changes of updatesFor(state)) await this.#update(key, changes, undeleted, ttl);
    if (ttl === undefined && undeleted.length === 0) return;
    const { context, versions } = await this.#calls.get({ key, options: this.#options.readOptions });
    if (versions[0]?.body?.$case !== 'merged') return;
    const expiry =
      expiresAt === undefined
        ? ({ $case: 'never', value: true } as const)
        : ({ $case: 'expireTime', value: timestampOf(expiresAt) } as const);
    await this.#calls.write('touch', { key, expiry, context, options: this.#options.writeOptions });
  }

  async #update(
    key: Key,
    saved: readonly Change[],
    undeleted: readonly Change[],
    ttl: UpdateRequest['ttl'],
  ): Promise<void> {
    const update = async (): Promise<void> => {
      const { context, versions } = await this.#readRepaired(key);
      const changes = besideRacingWrites(saved, crdtChangesOf(versions), undeleted);
      if (changes.length === 0) return;
      const creating = versions.length === 0 ? creatingChanges(changes) : undefined;
      // In a linearizable bucket, the context is a condition. A busy counter would never meet it, and doesn't need it.
      const request = {
        key,
        changes: creating ?? changes,
        ttl,
        options: this.#options.writeOptions,
        ...(creating === undefined && changes.some(overwrites) && { context }),
      };
      await this.#calls.write('update', { ...UpdateRequest.create(), ...request });
    };
    await withRetries(
      updateAttemptsMax,
      update,
      (error) => error instanceof CallFailure && error.reason === 'CONFLICT',
    );
  }

  /** Reads the key and repairs all of its replicas. One that had missed the deletion would reject a value of another type. */
  #readRepaired(key: Key): Promise<GetResponse> {
    return this.#calls.get({ key, options: this.#options.isLinearizable ? undefined : everyReplica });
  }

  /** Returns the fields of a put or delete that replaces `base` and nothing else. */
  #over(key: Key, { context, revision }: Base) {
    const options = this.#options.writeOptions;
    if (!this.#options.isLinearizable)
      return { key, options, causality: { $case: 'context', value: context }, keepsLater: true } as const;
    // The revision of an absent key can change without a write.
    const test =
      revision === undefined
        ? ({ $case: 'absent', value: true } as const)
        : ({ $case: 'revision', value: revision } as const);
    return { key, options, causality: undefined, condition: { test } };
  }
}
