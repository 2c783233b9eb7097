/** Changes or reads a CRDT. */

import type { Client, Counter, DataTypeOptions } from '../src/index.ts';
import { bytes, type Json, readOptions, UnknownRequest, value, valueJson, writeOptions } from './json.ts';

export async function merge(client: Client, request: Json, signal: AbortSignal): Promise<Json> {
  const { bucket, type, path, ttlMs, read, write, number, add, remove, enable, exact } = request;
  const key = bytes(request['key']);
  const { requestId: _, ...written } = writeOptions(write);
  const options: DataTypeOptions = { ...written, path, ttlMs, read: readOptions(read), signal };
  switch (type) {
    case 'counter': {
      const counter =
        exact === true ? exactCounter(client, bucket, key) : client.counter(bucket, key, options);
      if (request['requestId'] !== undefined)
        return { value: String(await counter.addOnce(BigInt(number), bytes(request['requestId']))) };
      if (request['withExpiry'] === true) {
        const { value: count, expireTime } = await counter.read();
        return { value: String(count), expireTimeMs: expireTime && String(expireTime.getTime()) };
      }
      return { value: String(await (number === undefined ? counter.value() : counter.add(BigInt(number)))) };
    }
    case 'maximum':
    case 'minimum': {
      const kind: 'maximum' | 'minimum' = type;
      const extremum = client[kind](bucket, key, options);
      const found = await (number === undefined ? extremum.value() : extremum.offer(BigInt(number)));
      return found === undefined ? {} : { value: String(found) };
    }
    case 'set': {
      const set = client.set(bucket, key, options);
      if (add !== undefined) await set.add(...add);
      else if (remove !== undefined) await set.delete(...remove);
      else return { value: [...(await set.values())].sort() };
      return {};
    }
    case 'flag': {
      const flag = client.flag(bucket, key, options);
      if (enable === undefined) return { value: await flag.isEnabled() };
      await (enable ? flag.enable() : flag.disable());
      return {};
    }
    case 'register': {
      const register = client.register(bucket, key, options);
      if (request['value'] === undefined) {
        const found = await register.value();
        return found === undefined ? {} : { value: valueJson(found) };
      }
      await register.assign(value(request['value']));
      return {};
    }
    default:
      throw new UnknownRequest(`no data type "${type}"`);
  }
}

const exactCounters = new WeakMap<Client, Map<string, Counter>>();

/** Reuses the counter object, because it holds the writer's running total. */
function exactCounter(client: Client, bucket: string, key: Uint8Array): Counter {
  const ofClient = exactCounters.get(client) ?? new Map<string, Counter>();
  exactCounters.set(client, ofClient);
  const name = `${bucket}/${Buffer.from(key).toString('hex')}`;
  const counter = ofClient.get(name) ?? client.counter(bucket, key, { exact: true });
  ofClient.set(name, counter);
  return counter;
}
