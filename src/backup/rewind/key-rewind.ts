/**
 * Rewinds one key in a single write, so a failure leaves the live value in place. The write replaces only what the rewind has read, so
 * a write that races with it survives: as a sibling, as the last write, or by making a condition fail.
 */

import type { VersionedRecord } from '../../core/causality/record.ts';
import { type Bucket, ConflictPolicy } from '../../gen/kindred/v1/bucket.ts';
import type { ExportedRecord } from '../../gen/kindred/v1/export.ts';
import type { GetResponse } from '../../gen/kindred/v1/kv.ts';
import { ConsistencyLevel, type Key, ReadOptions, WriteOptions } from '../../gen/kindred/v1/types.ts';
import { timestampOf } from '../../grpc-server/protobuf-time.ts';
import { CallFailure } from '../../toolkit/client/failure.ts';
import { exportedVersions } from '../../transfer/exported-record.ts';
import { decideRewind, isSameState, type RewindRules, type RewindStep } from '../core/rewind-step.ts';
import { exceededLimit, type LiveLimits } from './exceeded-limit.ts';
import { isRace, type KeyCalls } from './key-calls.ts';
import { crdtChangesOf, liveStateOf, savedStateOf } from './key-state.ts';

export interface SavedKey {
  readonly key: Key;
  /** Undefined if the backup doesn't have the key. */
  readonly record: VersionedRecord | undefined;
}

type Write = Extract<RewindStep, { readonly kind: 'created' | 'replaced' | 'deleted' }>;

export type KeyOutcome =
  /** `raced` means that another client wrote the key during its rewind, so the key differs from the backup. */
  | { readonly kind: Exclude<RewindStep['kind'], 'impossible' | 'undated'> | 'raced' }
  /** `withRoom` is set if the bucket or a disk is full. It is the outcome that the key would have otherwise. */
  | { readonly kind: 'failed'; readonly problem: string; readonly withRoom?: Write['kind'] };

export interface KeyRewindOptions extends Pick<RewindRules, 'missingOnly' | 'deleteNew'>, LiveLimits {
  /** The live bucket. */
  readonly bucket: Bucket;
  readonly dryRun: boolean;
  /** Returns the cluster's time, or `undefined` if the cluster can't confirm it. */
  readonly nowMicros: () => number | undefined;
}

const eachQuorum = { $case: 'consistency', value: ConsistencyLevel.CONSISTENCY_LEVEL_EACH_QUORUM } as const;
/** These failures concern one key, so the rewind continues with the others. */
const keyReasons: readonly string[] = ['TOO_LARGE', 'TOO_MANY_SIBLINGS', 'DISK_FULL'];
const problems = {
  impossible: 'the backup has both a CRDT and a plain value for this key',
  undated:
    "the saved value has a TTL, and the cluster can't confirm the time. Start the nodes that are down, and correct the nodes' clocks",
};

export class KeyRewind {
  readonly readOptions: ReadOptions;
  /** In a dry run, the first error that named a missing permission. */
  denial: string | undefined;
  readonly #calls: KeyCalls;
  readonly #options: KeyRewindOptions & Pick<RewindRules, 'isLinearizable'>;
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

  decide(
    { record }: SavedKey,
    live: GetResponse,
    nowMicros: number | undefined = this.#options.nowMicros(),
  ): RewindStep {
    const rules = { ...this.#options, isTimeKnown: nowMicros !== undefined };
    return decideRewind(savedStateOf(record, nowMicros), liveStateOf(live.versions), rules);
  }

  /** Throws CallFailure if a failure would also affect other keys, or if the outcome of a write is unknown. */
  async run(one: SavedKey): Promise<KeyOutcome> {
    const { key, record } = one;
    const read = (): Promise<GetResponse> => this.#calls.get({ key, options: this.readOptions });
    let step: RewindStep | undefined;
    try {
      const live = await read();
      const nowMicros = this.#options.nowMicros();
      step = this.decide(one, live, nowMicros);
      if (step.kind === 'impossible' || step.kind === 'undated')
        return { kind: 'failed', problem: problems[step.kind] };
      if (!isWrite(step)) return { kind: step.kind };
      const saved = savedStateOf(record, nowMicros);
      const problem = exceededLimit(saved.versions, record?.state, this.#options);
      if (problem !== undefined) return { kind: 'failed', problem };
      const mismatch = await this.#write(one, step, { live, nowMicros }).catch((error: CallFailure) => {
        if (!isRace(error)) throw error;
        return error.reason === 'TYPE_MISMATCH' ? error.message : undefined;
      });
      if (this.#options.dryRun && mismatch === undefined) return { kind: step.kind };
      const after = liveStateOf((await read()).versions);
      if (isSameState(saved, after)) return { kind: step.kind };
      // If the key hasn't changed, no other client caused the mismatch.
      const hasFailed = mismatch !== undefined && isSameState(liveStateOf(live.versions), after);
      return hasFailed ? { kind: 'failed', problem: mismatch } : { kind: 'raced' };
    } catch (error) {
      if (!(error instanceof CallFailure) || error.outcome === 'unknown') throw error;
      const planned = step !== undefined && isWrite(step) ? step.kind : undefined;
      if (!keyReasons.includes(error.reason)) throw error;
      const lacksRoom = planned !== undefined && error.code === 'RESOURCE_EXHAUSTED';
      return { kind: 'failed', problem: error.message, ...(lacksRoom && { withRoom: planned }) };
    }
  }

  async #write(
    { key, record }: SavedKey,
    step: Write,
    { live, nowMicros }: { live: GetResponse; nowMicros: number | undefined },
  ): Promise<void> {
    const { dryRun, missingOnly, isLinearizable } = this.#options;
    const counts = crdtChangesOf(live.versions).filter(
      ({ change }) => change?.$case === 'count' || change?.$case === 'countUp',
    );
    try {
      await this.#calls.rewind({
        record: { ...(record ? compactExport(record) : { clock: undefined, versions: [] }), key },
        context: live.context,
        counts,
        // A node whose clock is ahead reports a live key as absent.
        ifAbsent: step.kind === 'created' && (missingOnly || isLinearizable),
        time: nowMicros === undefined ? undefined : timestampOf(nowMicros),
        dryRun,
        options: this.#writeOptions,
      });
    } catch (error) {
      // A dry run needs only the permission to read.
      if (!dryRun || !(error instanceof CallFailure) || error.code !== 'PERMISSION_DENIED') throw error;
      this.denial ??= error.message;
    }
  }
}

function isWrite(step: RewindStep): step is Write {
  return step.kind === 'created' || step.kind === 'replaced' || step.kind === 'deleted';
}

/** Leaves out the value of a CRDT, which the node derives from the state. */
function compactExport(record: VersionedRecord): Omit<ExportedRecord, 'key'> {
  const { clock, versions } = exportedVersions(record);
  return {
    clock,
    versions: versions.map((one) => (one.mergeState.length > 0 ? { ...one, version: undefined } : one)),
  };
}
