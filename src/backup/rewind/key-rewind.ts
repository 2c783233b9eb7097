/**
 * Rewinds one key. Every write replaces only what the rewind has read, so a write that races with it survives: as a sibling, as the
 * last write, or by making a condition fail.
 */

import { CallFailure } from '../../cli/client/failure.ts';
import type { VersionedRecord } from '../../core/causality/record.ts';
import type { TypedState } from '../../core/crdt/typed-state.ts';
import { type Bucket, ConflictPolicy } from '../../gen/kindred/v1/bucket.ts';
import { type Change, type GetResponse, PutRequest, UpdateRequest } from '../../gen/kindred/v1/kv.ts';
import {
  ConsistencyLevel,
  type Key,
  ReadOptions,
  type Version,
  WriteOptions,
} from '../../gen/kindred/v1/types.ts';
import { durationOfMs, timestampOf } from '../../grpc-server/protobuf-time.ts';
import { ttlMicrosMax } from '../../key-value/request-options.ts';
import { decideRewind, isSameState, type RewindRules, type RewindStep } from '../core/rewind-step.ts';
import { besideRacingWrites, overwrites, updatesFor } from './crdt-updates.ts';
import { exceededLimit, type LiveLimits } from './exceeded-limit.ts';
import type { KeyCalls } from './key-calls.ts';
import { crdtChangesOf, liveStateOf, savedStateOf, type VisibleState } from './key-state.ts';

export interface SavedKey {
  readonly key: Key;
  /** Undefined if the backup doesn't have the key. */
  readonly record: VersionedRecord | undefined;
}

export type KeyOutcome =
  /** `raced` means that another client wrote the key during its rewind, so the key differs from the backup. */
  | { readonly kind: Exclude<RewindStep['kind'], 'impossible'> | 'raced' }
  | { readonly kind: 'failed'; readonly problem: string };

export interface KeyRewindOptions extends Omit<RewindRules, 'isLinearizable'>, LiveLimits {
  /** The live bucket. */
  readonly bucket: Bucket;
  readonly dryRun: boolean;
  readonly nowMicros: () => number;
}

/** The state that a write replaces. The revision is set if the key is linearizable and has a value. */
type Base = Pick<GetResponse, 'context' | 'revision'>;

const eachQuorum = { $case: 'consistency', value: ConsistencyLevel.CONSISTENCY_LEVEL_EACH_QUORUM } as const;
const everyReplica = ReadOptions.create({
  strength: { $case: 'consistency', value: ConsistencyLevel.CONSISTENCY_LEVEL_ALL },
  fallback: [eachQuorum.value],
});
/** These failures mean that another client has written the key. */
const raceReasons: readonly string[] = ['CONFLICT', 'TYPE_MISMATCH'];
/** These failures concern one key, so the rewind continues with the others. */
const keyReasons: readonly string[] = ['TOO_LARGE', 'TOO_MANY_SIBLINGS'];
const updateAttemptsMax = 10;

export class KeyRewind {
  readonly readOptions: ReadOptions | undefined;
  readonly #calls: KeyCalls;
  readonly #options: KeyRewindOptions & RewindRules;
  readonly #writeOptions: WriteOptions;

  constructor(calls: KeyCalls, options: KeyRewindOptions) {
    const isLinearizable = options.bucket.conflictPolicy === ConflictPolicy.CONFLICT_POLICY_LINEARIZABLE;
    // The bucket's default levels may be too weak to see the write that the rewind should undo.
    const strength = isLinearizable ? undefined : eachQuorum;
    this.#calls = calls;
    this.#options = { ...options, isLinearizable };
    this.readOptions = ReadOptions.create({ strength });
    this.#writeOptions = WriteOptions.create({ strength });
  }

