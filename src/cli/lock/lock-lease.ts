/** The lease behind `kindred lock`: a key in a linearizable bucket that this process acquires, renews and releases. */

import { randomBytes } from 'node:crypto';
import { hostname } from 'node:os';
import { setTimeout as after } from 'node:timers/promises';
import {
  type DeleteRequest,
  GetResponse_State,
  KeyValueServiceDefinition,
  PutRequest,
  type PutResponse,
  type TouchRequest,
} from '../../gen/kindred/v1/kv.ts';
import { type Key, Value, WriteOptions } from '../../gen/kindred/v1/types.ts';
import { ClusterClient, type Node } from '../client/client.ts';
import { CallFailure } from '../client/failure.ts';

/** A touch is sent after this part of the time that the lock still has. */
const TOUCH_AFTER = 0.3;
/** A touch may take this part of the time, and so may the end of the command. */
export const GRACE = 0.1;
/** Node fires a timer of more than 24.8 days immediately, so a very long lease is renewed earlier than it needs to be. */
const WAIT_MS_MAX = 86_400_000;

/** Waits. False if `signal` was aborted first. */
function isOver(waitMs: number, signal: AbortSignal): Promise<boolean> {
  return after(Math.min(Math.max(0, waitMs), WAIT_MS_MAX), true, { signal }).catch(() => false);
}

/** The outcome of a write by the holder. `refused` means that another client has written the key, and `failed` that the outcome is unknown. */
type HolderWrite = 'done' | 'refused' | 'failed';

/** A lock of this process. It is kept by this process's clock alone. */
export class Lock {
  readonly ttlMs: number;
  readonly #client: ClusterClient;
  /** For touches, which must not take long. */
  readonly #touches: ClusterClient;
  readonly #key: Key;
  /** Greater than that of every earlier holder. */
  token = 0;
  /** Of the put that took it: "not written since". */
  #context: Uint8Array = new Uint8Array();
  /** When the last put or touch that succeeded was sent. The key expires `ttlMs` after it came, which is later. */
  #heldSinceMs = 0;
  #touchesFailed = 0;
  #putsFailed = 0;
  /** The options of a put that failed but may have acquired the lock. Retrying with its request ID finds out. */
  #unresolved: WriteOptions | undefined;

  constructor(client: ClusterClient, key: Key, ttlMs: number) {
    this.ttlMs = ttlMs;
    this.#client = client;
    const { endpoints, tls, tokenSource: token } = client;
    const timeoutMs = Math.min(Math.floor(ttlMs * GRACE), WAIT_MS_MAX / 2);
    this.#touches = new ClusterClient(endpoints, { timeoutMs, tls, token });
    this.#key = key;
  }

  close(): void {
    this.#touches.close();
  }

