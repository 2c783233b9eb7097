/**
 * For each order, copies a store, injects a fault, reads the copy in every way and reports the result. This runs in a separate
 * process, because a fault may crash a native library.
 */

import { existsSync } from 'node:fs';
import { cp, open, rm } from 'node:fs/promises';
import { join } from 'node:path';
import { crc32 } from 'node:zlib';
import { EngineError, type StorageEngine } from '../../../src/storage/engine.ts';
import { openValue } from '../../../src/storage/value-envelope.ts';
import { openDiskEngine } from './disk-engines.ts';
import { all, blockEntries, type Entry, summary } from './engine-entries.ts';

export type Fault =
  | { readonly kind: 'none' }
  /** The read with this number fails once. Counting starts before the store is opened. Requires failing-read.c. */
  | { readonly kind: 'failed-read'; readonly number: number }
  | ({ readonly kind: 'overwrite-closed' | 'overwrite-open' } & Overwrite);

export interface Overwrite {
  readonly file: string;
  readonly offset: number;
  readonly contents: Uint8Array;
}

export interface ReaderOrder {
  readonly name: string;
  readonly path: string;
  readonly scratch: string;
  /** Every key that was ever written, in order, with its latest value. Values have checksums, as they do in a node. */
  readonly entries: readonly (readonly [Uint8Array, Uint8Array | undefined])[];
  readonly fault: Fault;
}

export interface Reading {
  tailDropped: boolean;
  /** The code and message of each distinct EngineError. */
  readonly errors: Set<string>;
  /** The number of values that failed their checksums. */
  corrupt: number;
  /** The number of gets that didn't find an existing key. */
  absent: number;
  /** Descriptions of all other wrong results. */
  readonly wrong: string[];
}

export interface ReaderReport extends Reading {
  /** What the next start finds after a failed read. Absent if there were too few reads for one to fail. */
  readonly afterRestart?: Reading;
}

async function reportFor(order: ReaderOrder): Promise<ReaderReport> {
  const { fault } = order;
  const path = join(order.scratch, 'faulty-store');
  await rm(path, { recursive: true, force: true });
  await cp(order.path, path, { recursive: true });
  if (fault.kind !== 'failed-read') return await readStore(order, path);
  existsSync(`fail-read:${fault.number}`);
  const reading = await readStore(order, path);
  const hasFailed = existsSync('fail-read:0');
  return hasFailed ? { ...reading, afterRestart: await readStore(order, path) } : reading;
}

async function readStore({ name, entries, fault }: ReaderOrder, path: string): Promise<Reading> {
  const reading: Reading = { tailDropped: false, errors: new Set(), corrupt: 0, absent: 0, wrong: [] };
  const noteError = (error: unknown): undefined => {
    if (!(error instanceof EngineError)) throw error;
    reading.errors.add(`${error.code}: ${error.message}`);
  };
  if (fault.kind === 'overwrite-closed') await overwrite(path, fault);
  const engine = await openDiskEngine(name, path).catch(noteError);
  if (engine === undefined) return reading;
  reading.tailDropped = engine.tailDropped;
  if (fault.kind === 'overwrite-open') await overwrite(path, fault);

  const live = entries.filter((entry): entry is Entry => entry[1] !== undefined);
  const limit = live.length >> 1;
  for (const [actual, expected] of [
    [engine.entries(all), live],
    [engine.entries({ ...all, reverse: true }), live.toReversed()],
    [engine.entries({ ...all, limit }), live.slice(0, limit)],
    [blockEntries(engine, [all], 20), live],
  ] as const)
    await checkIterator(actual, expected, reading).catch(noteError);
  for (const [key, value] of entries) await checkGet(engine, key, value, reading).catch(noteError);
  if (fault.kind === 'overwrite-open') await checkRemoval(engine, live, reading).catch(noteError);
  await engine.close().catch(noteError);
  return reading;
}

/** Checks each entry as it arrives. A later error doesn't excuse a wrong entry, because a caller may stop at any point. */
async function checkIterator(
  actual: AsyncIterable<Entry>,
  expected: readonly Entry[],
  reading: Reading,
): Promise<void> {
  let count = 0;
  for await (const [key, value] of actual) {
    const wanted = expected[count++];
    if (openValue(crc32, key, value) === undefined) reading.corrupt++;
    else if (wanted === undefined || Buffer.compare(value, wanted[1]) !== 0) {
      reading.wrong.push(`entry ${count} of an iterator was ${summary(key, value)}`);
      return;
    }
  }
  if (count < expected.length)
    reading.wrong.push(`an iterator ended after ${count} of ${expected.length} entries`);
}

async function checkGet(
  engine: StorageEngine,
  key: Uint8Array,
  expected: Uint8Array | undefined,
  reading: Reading,
): Promise<void> {
  const value = engine.get(key);
  if (value === undefined) reading.absent += expected === undefined ? 0 : 1;
  else if (openValue(crc32, key, value) === undefined) reading.corrupt++;
  else if (expected === undefined || Buffer.compare(value, expected) !== 0)
    reading.wrong.push(`a get returned ${summary(key, value)}`);
}

/** A range removal that succeeds must have removed every key, including those that it couldn't read. */
async function checkRemoval(engine: StorageEngine, live: readonly Entry[], reading: Reading): Promise<void> {
  if (engine.removeRange === undefined) return;
  await engine.removeRange(all);
  try {
    if (live.some(([key]) => engine.get(key) !== undefined)) reading.wrong.push('a range removal left a key');
  } catch (error) {
    reading.wrong.push(`a range removal left an unreadable key: ${error}`);
  }
}

async function overwrite(path: string, { file, offset, contents }: Overwrite): Promise<void> {
  // The engine may have replaced the file when it opened the store.
  if (!existsSync(join(path, file))) return;
  const handle = await open(join(path, file), 'r+');
  await handle.write(contents, 0, contents.length, offset).finally(() => handle.close());
}

process.on('message', async (order: ReaderOrder) => process.send?.(await reportFor(order)));
