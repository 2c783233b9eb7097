/**
 * Injects flipped bits, bad blocks and failed reads. Every read must return the right value, an error, or a value that fails its
 * checksum. KINDRED_BIT_FLIPS sets the number of flips, and the number of bad blocks is a third of that.
 */

import { type ChildProcess, execFileSync, fork, spawnSync } from 'node:child_process';
import { once } from 'node:events';
import { join } from 'node:path';
import { crc32 } from 'node:zlib';
import { expect, onTestFinished, test } from 'vitest';
import type { EngineOperation } from '../../../src/storage/engine.ts';
import { sealValue } from '../../../src/storage/value-envelope.ts';
import { SeededRandom } from '../../support/fakes/seeded-random.ts';
import type { DiskEngine } from './disk-engines.ts';
import { bytes, noise, pageBytes, roomyMemory, seed } from './engine-entries.ts';
import type { Fault, Overwrite, ReaderOrder, ReaderReport, Reading } from './faulty-disk-reader.ts';
import { readStoreFiles, type StoreFiles, temporaryStore } from './store-files.ts';

const flipCount = Number(process.env['KINDRED_BIT_FLIPS'] ?? 60);
const badBlockCount = flipCount / 3;
/** Each of the first reads fails in turn, which covers startup. Later reads are sampled. */
const exhaustiveReads = 80;

const intact: Reading = { tailDropped: false, errors: new Set(), corrupt: 0, absent: 0, wrong: [] };

export function readFaultTests(tested: DiskEngine): void {
  test.each([
    ['a flipped bit', flipCount, flippedBit],
    ['a bad block', badBlockCount, badBlock([0, 0xff])],
  ])(`%s in a closed store causes no wrong result and no crash (seed ${seed})`, async (_, count, choose) => {
    const { files, random, read } = await startReader(tested);
    let detected = 0;
    for (let round = 0; round < count; round++) {
      const overwrite = choose(files, random);
      const where = `${overwrite.file} at ${overwrite.offset}`;
      const report = await read({ kind: 'overwrite-closed', ...overwrite });
      if ('signal' in report) expect.fail(`${report.signal} for ${where}`);
      for (const error of report.errors)
        expect(error, where).toMatch(/^damaged: .* is corrupt: .+--salvage-into/s);
      if (isDetected(report)) detected++;
      // The engine has reported that it may have lost its latest writes.
      if (report.tailDropped) continue;
      expect(report.wrong, where).toEqual([]);
      // If the key itself is corrupt, a get can't find the entry, but iterators must report it.
      expect(report.absent, where).toBeLessThanOrEqual(report.corrupt > 0 ? 1 : 0);
    }
    // The test proves nothing if every fault was harmless.
    expect(detected).toBeGreaterThan(count / 20);
  });

  test(`a block that goes bad in an open store causes no wrong result (seed ${seed})`, async () => {
    const { files, random, read } = await startReader(tested);
    let detected = 0;
    for (let round = 0; round < badBlockCount; round++) {
      const overwrite = badBlock(tested.detectsZeroedBlock ? [0, 0xff] : [0xff])(files, random);
      const where = `${overwrite.file} at ${overwrite.offset}`;
      const report = await read({ kind: 'overwrite-open', ...overwrite });
      if ('signal' in report) expect(tested.mayCrashOnBadBlock, `${report.signal} for ${where}`).toBe(true);
      else expect(report, where).toMatchObject({ wrong: [], absent: 0 });
      if ('signal' in report || isDetected(report)) detected++;
    }
    expect(detected).toBeGreaterThan(0);
  });

  test('a failed read causes no wrong result and loses no write', { tags: 'slow' }, async (context) => {
    if (process.platform !== 'linux' || spawnSync('cc', ['--version']).status !== 0)
      return context.skip('this test requires Linux and a C compiler');
    const library = join(temporaryStore(), 'failing-read.so');
    execFileSync('cc', [
      '-shared',
      '-fPIC',
      '-o',
      library,
      join(import.meta.dirname, 'failing-read.c'),
      '-ldl',
    ]);
    const { read } = await startReader(tested, { LD_PRELOAD: library });
    let detected = 0;
    for (let number = 1; ; number += number < exhaustiveReads ? 1 : number) {
      const report = await read({ kind: 'failed-read', number });
      if ('signal' in report) expect.fail(`${report.signal} for read ${number}`);
      if (report.afterRestart === undefined) break;
      expect(report, `read ${number}`).toMatchObject({ wrong: [], absent: 0, tailDropped: false });
      expect(report.afterRestart, `the restart after read ${number}`).toEqual(intact);
      // The store is intact, so the error must not tell the operator to discard it.
      for (const error of report.errors) expect(error, `read ${number}`).toMatch(/^io-error: /);
      if (isDetected(report)) detected++;
    }
    expect(detected).toBeGreaterThan(0);
  });
}

