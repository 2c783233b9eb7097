/** The coordinator's client for the local replica. It behaves like a peer, without the network. */

import { MalformedError } from '../core/binary.ts';
import type { VersionedRecord } from '../core/causality/record.ts';
import type { NodeId } from '../core/identity.ts';
import { WrongLayoutError } from '../core/layout/wrong-layout.ts';
import { type PartitionStates, withState } from '../core/partition-state.ts';
import type { DiskLoad } from '../core/slowness.ts';
import type { Timers } from '../env/env.ts';
import type { PlacedRecords } from '../replica/placed-records.ts';
import { EngineError } from '../storage/engine.ts';
import { absentDigest, type Digest } from './core/read-core.ts';
import type {
  FailedCall,
  FindResponse,
  MergeOptions,
  MergeResponse,
  PlacingLayout,
  ReplicaClient,
  ReplicaReadResponse,
} from './replica-client.ts';

export type LocalRead =
  | {
      readonly kind: 'found';
      /** The stored bytes. */
      readonly record: Uint8Array;
      /** The decoded record. Accessing it may throw MalformedError. */
      readonly decoded: VersionedRecord;
      /** See `digestOfBytes`. */
      readonly digest: Digest;
    }
  | { readonly kind: 'absent' }
  | { readonly kind: 'corrupt' };

export interface LocalReplicaDependencies {
  readonly records: PlacedRecords;
  readonly layout: Pick<PlacingLayout, 'serving'>;
  readonly timers: Timers;
  readonly disk: Pick<DiskLoad, 'isBacklogged'>;
  readonly storeState: Pick<PartitionStates, 'ofKey'>;
  /** Called for errors that indicate a bug. The coordinator sees only a failed call. */
  readonly onUnexpected: (error: unknown) => void;
}

const wrongLayout: FailedCall = { kind: 'failed', reason: 'wrong-layout' };

export class LocalReplica implements ReplicaClient {
  readonly node: NodeId;
  readonly #deps: LocalReplicaDependencies;

  constructor(node: NodeId, dependencies: LocalReplicaDependencies) {
    this.node = node;
    this.#deps = dependencies;
  }

  /** Calls `done` synchronously. */
  read(
    recordKey: Uint8Array,
    digestOnly: boolean,
    _timeoutMs: number,
    done: (response: ReplicaReadResponse) => void,
    mapVersion: number,
    includeSyncing = false,
  ): void {
    if (mapVersion !== this.#deps.layout.serving) {
      done(wrongLayout);
      return;
    }
    let response: ReplicaReadResponse;
    try {
      response = responseOf(this.#deps.records.read(recordKey), digestOnly);
    } catch (error) {
      if (!(error instanceof EngineError)) throw error;
      response = { kind: 'failed', reason: 'storage-failed' };
    }
    const state = this.#deps.storeState.ofKey(recordKey);
    // Even an empty partition reports a corrupt record, because it can't finish syncing until read repair has restored that record.
    if (response.kind === 'failed') done(response);
    else if (state === 'empty' && !includeSyncing) done({ kind: 'failed', reason: 'syncing' });
    else done(withState(response, state));
  }

  /** Times out after `timeoutMs` like a peer call, because the disk can be slow. */
  merge(
    recordKey: Uint8Array,
    record: Uint8Array,
    options: MergeOptions,
    timeoutMs: number,
    done: (response: MergeResponse) => void,
    mapVersion: number,
  ): void {
    const { records, layout, storeState, onUnexpected } = this.#deps;
    if (mapVersion !== layout.serving) {
      done(wrongLayout);
      return;
    }
    if (this.#deps.disk.isBacklogged) {
      done({ kind: 'failed', reason: 'overloaded' });
      return;
    }
    const response = this.#inTime(timeoutMs, done);
    const { origin, sync, receiverMark } = options;
    // This node delivers a hint to itself if it has replaced the hint's target replica. Like any other hint, it may be outdated.
    if (origin === 'hint' && this.#isOutdated(recordKey, record, receiverMark ?? 0)) {
      response({ kind: 'failed', reason: 'outdated' });
      return;
    }
    records
      .merge(recordKey, record, { sync, restoreCorrupt: origin === 'restore', mapVersion })
      .then(
        (merged): MergeResponse =>
          merged.kind === 'merged'
            ? withState(merged, storeState.ofKey(recordKey))
            : { kind: 'failed', reason: 'record-corrupt' },
        (error: unknown): MergeResponse => {
          if (error instanceof MalformedError) return { kind: 'failed', reason: 'rejected' };
          if (error instanceof WrongLayoutError) return wrongLayout;
          if (!(error instanceof EngineError)) onUnexpected(error);
          else if (error.code === 'disk-full') return { kind: 'failed', reason: error.code };
          return { kind: 'failed', reason: 'storage-failed' };
        },
      )
      .then(response)
      .catch(onUnexpected);
  }

  /** Wraps `done` so that it receives `timed-out` if there is no response within `timeoutMs`. */
  #inTime<Response>(timeoutMs: number, done: (response: Response | FailedCall) => void): typeof done {
    let hasResponded = false;
    const response = (given: Response | FailedCall): void => {
      if (hasResponded) return;
      hasResponded = true;
      timer.cancel();
      done(given);
    };
    const timer = this.#deps.timers.after(timeoutMs, () => response({ kind: 'failed', reason: 'timed-out' }));
    return response;
  }

