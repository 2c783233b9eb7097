/** The RPCs that `kindred lock` sends. The TypeScript client's `lease.ts` decides when to send them. */

import { randomBytes } from 'node:crypto';
import { hostname } from 'node:os';
import type { HolderWrite, LeaseKey } from '../../clients/typescript/src/lease.ts';
import type { Duration } from '../gen/google/protobuf/duration.ts';
import {
  GetResponse_State,
  KeyValueServiceDefinition,
  PutRequest,
  PutResponse,
} from '../gen/kindred/v1/kv.ts';
import { type Key, WriteOptions } from '../gen/kindred/v1/types.ts';
import { durationOfMs } from '../grpc-server/protobuf-time.ts';
import type { ClusterClient } from '../toolkit/client/client.ts';
import { asFailure, CallFailure } from '../toolkit/client/failure.ts';
import { resumedStream } from '../toolkit/client/resumed-stream.ts';

/** A fraction of the lease's TTL. It is used both as the timeout of one renewal and as the job's grace period for stopping. */
export const GRACE = 0.1;
/** Caps the renewal timeout, so that a very long TTL doesn't overflow Node's timers. */
const touchMsMax = 12 * 3_600_000;
/** A waiter reconnects after it has missed three heartbeats. */
const silentMsMax = 15_000;

/**
 * Sends the requests for a lock. After a failure, the next put or touch goes to a different node, because the node that failed may
 * be hung or cut off from the majority.
 */
export class LockKey implements LeaseKey<CallFailure> {
  readonly #client: ClusterClient;
  /** Lease renewals use this separate client, which has a short timeout. */
  readonly #touches: ClusterClient;
  readonly #key: Key;
  readonly #expiry: { $case: 'ttl'; value: Duration };
  #putOptions = newWriteOptions();
  #lastPut = PutResponse.create();
  #putsFailed = 0;
  #touchesFailed = 0;

  constructor(client: ClusterClient, key: Key, ttlMs: number) {
    this.#client = client;
    this.#touches = client.withTimeouts({ timeoutMs: Math.min(Math.floor(ttlMs * GRACE), touchMsMax) });
    this.#key = key;
    this.#expiry = { $case: 'ttl', value: durationOfMs(ttlMs) };
  }

  /** The fencing token, which is greater than that of every previous holder. */
  get token(): number {
    return this.#lastPut.revision ?? 0;
  }

  /** The lock's holder, as reported by the most recent attempt to acquire the lock. */
  get holder(): string {
    const { current } = this.#lastPut;
    const body = current?.state === GetResponse_State.STATE_FOUND ? current.versions[0]?.body : undefined;
    return body?.$case === 'value' ? Buffer.from(body.value.data).toString() : 'another process';
  }

  async put(isRetry: boolean, waiterId: string): Promise<'applied' | 'replayed' | 'held'> {
    if (!isRetry) this.#putOptions = newWriteOptions();
    const request = PutRequest.create({
      key: this.#key,
      value: { data: Buffer.from(`${hostname()} ${process.pid}`), contentType: 'text/plain' },
      condition: { test: { $case: 'absent', value: true } },
      expiry: this.#expiry,
      returnCurrent: true,
      waiterId,
      options: { ...this.#putOptions, retry: isRetry },
    });
    try {
      this.#lastPut = await (this.#putsFailed === 0
        ? this.#client.mutate(KeyValueServiceDefinition, 'put', request)
        : this.#client.at(this.#endpoint(this.#putsFailed), true, (node) =>
            node.call(KeyValueServiceDefinition, 'put', request),
          ));
    } catch (error) {
      this.#putsFailed++;
      // Reconnect for the next attempt, because a connection to a dead machine would never recover.
      this.#client.close();
      throw isRetry && error instanceof CallFailure ? error.afterUnknown() : error;
    }
    if (this.#lastPut.applied !== true) return 'held';
    return this.#lastPut.report?.replayed === true ? 'replayed' : 'applied';
  }

  async waitForTurn(waiterId: string, signal: AbortSignal, leave: boolean): Promise<boolean> {
    const requests = [{ key: this.#key, waiterId, leave }];
    const messages = resumedStream(this.#client, {
      stop: signal,
      mayWait: false,
      open: (endpoint, stop) =>
        this.#client.stream(endpoint, KeyValueServiceDefinition, 'waitForLock', requests, {
          stop,
          silentMsMax,
        }),
    });
    try {
      for await (const { ready } of messages) if (ready) return true;
    } catch (error) {
      // The next put reports any problem that lasts.
      if (!(error instanceof CallFailure)) throw error;
    }
    return false;
  }

  async touch(): Promise<HolderWrite> {
    const { context } = this.#lastPut;
    const request = { key: this.#key, context, expiry: this.#expiry, options: newWriteOptions() };
    const outcome = await outcomeOf(
      this.#touches.at(this.#endpoint(this.#touchesFailed), true, (node) =>
        node.call(KeyValueServiceDefinition, 'touch', request),
      ),
    );
    if (!(outcome instanceof CallFailure)) return outcome;
    this.#touchesFailed++;
    return 'failed';
  }

  release(): Promise<WriteResult> {
    const causality = { $case: 'context', value: this.#lastPut.context } as const;
    const request = { key: this.#key, causality, options: newWriteOptions() };
    return outcomeOf(this.#client.mutate(KeyValueServiceDefinition, 'delete', request));
  }

  isUncertain(failure: CallFailure): boolean {
    return failure.outcome === 'unknown';
  }

  isTransient(error: unknown, isFirstTry: boolean): error is CallFailure {
    if (!(error instanceof CallFailure)) return false;
    const { reason, outcome } = error;
    // If the first attempt can't reach any node, the address or the TLS settings are probably wrong.
    if (isFirstTry && reason === 'CONNECTION' && outcome === 'not-applied') return false;
    // A lock can wait long enough for an operator to free some disk space.
    return error.isTransient || reason === 'DISK_FULL';
  }

  close(): void {
    this.#touches.close();
  }

  #endpoint(failures: number): string {
    const endpoints = [...this.#client.candidates()];
    return endpoints[failures % endpoints.length] as string;
  }
}

type WriteResult = Exclude<HolderWrite, 'failed'> | CallFailure;

async function outcomeOf(write: Promise<{ readonly applied?: boolean | undefined }>): Promise<WriteResult> {
  const response = await write.catch(asFailure);
  if (response instanceof CallFailure) return response.reason === 'CONFLICT' ? 'refused' : response;
  return response.applied === false ? 'refused' : 'done';
}

function newWriteOptions(): WriteOptions {
  return WriteOptions.create({ requestId: randomBytes(16) });
}
