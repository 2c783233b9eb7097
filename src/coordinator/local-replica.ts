/** This node's own replica as the coordinator sees it. It gives the same answers as a peer, without the network. */

import { MalformedError } from '../core/binary.ts';
import type { Dot } from '../core/causality/clocks.ts';
import type { VersionedRecord } from '../core/causality/record.ts';
import { absentDigest, type Digest } from '../core/coordinator/read-core.ts';
import type { NodeId } from '../core/identity.ts';
import { WrongLayoutError } from '../core/layout/wrong-layout.ts';
import type { Timers } from '../env/env.ts';
import { EngineError } from '../storage/engine.ts';
import type {
  FailedCall,
  FindResponse,
  MergeOptions,
  MergeResponse,
  PlacingLayout,
  ReplicaClient,
  ReplicaReadResponse,
} from './replica-client.ts';

/** What the replica holds for a key. */
export type LocalRead =
  | {
      readonly kind: 'found';
      /** The stored bytes. */
      readonly record: Uint8Array;
      /** Throws MalformedError. */
      readonly decoded: VersionedRecord;
      /** See `digestOfBytes`. */
      readonly digest: Digest;
    }
  | { readonly kind: 'absent' }
  | { readonly kind: 'damaged' };

/**
 * What this node's replica does. Every method throws EngineError, and MalformedError for bytes that are no record key. A merge also
 * rejects with WrongLayoutError.
 */
export interface LocalRecords {
  read(recordKey: Uint8Array): LocalRead;
  /**
   * Whether a hint may be older than a deletion that was collected here. `receiverMark`: the newest mark of this store that was
   * known when the hint was kept.
   */
  isHintOutdated(recordKey: Uint8Array, record: Uint8Array, receiverMark: number): boolean;
  merge(
    recordKey: Uint8Array,
    record: Uint8Array,
    options: { readonly sync: boolean; readonly restoreCorrupt: boolean; readonly placedBy: number },
  ): Promise<Extract<MergeResponse, { readonly kind: 'merged' }> | { readonly kind: 'damaged' }>;
  findWrite(
    recordKey: Uint8Array,
    requestId: Uint8Array,
  ):
    | { readonly kind: 'found'; readonly dot: Dot; readonly stored?: Promise<void> | undefined }
    | { readonly kind: 'unseen' }
    | { readonly kind: 'damaged' };
}

export interface LocalReplicaDependencies {
  readonly records: LocalRecords;
  readonly layout: Pick<PlacingLayout, 'serving'>;
  readonly timers: Timers;
  /** Called with errors that only a bug can cause. The coordinator only learns that the call failed. */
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

  /** Answers before it returns. */
  read(
    recordKey: Uint8Array,
    digestOnly: boolean,
    _timeoutMs: number,
    done: (response: ReplicaReadResponse) => void,
    placedBy: number,
  ): void {
    if (placedBy !== this.#deps.layout.serving) {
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
    done(response);
  }

  /** Gives up after `timeoutMs`, like the link to a peer, because the disk may take longer. */
  merge(
    recordKey: Uint8Array,
    record: Uint8Array,
    options: MergeOptions,
    timeoutMs: number,
    done: (response: MergeResponse) => void,
    placedBy: number,
  ): void {
    const { records, layout, onUnexpected } = this.#deps;
    if (placedBy !== layout.serving) {
      done(wrongLayout);
      return;
    }
    const response = this.#inTime(timeoutMs, done);
    const { origin, sync, receiverMark } = options;
    // The hint was kept for a node that is no longer a home, and this node is one now. So it is checked like a hint from a peer.
    if (origin === 'hint' && this.#isOutdated(recordKey, record, receiverMark ?? 0)) {
      response({ kind: 'failed', reason: 'outdated' });
      return;
    }
    records
      .merge(recordKey, record, { sync, restoreCorrupt: origin === 'restore', placedBy })
      .then(
        (merged): MergeResponse =>
          merged.kind === 'merged' ? merged : { kind: 'failed', reason: 'record-damaged' },
        (error: unknown): MergeResponse => {
          if (error instanceof MalformedError) return { kind: 'failed', reason: 'refused' };
          if (error instanceof WrongLayoutError) return wrongLayout;
          if (!(error instanceof EngineError)) onUnexpected(error);
          return { kind: 'failed', reason: 'storage-failed' };
        },
      )
      .then(response)
      .catch(onUnexpected);
  }

  /** The same as `done`, but with the answer `timed-out` if there is none after `timeoutMs`. */
  #inTime<Response>(timeoutMs: number, done: (response: Response | FailedCall) => void): typeof done {
    let isResponded = false;
    const response = (given: Response | FailedCall): void => {
      if (isResponded) return;
      isResponded = true;
      timer.cancel();
      done(given);
    };
    const timer = this.#deps.timers.after(timeoutMs, () => response({ kind: 'failed', reason: 'timed-out' }));
    return response;
  }

  /** False for a key that cannot be placed, because the merge refuses it. */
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
    placedBy: number,
  ): void {
    if (placedBy !== this.#deps.layout.serving) {
      done(wrongLayout);
      return;
    }
    let response: FindResponse;
    try {
      const found = this.#deps.records.findWrite(recordKey, requestId);
      if (found.kind === 'found' && found.stored !== undefined) {
        const later = this.#inTime(timeoutMs, done);
        found.stored.then(
          () => later({ kind: 'found', dot: found.dot }),
          () => later({ kind: 'failed', reason: 'storage-failed' }),
        );
        return;
      }
      response = found.kind === 'damaged' ? { kind: 'failed', reason: 'record-damaged' } : found;
    } catch (error) {
      if (!(error instanceof EngineError)) throw error;
      response = { kind: 'failed', reason: 'storage-failed' };
    }
    done(response);
  }

  keepHint(): never {
    throw new Error('assertion failed: a node does not stand in for itself');
  }

  forward(): never {
    throw new Error('assertion failed: a node does not forward to itself');
  }
}

function responseOf(stored: LocalRead, digestOnly: boolean): ReplicaReadResponse {
  if (stored.kind === 'damaged') return { kind: 'failed', reason: 'record-damaged' };
  if (stored.kind === 'absent')
    return digestOnly ? { kind: 'digest', digest: absentDigest } : { kind: 'record', bytes: undefined };
  const { record: bytes, digest } = stored;
  if (digestOnly) return { kind: 'digest', digest };
  try {
    return { kind: 'record', bytes, record: stored.decoded, digest };
  } catch (error) {
    if (!(error instanceof MalformedError)) throw error;
    return { kind: 'failed', reason: 'record-damaged' };
  }
}
