/** An in-flight read. `ReadCore` decides what to fetch and repair, while this class performs the I/O and manages timeouts. */

import { MalformedError } from '../core/binary.ts';
import type { CausalContext, VersionedRecord } from '../core/causality/record.ts';
import { decodeRecord, encodeRecord } from '../core/causality/record-codec.ts';
import type { ResponseGroup } from '../core/consistency-level.ts';
import type { ReplicaFailureReason } from '../core/failure.ts';
import type { NodeId } from '../core/identity.ts';
import type { Bucket } from '../core/layout/bucket.ts';
import { crc32 } from '../env/crc32.ts';
import type { Deadlines } from '../env/deadlines.ts';
import type { Env, Timer } from '../env/env.ts';
import { type Digest, ReadCore } from './core/read-core.ts';
import type { ReadStep } from './core/read-options.ts';
import { absentDigest } from './core/read-responses.ts';
import {
  digestOfBytes,
  type MergeResponse,
  type ReplicaClient,
  type ReplicaReadResponse,
  recordOf,
} from './replica-client.ts';

export interface ReadRunDependencies {
  readonly env: Env;
  readonly clientOf: (node: NodeId) => ReplicaClient;
  /** The reads that may be hedged, ordered by when their hedge is due. Omit this to disable hedging. */
  readonly hedges?: Deadlines<ReadRun>;
  readonly onHedge: () => void;
}

/** A level to try. The requested level comes first, followed by the fallback levels. */
export interface ReadAttempt {
  readonly groups: readonly ResponseGroup[];
  readonly blockingRepair: boolean;
}

export interface ReadRunOptions {
  readonly recordKey: Uint8Array;
  readonly bucket: Bucket;
  /** The version of the cluster map that was used to look up the key's replicas. */
  readonly mapVersion: number;
  readonly candidates: readonly NodeId[];
  /** See `ReadCoreOptions`. */
  readonly restoreFrom: readonly ResponseGroup[] | undefined;
  /** If true, stores that are still syncing respond too. See `fullRestoreGroupsOf`. */
  readonly includeSyncing?: boolean;
  /** The levels to try, in order. The read uses the first level that the responses satisfy. */
  readonly attempts: readonly ReadAttempt[];
  readonly minContext: CausalContext | undefined;
  readonly deadlineMs: number;
  /** The delay before the read is hedged to one more replica, or `undefined` for no hedging. */
  readonly hedgeAfterMs: number | undefined;
  /** If true, the hedge goes to all remaining replicas. */
  readonly hedgesAll?: boolean;
}

export type ReadRunResult =
  | {
      readonly kind: 'answer';
      readonly record: VersionedRecord | undefined;
      /** The index of the attempt whose level was met. */
      readonly attempt: number;
      readonly core: ReadCore;
      readonly repairStarted: boolean;
    }
  /** `wrong-layout` means that a replica has a newer cluster map, so the key's replicas must be looked up again. */
  | { readonly kind: 'unmet' | 'context-not-reached' | 'wrong-layout'; readonly core: ReadCore };

/** The fraction of the remaining time reserved for fallback levels, which also need to fetch and repair records. */
const fallbackShare = 0.25;
/**
 * The fraction of the remaining time that a read waits for slow local replicas before it searches other
 * regions for `minContext`.
 */
const localShare = 0.1;

export class ReadRun {
  readonly #deps: ReadRunDependencies;
  readonly #options: ReadRunOptions;
  readonly #core: ReadCore;
  readonly #done: (result: ReadRunResult) => void;
  #attempt = 0;
  #finished = false;
  #advancing = false;
  #again = false;
  #repairStarted = false;
  #widening: Timer | undefined;

