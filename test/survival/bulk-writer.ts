/** Writes or deletes many keys, at full speed or at a fixed rate, and retries each until it is acknowledged. */

import { setTimeout as sleep } from 'node:timers/promises';
import { forEachConcurrently } from '../../src/env/async.ts';
import { ConsistencyLevel, Durability } from '../../src/gen/kindred/v1/types.ts';
import type { RealNode } from '../support/clusters/real-cluster.ts';

export interface BulkWrite {
  /** The nodes that receive the batches, in round-robin order. */
  readonly through: readonly RealNode[];
  readonly keys: Iterable<Buffer>;
  /** Returns `undefined` to delete the key. By default, the value repeats the key for 100 bytes. */
  readonly makeValue?: (key: Buffer) => Buffer | undefined;
  /** Defaults to QUORUM. */
  readonly level?: ConsistencyLevel;
  /** Skips the fsync before each acknowledgment, which is much faster. Defaults to false. */
  readonly buffered?: boolean;
  /** The rate in keys per second. Unlimited by default. */
  readonly perSecond?: number;
  readonly batch?: number;
  /** Periodically receives the number of acknowledged keys. */
  readonly onProgress?: (written: number) => void;
}

const batchesAtOnce = 8;
const attemptsMax = 50;
const attemptMs = 10_000;
const retryPauseMs = 100;

/** Writes all keys and returns their count. Throws if a key keeps failing. */
export async function bulkWrite(options: BulkWrite): Promise<number> {
  const { through, batch = 500, perSecond, onProgress } = options;
  const batches = inBatches(options.keys, batch);
  const startedMs = performance.now();
  let begun = 0;
  let written = 0;
  await forEachConcurrently(batches, Math.min(batchesAtOnce, 4 * through.length), async (keys) => {
    const number = begun++;
    if (perSecond !== undefined)
      await sleep(Math.max(0, startedMs + (number * batch * 1000) / perSecond - performance.now()));
    await writeAll(keys, options, number);
    written += keys.length;
    onProgress?.(written);
  });
  return written;
}

/** Generates the keys `prefix/0`, `prefix/1` and so on. */
export function* numberedKeys(prefix: string, count: number, isOver = () => false): Generator<Buffer> {
  for (let at = 0; at < count && !isOver(); at++) yield Buffer.from(`${prefix}/${at}`);
}

/** Returns an `onProgress` listener that reports every tenth of `count`. */
export function progress(say: (line: string) => void, count: number): (written: number) => void {
  let reported = 0;
  return (written) => {
    if (written < reported + count / 10) return;
    reported = written;
    say(`${written} of ${count} written`);
  };
}

async function writeAll(keys: readonly Buffer[], options: BulkWrite, turn: number): Promise<void> {
  let left = keys;
  let why = '';
  for (let attempt = 0; attempt < attemptsMax; attempt++) {
    const node = options.through[(turn + attempt) % options.through.length] as RealNode;
    const failed = await writeOnce(node, left, options).catch((error) => left.map(() => String(error)));
    why = failed.find((reason) => reason !== undefined) ?? why;
    left = left.filter((_, index) => failed[index] !== undefined);
    if (left.length === 0) return;
    await sleep(retryPauseMs);
  }
  throw new Error(`${left.length} keys were not written in ${attemptsMax} attempts: ${why}`);
}

/** Returns the failure reason for each key, or `undefined` if it succeeded. */
async function writeOnce(
  node: RealNode,
  keys: readonly Buffer[],
  options: BulkWrite,
): Promise<readonly (string | undefined)[]> {
  const { makeValue = (key) => Buffer.alloc(100, key), buffered } = options;
  const mutations = keys.map((name) => {
    const key = { bucket: '', key: name };
    const data = makeValue(name);
    if (data === undefined) return { op: { $case: 'delete', value: { key } } as const };
    const value = { data, contentType: '', metadata: {} };
    return { op: { $case: 'put', value: { key, value } } as const };
  });
  const strength = {
    $case: 'consistency',
    value: options.level ?? ConsistencyLevel.CONSISTENCY_LEVEL_QUORUM,
  } as const;
  const failed: (string | undefined)[] = keys.map(() => 'no response');
  const responses = node.keyValue.batchWrite(
    { mutations, options: { strength, ...(buffered && { durability: Durability.DURABILITY_BUFFERED }) } },
    { signal: AbortSignal.timeout(attemptMs) },
  );
  for await (const { index, status } of responses) failed[index] = status?.message;
  return failed;
}

function* inBatches(keys: Iterable<Buffer>, size: number): Generator<readonly Buffer[], undefined> {
  let batch: Buffer[] = [];
  for (const key of keys) {
    batch.push(key);
    if (batch.length < size) continue;
    yield batch;
    batch = [];
  }
  if (batch.length > 0) yield batch;
  return undefined;
}