function isDetected({ errors, corrupt, tailDropped }: Reading): boolean {
  return errors.size > 0 || corrupt > 0 || tailDropped;
}

function flippedBit(files: StoreFiles, random: SeededRandom): Overwrite {
  const { file, offset, contents } = randomByte(files, random);
  return { file, offset, contents: Uint8Array.of(contents.readUInt8(offset) ^ (1 << random.below(8))) };
}

function badBlock(fills: readonly number[]): typeof flippedBit {
  return (files, random) => {
    const { file, offset, contents } = randomByte(files, random);
    const start = offset - (offset % pageBytes);
    return {
      file,
      offset: start,
      contents: Buffer.alloc(Math.min(pageBytes, contents.length - start), random.pick(fills)),
    };
  };
}

/** Chooses uniformly among the bytes of all files. */
function randomByte(
  files: StoreFiles,
  random: SeededRandom,
): { file: string; offset: number; contents: Buffer } {
  let offset = random.below([...files.values()].reduce((sum, { length }) => sum + length, 0));
  for (const [file, contents] of files) {
    if (offset < contents.length) return { file, offset, contents };
    offset -= contents.length;
  }
  throw new Error('the store is empty');
}

interface Reader {
  readonly files: StoreFiles;
  readonly random: SeededRandom;
  readonly read: (fault: Fault) => Promise<ReaderReport | { readonly signal: string }>;
}

/** Fills a store and starts a process that reads faulty copies of it. If a fault crashes the process, the next read starts another. */
async function startReader(tested: DiskEngine, variables: NodeJS.ProcessEnv = {}): Promise<Reader> {
  const random = new SeededRandom(seed);
  const [path, scratch] = [temporaryStore(), temporaryStore()];
  const entries = await fillStore(tested, path, random);
  let child: ChildProcess | undefined;
  onTestFinished(async () => {
    if (child?.removeAllListeners('exit').kill('SIGKILL')) await once(child, 'exit');
  });
  const read: Reader['read'] = (fault) =>
    new Promise((resolve, reject) => {
      child ??= fork(join(import.meta.dirname, 'faulty-disk-reader.ts'), {
        cwd: scratch,
        execArgv: [],
        env: { ...process.env, ...variables },
        serialization: 'advanced',
      });
      child.once('message', (report: ReaderReport) => resolve(report));
      child.removeAllListeners('exit').once('exit', (code, signal) => {
        child = undefined;
        if (signal === null) reject(new Error(`the reader exited with status ${code}`));
        else resolve({ signal });
      });
      child.send({ name: tested.name, path, scratch, entries, fault } satisfies ReaderOrder);
    });
  expect(await read({ kind: 'none' })).toEqual(intact);
  // Diagnostic logs vary in size, so a seed would choose different faults in each run if they were included.
  const files = new Map([...readStoreFiles(path)].filter(([file]) => !/\bLOG\b/.test(file)));
  return { files, random, read };
}

/** Overwrites and deletes entries of all sizes across restarts, so that every kind of file exists and older versions remain on disk. */
async function fillStore(
  { kind, open }: DiskEngine,
  path: string,
  random: SeededRandom,
): Promise<ReaderOrder['entries']> {
  const latest = new Map<string, Uint8Array | undefined>();
  const operation = (): EngineOperation => {
    const name = `key-${random.below(900)}${'x'.repeat(random.percent(3) ? 900 : 0)}`;
    const key = bytes(name);
    const length = random.percent(1) ? 10_000 : random.between(10, 300);
    const value = random.percent(10) ? undefined : sealValue(crc32, key, noise(random, length));
    latest.set(name, value);
    return value === undefined ? { kind: 'delete', key } : { kind: 'put', key, value };
  };
  for (let run = 0; run < 3; run++) {
    const engine = await open({ kind, path, memory: roomyMemory });
    for (let batch = 0; batch < 5; batch++)
      await engine.write(Array.from({ length: 100 }, operation), { sync: true });
    await engine.close();
  }
  return [...latest.keys()].sort().map((name) => [bytes(name), latest.get(name)]);
}
