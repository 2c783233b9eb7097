/** The keys, values and operations that the engine tests share. */

import { crc32 } from 'node:zlib';
import type { EngineMemory, EngineOperation, KeyRange, StorageEngine } from '../../../src/storage/engine.ts';
import { entryBlocks } from '../../../src/storage/stores/entry-blocks.ts';
import type { SeededRandom } from '../../support/fakes/seeded-random.ts';

export type Entry = readonly [Uint8Array, Uint8Array];

export const seed: number = Number(process.env['KINDRED_SEED'] ?? 20_260);
export const all: KeyRange = { from: Uint8Array.of(0), to: Uint8Array.of(0xff, 0xff, 0xff) };
/** The unit in which a disk loses or corrupts data. */
export const pageBytes = 4_096;
/** No test fills a write buffer of this size. */
export const roomyMemory: EngineMemory = { writeBufferBytes: 2 ** 24, blockCacheBytes: 2 ** 23 };

export async function collect(
  entries: AsyncIterable<readonly [Uint8Array, Uint8Array]>,
): Promise<[number[], number[]][]> {
  const list: [number[], number[]][] = [];
  for await (const [a, b] of entries) list.push([[...a], [...b]]);
  return list;
}

export function bytes(content: string): Uint8Array {
  return new TextEncoder().encode(content);
}

export function text(content: Uint8Array | undefined): string {
  return content === undefined ? '(absent)' : new TextDecoder().decode(content);
}

export function put(name: string, content: string): EngineOperation {
  return { kind: 'put', key: bytes(name), value: bytes(content) };
}

export function remove(name: string): EngineOperation {
  return { kind: 'delete', key: bytes(name) };
}

/** Returns bytes that can't be compressed. */
export function noise(random: SeededRandom, length: number): Uint8Array {
  return new Uint8Array(length).map(() => random.next());
}

/** Returns a short description of an entry, which is cheap to compare and readable in a failure message. */
export function summary(key: Uint8Array, value: Uint8Array | undefined): string {
  return `${hex(key)}: ${value === undefined ? 'absent' : crc32(value)}`;
}

export function hex(key: Uint8Array): string {
  return Buffer.from(key).toString('hex');
}

export async function summaries(entries: AsyncIterable<Entry>): Promise<string[]> {
  const list: string[] = [];
  for await (const [key, value] of entries) list.push(summary(key, value));
  return list;
}

/** Reads several ranges in blocks, and yields their entries one at a time. */
export async function* blockEntries(
  engine: StorageEngine,
  ranges: readonly KeyRange[],
  expected: number,
): AsyncIterable<Entry> {
  for await (const blocks of entryBlocks(engine, ranges, expected))
    for (const { entries } of blocks) yield* entries;
}
