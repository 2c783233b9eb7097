/** An in-memory replica for coordinator tests. It holds one record, and responds, hangs or fails as configured. */

import { crc32 } from 'node:zlib';
import {
  digestOfBytes,
  type FailedCall,
  type FindResponse,
  type ForwardResponse,
  type KeepResponse,
  type MergeResponse,
  type ReplicaClient,
  type ReplicaReadResponse,
} from '../../../src/coordinator/replica-client.ts';
import { mergeRecords, type VersionedRecord } from '../../../src/core/causality/record.ts';
import { decodeRecord, encodeRecord } from '../../../src/core/causality/record-codec.ts';
import type { ReplicaFailureReason } from '../../../src/core/failure.ts';
import type { NodeId } from '../../../src/core/identity.ts';
import type { Env } from '../../../src/env/env.ts';

/** `answer` responds synchronously. `silent` never responds, so the call times out. */
export type Manner = 'answer' | 'silent' | ReplicaFailureReason;

export class FakeReplica implements ReplicaClient {
  readonly node: NodeId;
  readonly #env: Env;
  record: VersionedRecord | undefined;
  reading: Manner = 'answer';
  merging: Manner = 'answer';
  finding: FindResponse | 'silent' = { kind: 'unseen' };
  keeping: KeepResponse | 'silent' = { kind: 'stored' };
  /** The replicas for which this node was asked to store a hint, in order. */
  readonly keptFor: NodeId[] = [];
  forwarding: ForwardResponse | 'silent' = { kind: 'failed', reason: 'not-sent' };
  /** Every call, in order: `read`, `digest`, `merge`, `find`, `keep`, `forward`. */
  readonly calls: string[] = [];
  /** Sends every response twice, which a real replica never should. */
  stutters = false;

  constructor(node: NodeId, env: Env) {
    this.node = node;
    this.#env = env;
  }

  read(
    _key: Uint8Array,
    digestOnly: boolean,
    timeoutMs: number,
    done: (response: ReplicaReadResponse) => void,
    _mapVersion?: number,
    includeSyncing = false,
  ): void {
    this.calls.push(digestOnly ? 'digest' : 'read');
    const bytes = this.record === undefined ? undefined : encodeRecord(this.record, crc32);
    const response: ReplicaReadResponse = digestOnly
      ? { kind: 'digest', digest: digestOfBytes(bytes) }
      : { kind: 'record', bytes };
    const manner = includeSyncing && this.reading === 'syncing' ? 'answer' : this.reading;
    this.#response(manner, response, timeoutMs, done);
  }

  merge(
    _key: Uint8Array,
    bytes: Uint8Array,
    options: { readonly sync: boolean },
    timeoutMs: number,
    done: (response: MergeResponse) => void,
  ): void {
    this.calls.push('merge');
    if (this.merging === 'answer') {
      const incoming = decodeRecord(bytes, crc32);
      this.record = this.record === undefined ? incoming : mergeRecords(this.record, incoming, 'siblings');
    }
    this.#response(this.merging, { kind: 'merged', changed: true, synced: options.sync }, timeoutMs, done);
  }

  find(
    _key: Uint8Array,
    _requestId: Uint8Array,
    timeoutMs: number,
    done: (response: FindResponse) => void,
  ): void {
    this.calls.push('find');
    if (this.finding === 'silent') this.#timeOut(timeoutMs, done);
    else done(this.finding);
  }

  /** Grants a claim unless `finding` says otherwise. */
  claim(timeoutMs: number): Promise<'granted' | 'found' | FailedCall> {
    return new Promise((resolve) => {
      const { finding } = this;
      if (finding === 'silent') this.#timeOut(timeoutMs, resolve);
      else if (finding.kind === 'failed') resolve(finding);
      else resolve(finding.kind === 'found' ? 'found' : 'granted');
    });
  }

  keepHint(
    target: NodeId,
    _key: Uint8Array,
    _record: Uint8Array,
    _targetMark: number,
    timeoutMs: number,
    done: (response: KeepResponse) => void,
  ): void {
    this.calls.push('keep');
    this.keptFor.push(target);
    if (this.keeping === 'silent') this.#timeOut(timeoutMs, done);
    else done(this.keeping);
  }

  forward(_operation: Uint8Array, timeoutMs: number, done: (response: ForwardResponse) => void): void {
    this.calls.push('forward');
    if (this.forwarding === 'silent') this.#timeOut(timeoutMs, done);
    else done(this.forwarding);
  }

  #response<A>(
    manner: Manner,
    response: A,
    timeoutMs: number,
    done: (response: A | { readonly kind: 'failed'; readonly reason: ReplicaFailureReason }) => void,
  ): void {
    if (manner === 'silent') {
      this.#timeOut(timeoutMs, done);
      return;
    }
    const given = manner === 'answer' ? response : ({ kind: 'failed', reason: manner } as const);
    done(given);
    if (this.stutters) done(given);
  }

  #timeOut(
    timeoutMs: number,
    done: (response: { readonly kind: 'failed'; readonly reason: ReplicaFailureReason }) => void,
  ): void {
    this.#env.timers.after(timeoutMs, () => done({ kind: 'failed', reason: 'timed-out' }));
  }
}