  /** Acquires the lock, or returns the name of its holder. Throws CallFailure. */
  async take(): Promise<string | undefined> {
    const request = PutRequest.create({
      key: this.#key,
      value: Value.create({ data: Buffer.from(`${hostname()} ${process.pid}`), contentType: 'text/plain' }),
      condition: { test: { $case: 'absent', value: true } },
      expiry: { $case: 'ttl', value: this.#ttl },
      returnCurrent: true,
    });
    const isRetry = this.#unresolved !== undefined;
    const options = this.#unresolved ?? newWriteOptions();
    const sentMs = performance.now();
    let response: PutResponse;
    try {
      response = await this.#put(request, options, isRetry);
    } catch (error) {
      if (!(error instanceof CallFailure)) throw error;
      if (error.reason === 'REQUEST_FORGOTTEN') this.#unresolved = undefined;
      else if (error.outcome === 'unknown') this.#unresolved = options;
      this.#putsFailed += 1;
      // A connection to a machine that has vanished would never recover.
      this.#client.close();
      throw isRetry ? error.afterUnknown() : error;
    }
    this.#unresolved = undefined;
    if (response.applied !== true) return holderOf(response);
    this.token = response.revision ?? 0;
    this.#context = response.context;
    this.#heldSinceMs = sentMs;
    // A replayed or slow response can arrive after the lease has ended.
    const isOld = isRetry || response.report?.replayed === true;
    if (!isOld && performance.now() < sentMs + this.ttlMs * TOUCH_AFTER) return undefined;
    const touched = await this.#touch();
    if (touched === 'failed') this.#unresolved = options;
    return touched === 'done' ? undefined : 'somebody else';
  }

  /** When the lease ends unless it is renewed, by `performance.now()`. */
  get expiresAtMs(): number {
    return this.#heldSinceMs + this.ttlMs;
  }

  /** Touches the key in time, until `ended`. Resolves earlier if the lock is lost, or about to be. */
  async keep(ended: AbortSignal, onRenewed: () => void): Promise<void> {
    const intervalMs = this.ttlMs * TOUCH_AFTER;
    let nextMs = this.#heldSinceMs + intervalMs;
    while (await isOver(nextMs - performance.now(), ended)) {
      // Stopping the command takes time, too.
      const stopAtMs = this.#heldSinceMs + this.ttlMs * (1 - 2 * GRACE);
      const responded = new AbortController();
      const stop = AbortSignal.any([ended, responded.signal]);
      const touched = await Promise.race([this.#touch(), isOver(stopAtMs - performance.now(), stop)]);
      responded.abort();
      if (touched === 'refused' || typeof touched === 'boolean') return;
      if (touched === 'done') onRenewed();
      nextMs = touched === 'done' ? this.#heldSinceMs + intervalMs : performance.now() + intervalMs / 10;
    }
  }

  /** Lets others have the lock. */
  async release(): Promise<HolderWrite> {
    const request: DeleteRequest = {
      key: this.#key,
      causality: { $case: 'context', value: this.#context },
      options: newWriteOptions(),
    };
    return await outcomeOf(
      this.#client.write((node) => node.call(KeyValueServiceDefinition, 'delete', request)),
    );
  }

  /** After a failure, each put goes to the next node, because the previous one may hang or be cut off from the majority. */
  #put(request: PutRequest, options: WriteOptions, isRetry: boolean): Promise<PutResponse> {
    const put = (node: Node, isAgain = false): Promise<PutResponse> =>
      node.call(KeyValueServiceDefinition, 'put', {
        ...request,
        options: { ...options, retry: isRetry || isAgain },
      });
    if (this.#putsFailed === 0) return this.#client.write(put);
    const { endpoints } = this.#client;
    return this.#client.at(endpoints[this.#putsFailed % endpoints.length] as string, true, put);
  }

  /** Prolongs the lock. */
  async #touch(): Promise<HolderWrite> {
    const { endpoints } = this.#touches;
    const request: TouchRequest = {
      key: this.#key,
      context: this.#context,
      expiry: { $case: 'ttl', value: this.#ttl },
      options: newWriteOptions(),
    };
    const endpoint = endpoints[this.#touchesFailed % endpoints.length] as string;
    const sentMs = performance.now();
    const outcome = await outcomeOf(
      this.#touches.at(endpoint, true, (node) => node.call(KeyValueServiceDefinition, 'touch', request)),
    );
    if (outcome === 'done') this.#heldSinceMs = sentMs;
    // The next one asks another node.
    if (outcome === 'failed') this.#touchesFailed += 1;
    return outcome;
  }

  get #ttl(): { readonly seconds: number; readonly nanos: number } {
    return { seconds: Math.floor(this.ttlMs / 1000), nanos: (this.ttlMs % 1000) * 1e6 };
  }
}

async function outcomeOf(write: Promise<{ readonly applied?: boolean | undefined }>): Promise<HolderWrite> {
  try {
    return (await write).applied === false ? 'refused' : 'done';
  } catch (error) {
    if (!(error instanceof CallFailure)) throw error;
    return error.reason === 'CONFLICT' ? 'refused' : 'failed';
  }
}

function newWriteOptions(): WriteOptions {
  return WriteOptions.create({ requestId: randomBytes(16) });
}

function holderOf({ current }: PutResponse): string {
  const body = current?.state === GetResponse_State.STATE_FOUND ? current.versions[0]?.body : undefined;
  return body?.$case === 'value' ? Buffer.from(body.value.data).toString() : 'somebody else';
}
