/** Shorthands for the requests and responses of scenarios. */

import type { Change, GetResponse } from '../../../../src/gen/kindred/v1/kv.ts';
import {
  type ConsistencyLevel,
  consistencyLevelFromJSON,
  type Key,
} from '../../../../src/gen/kindred/v1/types.ts';

export type Level = 'any' | 'one' | 'quorum' | 'all' | 'local-quorum' | 'each-quorum' | 'linearizable';

export const ifAbsent = { condition: { test: { $case: 'absent', value: true } } } as const;

/** Parses `bucket:key`, or a key in the default bucket. */
export function keyOf(name: string): Key {
  const [key = '', bucket = 'default'] = name.split(':').reverse();
  return { bucket, key: Buffer.from(key) };
}

/** Returns `count` numbered names, such as `k0` and `k1`. */
export function names(count: number, prefix = 'k'): string[] {
  return Array.from({ length: count }, (_, number) => `${prefix}${number}`);
}

/** Returns the part of a request that sets its consistency level and any other `options`. */
export function at(
  level: Level,
  options: object = {},
): { options: { strength: { $case: 'consistency'; value: ConsistencyLevel } } } {
  const value = consistencyLevelFromJSON(`CONSISTENCY_LEVEL_${level.toUpperCase().replace('-', '_')}`);
  return { options: { strength: { $case: 'consistency', value }, ...options } };
}

export function ttl(seconds: number): { expiry: { $case: 'ttl'; value: { seconds: number } } } {
  return { expiry: { $case: 'ttl', value: { seconds } } };
}

export function increment(...path: string[]): Change[] {
  return [{ path, change: { $case: 'count', value: '1' } }];
}

export function textOf(bytes: Uint8Array | undefined): string {
  return new TextDecoder().decode(bytes);
}

/** Returns the sorted values of all siblings, or the value of a counter. */
export function valuesOf({ versions }: GetResponse): string[] {
  const values = versions.flatMap(({ body }) => {
    if (body?.$case === 'merged') return String(body.value.count);
    return body?.$case === 'value' ? textOf(body.value.data) : [];
  });
  return values.sort();
}

/** Returns the ballot of the leader that issued a linearizable revision. */
export function ballotOf({ revision = 0 }: { readonly revision?: number | undefined }): number {
  return Math.floor(revision / 2 ** 26);
}

/** Reads a stream to its end. */
export async function collect<Message>(stream: AsyncIterable<Message>): Promise<Message[]> {
  const messages: Message[] = [];
  for await (const message of stream) messages.push(message);
  return messages;
}
