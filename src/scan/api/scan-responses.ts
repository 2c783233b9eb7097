/** Builds Get responses for scanned keys. If all replicas agree, the scanned record is used. Otherwise the key is read again. */

import { MalformedError } from '../../core/binary.ts';
import { decodeRecord } from '../../core/causality/record-codec.ts';
import type { Bucket } from '../../core/layout/bucket.ts';
import { splitRecordKey } from '../../core/layout/record-key.ts';
import { decodeLinearizableRecord } from '../../core/linearizable/linearizable-record-codec.ts';
import { shownRecord } from '../../core/linearizable/shown-record.ts';
import { crc32 } from '../../env/crc32.ts';
import { type GetResponse, GetResponse_State } from '../../gen/kindred/v1/kv.ts';
import { ReadOptions } from '../../gen/kindred/v1/types.ts';
import { conflictModeOf, get } from '../../key-value/get.ts';
import { execute, fromThisNode, type OperationDependencies } from '../../key-value/operation.ts';
import { getResponseOf, hasSiblings } from '../../key-value/read-response.ts';
import type { FoundKey } from '../partition-scan.ts';

/** The timeout for reading a key whose replicas differ. */
const readMs = 10_000;

export class ScanResponses {
  readonly #bucket: Bucket;
  readonly #options: ReadOptions | undefined;
  readonly #node: OperationDependencies;

  /** `options` must already be validated. They apply to every read. */
  constructor(bucket: Bucket, options: ReadOptions | undefined, node: OperationDependencies) {
    this.#bucket = bucket;
    this.#options = options;
    this.#node = node;
  }

  /**
   * Returns the Get response for a key, without a report. If the record can't be decoded, falls back to a separate read and returns
   * a promise, which may reject with StatusError.
   */
  of(found: FoundKey<GetResponse>): GetResponse | Promise<GetResponse> {
    if (found.kind === 'read') return found.read;
    const { recordKey, record } = found;
    try {
      return this.#responseOf(recordKey, record as Uint8Array);
    } catch (error) {
      if (!(error instanceof MalformedError)) throw error;
      return this.#get(recordKey);
    }
  }

  /** Returns whether the key has siblings. Like `of`, it returns a promise only if the record can't be decoded. */
  isConflict(found: FoundKey<GetResponse>): boolean | Promise<boolean> {
    if (this.#bucket.conflictPolicy === 'linearizable') return false;
    if (found.kind === 'read') return found.read.state === GetResponse_State.STATE_CONFLICT;
    try {
      return hasSiblings(decodeRecord(found.record as Uint8Array, crc32), this.#node.clusterTime.nowMicros());
    } catch (error) {
      if (!(error instanceof MalformedError)) throw error;
      return this.#get(found.recordKey).then(({ state }) => state === GetResponse_State.STATE_CONFLICT);
    }
  }

  /** Reads a key whose replicas differ. Returns `undefined` if it has no value. Rejects with StatusError. */
  async read(recordKey: Uint8Array): Promise<GetResponse | undefined> {
    const response = await this.#get(recordKey);
    return response.state === GetResponse_State.STATE_ABSENT ? undefined : response;
  }

  /** Builds the response for a record that all replicas agree on. Throws MalformedError. */
  #responseOf(recordKey: Uint8Array, record: Uint8Array): GetResponse {
    const { tokens } = this.#node;
    const omitData = this.#options?.omitData ?? false;
    if (this.#bucket.conflictPolicy === 'linearizable') {
      const state = decodeLinearizableRecord(record, crc32);
      // The replica that listed the key has already checked that the value has not expired.
      const view = { recordKey, nowMicros: 0, onConflict: 'return-all', omitData } as const;
      return { ...getResponseOf(shownRecord(state), undefined, view, tokens), revision: state.revision };
    }
    const onConflict = conflictModeOf(this.#options?.onConflict ?? 0);
    const view = { recordKey, nowMicros: this.#node.clusterTime.nowMicros(), onConflict, omitData };
    return getResponseOf(decodeRecord(record, crc32), undefined, view, tokens);
  }

  async #get(recordKey: Uint8Array): Promise<GetResponse> {
    const request = { key: splitRecordKey(recordKey), options: ReadOptions.create(this.#options) };
    const deadlineMs = this.#node.env.clock.monotonicMs() + readMs;
    return { ...(await execute(get, request, fromThisNode(deadlineMs), this.#node)), report: undefined };
  }
}