  /** `done` is called exactly once, possibly before `start` returns. */
  constructor(deps: ReadRunDependencies, options: ReadRunOptions, done: (result: ReadRunResult) => void) {
    this.#deps = deps;
    this.#options = options;
    this.#done = done;
    const first = options.attempts[0] as ReadAttempt;
    this.#core = new ReadCore({
      candidates: options.candidates,
      groups: first.groups,
      blockingRepair: first.blockingRepair,
      minContext: options.minContext,
      policy: options.bucket.conflictPolicy,
      restoreFrom: options.restoreFrom,
      digestOf: (record) => digestOfBytes(encodeRecord(record, crc32)),
    });
  }

  start(): void {
    this.#advance();
    const { env, hedges } = this.#deps;
    const { hedgeAfterMs, minContext, attempts } = this.#options;
    if (this.#finished) return;
    if (hedgeAfterMs !== undefined) hedges?.add(this, env.clock.monotonicMs() + hedgeAfterMs);
    if (minContext !== undefined && attempts.some(isRegional)) {
      this.#widening = env.timers.after(this.#remainingMs() * localShare, () => {
        this.#core.widen();
        this.#advance();
      });
    }
  }

  /** Hedges the read because the responses are slow. */
  hedgeRead(): void {
    const step = this.#core.hedge();
    if (step.kind !== 'ask') return;
    this.#deps.onHedge();
    this.#execute(step);
    if (this.#options.hedgesAll === true && !this.#finished) this.hedgeRead();
  }

  /** Runs the next steps. It loops instead of recursing, because the local replica responds synchronously during a step. */
  #advance(): void {
    if (this.#advancing) {
      this.#again = true;
      return;
    }
    this.#advancing = true;
    try {
      do {
        this.#again = false;
        if (!this.#finished) this.#execute(this.#core.step());
      } while (this.#again);
    } finally {
      this.#advancing = false;
    }
  }

  #execute(step: ReadStep): void {
    switch (step.kind) {
      case 'wait':
        return;
      case 'ask':
        for (const node of step.records) this.#read(node, false);
        // This fault injection is safe because a digest only saves bandwidth.
        for (const node of step.digests) this.#read(node, !this.#deps.env.rarePath('read-no-digests'));
        return;
      case 'repair':
        this.#repair(step.record, step.nodes);
        // Check again without waiting for the repairs, because enough replicas may already have the record to meet the level.
        this.#again = true;
        return;
      case 'answer':
        this.#finish({
          kind: 'answer',
          record: step.record,
          attempt: this.#attempt,
          core: this.#core,
          repairStarted: this.#repairStarted,
        });
        return;
      case 'unmet':
      case 'context-not-reached': {
        const weaker = step.kind === 'unmet' ? this.#options.attempts[this.#attempt + 1] : undefined;
        if (weaker === undefined) {
          this.#finish({ kind: step.kind, core: this.#core });
          return;
        }
        this.#attempt++;
        this.#core.weaken(weaker.groups, weaker.blockingRepair);
        this.#again = true;
        return;
      }
    }
  }

  #read(node: NodeId, digestOnly: boolean): void {
    this.#deps
      .clientOf(node)
      .read(
        this.#options.recordKey,
        digestOnly,
        this.#remainingMs(),
        (response) => this.#responded(node, response),
        this.#options.mapVersion,
        this.#options.includeSyncing,
      );
  }

  #responded(node: NodeId, response: ReplicaReadResponse): void {
    if (this.#finished) return;
    if (response.kind !== 'failed' && (response.state === 'rebuilding' || response.state === 'regional')) {
      const isAbsent =
        response.kind === 'digest' ? response.digest === absentDigest : response.bytes === undefined;
      this.#core.distrust(node, response.state, isAbsent);
    }
    switch (response.kind) {
      case 'record':
        this.#record(node, response);
        break;
      case 'digest':
        this.#core.responseDigest(node, this.#maybeAlterDigest(response.digest));
        break;
      case 'failed':
        this.#failed(node, response.reason);
        break;
    }
    this.#advance();
  }

  /** Handles a failed call. `wrong-layout` ends the read, because a quorum can't mix responses from different map versions. */
  #failed(node: NodeId, reason: ReplicaFailureReason): void {
    this.#core.failed(node, reason);
    if (reason === 'wrong-layout') this.#finish({ kind: 'wrong-layout', core: this.#core });
  }

  /** Injects a digest mismatch. This is safe because a mismatch only causes the full record to be fetched. */
  #maybeAlterDigest(digest: Digest): Digest {
    return this.#deps.env.rarePath('read-digest-differs') ? `${digest} differs` : digest;
  }

  #record(node: NodeId, response: Extract<ReplicaReadResponse, { readonly kind: 'record' }>): void {
    try {
      this.#core.responseRecord(node, recordOf(response), response.digest ?? digestOfBytes(response.bytes));
    } catch (error) {
      if (!(error instanceof MalformedError)) throw error;
      this.#core.failed(node, 'record-corrupt');
    }
  }

  #repair(record: VersionedRecord, nodes: readonly NodeId[]): void {
    // Don't repair after the deadline. If this process was paused for a long time, the replicas may have garbage-collected the
    // tombstone for one of this record's versions. Sending the record would then resurrect that version (ADR 16).
    if (this.#deps.env.clock.monotonicMs() > this.#options.deadlineMs) {
      for (const node of nodes) this.#core.failed(node, 'timed-out');
      return;
    }
    this.#repairStarted = true;
    const bytes = encodeRecord(record, crc32);
    // A repair must be as durable as the bucket's writes, so fsync it unless the bucket is buffered.
    const sync = this.#options.bucket.durability !== 'buffered';
    for (const node of nodes) {
      const options = { origin: this.#core.isCorrupt(node) ? 'restore' : 'read-repair', sync } as const;
      const { recordKey, mapVersion } = this.#options;
      const merged = (response: MergeResponse): void => {
        if (this.#finished) return;
        if (response.kind === 'failed') this.#failed(node, response.reason);
        else if (sync && !response.synced) this.#core.failed(node, 'not-synced');
        else this.#repaired(node, response.withoutReplaced);
        this.#advance();
      };
      this.#deps.clientOf(node).merge(recordKey, bytes, options, this.#remainingMs(), merged, mapVersion);
    }
  }

  /** `held` is the replica's record if it differs from the one that was sent. */
  #repaired(node: NodeId, held: Uint8Array | undefined): void {
    if (held === undefined) {
      this.#core.repaired(node);
      return;
    }
    try {
      this.#core.repaired(node, { record: decodeRecord(held, crc32), digest: digestOfBytes(held) });
    } catch (error) {
      if (!(error instanceof MalformedError)) throw error;
      this.#core.failed(node, 'rejected');
    }
  }

  #remainingMs(): number {
    const { deadlineMs, attempts } = this.#options;
    const leftMs = deadlineMs - this.#deps.env.clock.monotonicMs();
    const isLast = this.#attempt === attempts.length - 1;
    return Math.max(1, isLast ? leftMs : leftMs * (1 - fallbackShare));
  }

  #finish(result: ReadRunResult): void {
    this.#finished = true;
    this.#deps.hedges?.delete(this);
    this.#widening?.cancel();
    this.#done(result);
  }
}

function isRegional({ groups }: ReadAttempt): boolean {
  return groups.some(({ region }) => region !== undefined);
}