  /** Returns whether a hint is outdated. Returns false for a malformed key, because the merge will reject that key anyway. */
  #isOutdated(recordKey: Uint8Array, record: Uint8Array, receiverMark: number): boolean {
    try {
      return this.#deps.records.isHintOutdated(recordKey, record, receiverMark);
    } catch (error) {
      if (!(error instanceof MalformedError)) throw error;
      return false;
    }
  }

  find(
    recordKey: Uint8Array,
    requestId: Uint8Array,
    timeoutMs: number,
    done: (response: FindResponse) => void,
    mapVersion: number,
  ): void {
    if (mapVersion !== this.#deps.layout.serving) {
      done(wrongLayout);
      return;
    }
    let response: FindResponse;
    try {
      const found = this.#deps.records.findWrite(recordKey, requestId);
      if (found.kind === 'found' && found.stored !== undefined) {
        const later = this.#inTime(timeoutMs, done);
        const { stored, ...attempt } = found;
        stored.then(
          () => later(attempt),
          () => later({ kind: 'failed', reason: 'storage-failed' }),
        );
        return;
      }
      response = found.kind === 'corrupt' ? { kind: 'failed', reason: 'record-corrupt' } : found;
    } catch (error) {
      if (!(error instanceof EngineError)) throw error;
      response = { kind: 'failed', reason: 'storage-failed' };
    }
    done(response.kind === 'unseen' ? withState(response, this.#deps.storeState.ofKey(recordKey)) : response);
  }

  keepHint(): never {
    throw new Error('assertion failed: a node cannot be its own fallback node');
  }

  forward(): never {
    throw new Error('assertion failed: a node cannot forward a write to itself');
  }
}

function responseOf(stored: LocalRead, digestOnly: boolean): ReplicaReadResponse {
  if (stored.kind === 'corrupt') return { kind: 'failed', reason: 'record-corrupt' };
  if (stored.kind === 'absent')
    return digestOnly ? { kind: 'digest', digest: absentDigest } : { kind: 'record', bytes: undefined };
  const { record: bytes, digest } = stored;
  if (digestOnly) return { kind: 'digest', digest };
  try {
    return { kind: 'record', bytes, record: stored.decoded, digest };
  } catch (error) {
    if (!(error instanceof MalformedError)) throw error;
    return { kind: 'failed', reason: 'record-corrupt' };
  }
}