  decide({ record }: SavedKey, live: GetResponse): RewindStep {
    const saved = savedStateOf(record, this.#options.nowMicros());
    return decideRewind(saved, liveStateOf(live.versions), this.#options);
  }

  /** Throws CallFailure if a failure would also affect other keys, or if the outcome of a write is unknown. */
  async run({ key, record }: SavedKey): Promise<KeyOutcome> {
    let deletesFirst = false;
    try {
      const live = await this.#calls.get({ key, options: this.readOptions });
      const saved = savedStateOf(record, this.#options.nowMicros());
      const step = decideRewind(saved, liveStateOf(live.versions), this.#options);
      if (step.kind === 'impossible')
        return { kind: 'failed', problem: 'the backup has both a CRDT and a plain value for this key' };
      if (step.kind !== 'deleted' && !('deletesFirst' in step)) return { kind: step.kind };
      const problem = exceededLimit(saved.versions, record?.state, this.#options);
      if (problem !== undefined) return { kind: 'failed', problem };
      if (this.#options.dryRun) return { kind: step.kind };
      deletesFirst = step.kind === 'deleted' || step.deletesFirst;
      const isDone = await this.#write(key, saved, record?.state, live, deletesFirst).catch(unlessRaced);
      if (isDone) return { kind: step.kind };
      const after = await this.#calls.get({ key, options: this.readOptions });
      return { kind: isSameState(saved, liveStateOf(after.versions)) ? step.kind : 'raced' };
    } catch (error) {
      if (
        !(error instanceof CallFailure) ||
        error.outcome === 'unknown' ||
        !keyReasons.includes(error.reason)
      )
        throw error;
      const loss =
        '. The key may now be absent or incomplete, because it is deleted first. To read its saved value, use "kindred restore --into"';
      return { kind: 'failed', problem: error.message + (deletesFirst ? loss : '') };
    }
  }

  /** Returns true if the responses prove that the key has the saved state. */
  async #write(
    key: Key,
    { versions }: VisibleState,
    state: TypedState | undefined,
    live: GetResponse,
    deletesFirst: boolean,
  ): Promise<boolean> {
    const base = live.versions.length > 0 ? live : { context: live.context };
    const deletion = deletesFirst ? await this.#calls.write('delete', this.#over(key, base)) : undefined;
    if (deletion?.applied === false) return false;
    const isGone = deletion === undefined || deletion.applied === true || deletion.versionsHeld === 1;
    if (versions.length === 0) return isGone;
    if (state !== undefined && versions[0]?.body?.$case === 'merged') {
      await this.#createCrdt(key, state, isGone ? [] : crdtChangesOf(live.versions));
      return false;
    }
    if (deletion === undefined) return await this.#putAll(key, versions, base);
    await this.#readRepaired(key);
    return await this.#putAll(key, versions, { context: deletion.context });
  }

  /** Writes every version with the same context, which makes them siblings. */
  async #putAll(key: Key, versions: readonly Version[], base: Base): Promise<boolean> {
    const over = this.#over(key, base);
    let held = 0;
    for (const { body, expireTime } of versions) {
      const expiry: PutRequest['expiry'] =
        expireTime === undefined
          ? { $case: 'never', value: true }
          : { $case: 'expireTime', value: expireTime };
      const { applied, versionsHeld } = await (body?.$case === 'value'
        ? this.#calls.write('put', { ...PutRequest.create(), ...over, value: body.value, expiry })
        : this.#calls.write('delete', over));
      if (applied !== undefined) return applied;
      held = versionsHeld;
    }
    return held === versions.length;
  }

  async #createCrdt(key: Key, state: TypedState, undeleted: readonly Change[]): Promise<void> {
    const { bucket, nowMicros } = this.#options;
    const { expiresAt } = state.expiry;
    // An update takes only a TTL, so it comes as close as it can, and a touch then sets the exact time.
    const longestMicros = bucket.defaultTtl && ttlMicrosMax;
    const ttlMicros = expiresAt === undefined ? longestMicros : Math.max(1, expiresAt - nowMicros());
    const ttl = ttlMicros === undefined ? undefined : durationOfMs(Math.min(ttlMicros, ttlMicrosMax) / 1_000);
    for (const changes of updatesFor(state)) await this.#update(key, changes, undeleted, ttl);
    if (ttl === undefined && undeleted.length === 0) return;
    const { context, versions } = await this.#calls.get({ key, options: this.readOptions });
    if (versions[0]?.body?.$case !== 'merged') return;
    const expiry =
      expiresAt === undefined
        ? ({ $case: 'never', value: true } as const)
        : ({ $case: 'expireTime', value: timestampOf(expiresAt) } as const);
    await this.#calls.write('touch', { key, expiry, context, options: this.#writeOptions });
  }

  async #update(
    key: Key,
    saved: readonly Change[],
    undeleted: readonly Change[],
    ttl: UpdateRequest['ttl'],
  ): Promise<void> {
    for (let attempt = 1; ; attempt++) {
      const { context, versions } = await this.#readRepaired(key);
      const changes = besideRacingWrites(saved, crdtChangesOf(versions), undeleted);
      if (changes.length === 0) return;
      // In a linearizable bucket, the context is a condition. A busy counter would never meet it, and doesn't need it.
      const request = {
        key,
        changes,
        ttl,
        options: this.#writeOptions,
        ...(changes.some(overwrites) && { context }),
      };
      try {
        await this.#calls.write('update', { ...UpdateRequest.create(), ...request });
        return;
      } catch (error) {
        if (!(error instanceof CallFailure) || error.reason !== 'CONFLICT' || attempt === updateAttemptsMax)
          throw error;
      }
    }
  }

  /** Reads the key and repairs all of its replicas. One that had missed the deletion would reject a value of another type. */
  #readRepaired(key: Key): Promise<GetResponse> {
    return this.#calls.get({ key, options: this.#options.isLinearizable ? undefined : everyReplica });
  }

  /** Returns the fields of a put or delete that replaces `base` and nothing else. */
  #over(key: Key, { context, revision }: Base) {
    const options = this.#writeOptions;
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

function unlessRaced(error: unknown): false {
  if (error instanceof CallFailure && raceReasons.includes(error.reason)) return false;
  throw error;
}
