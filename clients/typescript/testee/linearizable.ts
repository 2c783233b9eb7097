/** Conditional writes and locks. */

import type { Client, CompareResult, Condition, Lock } from '../src/index.ts';
import {
  bytes,
  contextJson,
  expiry,
  getResultJson,
  type Json,
  UnknownRequest,
  value,
  writeOptions,
  writeResultJson,
} from './json.ts';

export async function compareAndSet(client: Client, request: Json, signal: AbortSignal): Promise<Json> {
  const { bucket, returnCurrent, write } = request;
  const { requestId } = writeOptions(write);
  const options = { ...expiry(request), returnCurrent, requestId, signal };
  const [key, condition, stored] = [
    bytes(request['key']),
    conditionOf(request['condition']),
    value(request['value']),
  ];
  return compareResultJson(
    await (condition === 'absent'
      ? client.putIfAbsent(bucket, key, stored, options)
      : client.compareAndSet(bucket, key, condition, stored, options)),
  );
}

export async function compareAndDelete(client: Client, request: Json, signal: AbortSignal): Promise<Json> {
  const { bucket, key, condition, returnCurrent, write } = request;
  const options = { returnCurrent, requestId: writeOptions(write).requestId, signal };
  return compareResultJson(
    await client.compareAndDelete(bucket, bytes(key), conditionOf(condition), options),
  );
}

/** The locks of a run, by the runner's names. */
export class Locks {
  readonly #locks = new Map<string, Lock>();

  async take(client: Client, request: Json, signal: AbortSignal): Promise<Json> {
    const { lock, bucket, key, ttlMs, waitMs, renew, holder } = request;
    const name = Buffer.from(key, 'base64').toString();
    const taken = await client.lock(bucket, name, { ttlMs, waitMs, renew, holder, signal });
    this.#locks.set(lock, taken);
    return { token: String(taken.token) };
  }

  async release(request: Json): Promise<Json> {
    await this.#named(request).release();
    return {};
  }

  async attach(request: Json): Promise<Json> {
    await this.#named(request).put(bytes(request['key']), value(request['value']));
    return {};
  }

  async transact(client: Client, request: Json, signal: AbortSignal): Promise<Json> {
    const transaction = client.transaction(request['bucket']);
    if (request['lock'] !== undefined) transaction.attachTo(this.#named(request));
    for (const action of request['actions']) {
      const { op, number, path } = action;
      const key = bytes(action.key ?? '');
      if (op === 'check') transaction.check(key, conditionOf(action.condition));
      else if (op === 'atLeast') transaction.check(key, { atLeast: BigInt(number), path });
      else if (op === 'atMost') transaction.check(key, { atMost: BigInt(number), path });
      else if (op === 'put') transaction.put(key, value(action.value), expiry(action));
      else if (op === 'delete') transaction.delete(key);
      else if (op === 'add') transaction.add(key, BigInt(number), { path, ttlMs: action.ttlMs });
      else transaction.within(action.bucket);
    }
    const result = await transaction.commit({ requestId: writeOptions(request['write']).requestId, signal });
    return {
      ...result,
      failedCheck: result.failedCheck ?? -1,
      counts: result.counts.map(({ count }) => String(count)),
    };
  }

  held(request: Json): Json {
    return { held: this.#named(request).isHeld };
  }

  /** Responds when the holder learns that the lock is lost. */
  async lost(request: Json): Promise<Json> {
    const { signal } = this.#named(request);
    if (!signal.aborted) {
      await new Promise((resolve) => signal.addEventListener('abort', resolve, { once: true }));
    }
    return {};
  }

  #named({ lock }: Json): Lock {
    const found = this.#locks.get(lock);
    if (found === undefined) throw new UnknownRequest(`no lock "${lock}"`);
    return found;
  }
}

function conditionOf({ absent, present, revision, data }: Json): Condition {
  if (absent) return 'absent';
  if (present) return 'present';
  return data === undefined ? { revision: Number(revision) } : { data: bytes(data) };
}

function compareResultJson(result: CompareResult): Json {
  const { applied } = result;
  if (result.applied) return { applied, ...writeResultJson(result) };
  const { outcome, context, revision, current } = result;
  return {
    applied,
    outcome,
    context: contextJson(context),
    revision: String(revision),
    ...(current !== undefined && { current: getResultJson(current) }),
  };
}
