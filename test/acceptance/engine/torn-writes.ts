/**
 * Simulates a power failure during a write. The pages of an unsynced write reach the disk in any order, so the test compares the
 * files before and after a batch, and keeps only some of the pages that changed.
 */

import { expect, test } from 'vitest';
import type { EngineOperation } from '../../../src/storage/engine.ts';
import { SeededRandom } from '../../support/fakes/seeded-random.ts';
import type { DiskEngine } from './disk-engines.ts';
import { all, bytes, noise, pageBytes, put, roomyMemory, seed, summaries } from './engine-entries.ts';
import { readStoreFiles, type StoreFiles, temporaryStore } from './store-files.ts';

interface Page {
  readonly file: string;
  readonly offset: number;
}

export function tornWriteTests({ kind, open, isCommitPage }: DiskEngine): void {
  test(`a torn batch is dropped in full, and the store keeps its synced writes (seed ${seed})`, async () => {
    const random = new SeededRandom(seed);
    const batch = (count: number): EngineOperation[] =>
      Array.from({ length: count }, (_, at) => ({
        kind: 'put',
        key: bytes(`key-${at}`),
        value: noise(random, 20),
      }));
    const path = temporaryStore();
    const engine = await open({ kind, path, memory: roomyMemory });
    await engine.write(batch(random.between(100, 300)), { sync: true });
    const synced = await summaries(engine.entries(all));
    const before = readStoreFiles(path);
    await engine.write(batch(2_500), { sync: false });
    const after = readStoreFiles(path);
    await engine.close();

    const pages = changedPages(before, after);
    const commit = pages.filter(({ file, offset }) => isCommitPage(file, offset));
    const data = pages.filter((page) => !commit.includes(page));
    expect(commit).not.toEqual([]);
    const losses = [
      ...subsetsOf(commit, random),
      ...subsetsOf(data, random).map((lost) => [...lost, ...commit]),
    ];
    for (const lost of losses) {
      // A file's new length may reach the disk with or without its last pages.
      for (const isExtended of [true, false]) {
        const written = pages.filter((page) => !lost.includes(page));
        const options = { kind, path: temporaryStore(withPages(before, after, written, isExtended)) };
        for (const start of ['first', 'second']) {
          const recovered = await open(options);
          try {
            const found = await summaries(recovered.entries({ from: bytes('k'), to: bytes('l') }));
            expect(found, `${start} start without ${JSON.stringify(lost)}`).toEqual(synced);
            if (start === 'first') await recovered.write([put('next', 'write')], { sync: true });
            expect(recovered.get(bytes('next'))).toBeDefined();
          } finally {
            await recovered.close();
          }
        }
      }
    }
  });
}

function changedPages(before: StoreFiles, after: StoreFiles): readonly Page[] {
  const pages: Page[] = [];
  for (const [file, contents] of after) {
    for (let offset = 0; offset < contents.length; offset += pageBytes) {
      const old = before.get(file)?.subarray(offset, offset + pageBytes);
      if (!old?.equals(contents.subarray(offset, offset + pageBytes))) pages.push({ file, offset });
    }
  }
  return pages;
}

/** Returns some nonempty subsets: all pages, the first, the last, a random one and a random half. */
function subsetsOf(pages: readonly Page[], random: SeededRandom): (readonly Page[])[] {
  if (pages.length <= 1) return pages.map((page) => [page]);
  const one = random.pick(pages);
  return [
    pages,
    pages.slice(0, 1),
    pages.slice(-1),
    [one],
    pages.filter((page) => page === one || random.percent(50)),
  ];
}

function withPages(
  before: StoreFiles,
  after: StoreFiles,
  written: readonly Page[],
  isExtended: boolean,
): StoreFiles {
  const files = new Map<string, Buffer>();
  for (const [file, contents] of after) {
    const torn = Buffer.alloc(contents.length);
    let end = before.get(file)?.copy(torn) ?? 0;
    for (const { offset } of written.filter((page) => page.file === file))
      end = Math.max(end, offset + contents.copy(torn, offset, offset, offset + pageBytes));
    files.set(file, isExtended ? torn : torn.subarray(0, end));
  }
  return files;
}
