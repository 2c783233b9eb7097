/** Checks the front log against its model, and the model against planted bugs. KINDRED_SEED and KINDRED_ENGINE_ROUNDS extend the search. */

import { readFileSync, writeFileSync } from 'node:fs';
import { join, resolve } from 'node:path';
import { pathToFileURL } from 'node:url';
import { expect, test } from 'vitest';
import { FrontLog } from '../../../src/storage/engines/rocksdb/front-log.ts';
import { seed } from '../../acceptance/engine/engine-entries.ts';
import { temporaryStore } from '../../acceptance/engine/store-files.ts';
import { FrontLogModel } from './front-log-model.ts';

const rounds = Number(process.env['KINDRED_ENGINE_ROUNDS'] ?? 4);
const steps = 60;

test(`a crash at any write or sync loses no acknowledged batch (seed ${seed})`, async () => {
  const models = Array.from({ length: rounds }, (_, round) => new FrontLogModel(FrontLog, seed + round));
  for (const model of models) await model.run(steps);
  const total = (count: (model: FrontLogModel) => number): number =>
    models.reduce((sum, model) => sum + count(model), 0);
  expect(total(({ disk }) => disk.passes)).toBeGreaterThan(3 * rounds);
  expect(total(({ counts }) => counts.tornTails)).toBeGreaterThan(10 * rounds);
  expect(total(({ counts }) => counts.fenced)).toBeGreaterThan(100 * rounds);
});

test(`a full disk or a failed sync at any point stops the log, and loses no acknowledged batch (seed ${seed})`, {
  tags: 'gate',
}, async () => {
  for (let round = 0; round < rounds; round++) await failEachOperation(FrontLog, seed + round);
});

test(`damage to any page is rejected, unless it is harmless (seed ${seed})`, async () => {
  const outcomes = [];
  for (let round = 0; round < 5 * rounds; round++)
    outcomes.push(await new FrontLogModel(FrontLog, seed + round).damageEachPage());
  expect(outcomes.some(({ rejected }) => rejected > 1)).toBe(true);
  expect(outcomes.some(({ opened }) => opened > 0)).toBe(true);
});

test(`a database that has lost commits is rejected, unless the file has their batches (seed ${seed})`, async () => {
  for (let round = 0; round < rounds; round++)
    expect((await new FrontLogModel(FrontLog, seed + round).loseEachCommit()).rejected).toBeGreaterThan(0);
});

test(`a file from another moment is rejected, unless it yields a state that the store once had (seed ${seed})`, async () => {
  for (let round = 0; round < rounds; round++) {
    const { rejected, opened } = await new FrontLogModel(FrontLog, seed + round).mixMoments(steps);
    expect(Math.min(rejected, opened)).toBeGreaterThan(0);
  }
});

/** Each bug replaces a piece of source code. */
const plantedBugs: Readonly<Record<string, readonly [original: string, replacement: string]>> = {
  'recovery ignores checksums': ['crc32(bytes.subarray(at.number, end)) !== bytes.readUInt32BE(0)', 'false'],
  'recovery replays an entry that lacks a page': [
    '!page.isLast || parts.length <= number - start',
    '!page.isLast',
  ],
  'recovery replays the pages of an earlier pass': [
    'const page = decodePage(file.subarray((number % slots) * pageBytes));',
    'const old = decodePage(file.subarray((number % slots) * pageBytes)); const page = old && { ...old, number, start: old.start + number - old.number };',
  ],
  'recovery stops at the end of the file': [
    'number < first + slots;',
    'number < first + slots - (first % slots);',
  ],
  'recovery takes damage before a valid entry for a torn tail': [
    "page.start !== start) return found('corrupt')",
    "page.start !== start) return found('torn')",
  ],
  'recovery accepts a missing file': [
    'const position = storedPosition(database, format);',
    'const position = file.length > 0 ? storedPosition(database, format) : undefined;',
  ],
  'recovery takes a corrupt last entry for a torn one': ["isCorrupt ||= state === 'corrupt';", ''],
  'recovery takes a flipped bit for a torn write': ['beforeFlippedBit(bytes);', 'undefined;'],
  'recovery discards the file of a lost attachment': [
    'newestAttachment(file) > lastAttachment(database, format)',
    'false',
  ],
  'recovery replays the entries backward': ['pack(found.entries,', 'pack(found.entries.toReversed(),'],
  'recovery does not sync what it replays': [
    'position.fencedValue)), true)',
    'position.fencedValue)), false)',
  ],
  'recovery trusts an unsynced position': ['await database.apply(new Uint8Array(0), true);', ''],
  'recovery forgets the value behind the fence': [
    '#detachment(position.fencedValue)',
    '#detachment(undefined)',
  ],
  'recovery continues into a later attachment': ['page.attachment !== attachment', 'false'],
  'recovery undoes the entries that the file lacks': ['found.end < numberIn(sent)', 'false'],
  'a write does not wait for space': ['while (end > this.#released + slots)', 'while (false)'],
  'a checkpoint is not synced': [
    'await this.#send(operations, true);',
    'await this.#send(operations, false);',
  ],
  'the position overtakes unsynced entries': ['if (this.#sent > this.#released)', 'if (false)'],
  'a batch overtakes the log': ['if (this.#attached !== undefined) {', 'if (false) {'],
  'the log attaches during a removal': ['this.#directTasks === 0', 'true'],
  'there is no fence': ["{ kind: 'put', ...fence },", ''],
  'a snapshot misses the log': ['name >= from && name < to', 'name > from && name < to'],
  'a get misses the log': ['if (!this.#index.has(name))', 'if (true)'],
  'the log continues after a failure': ['if (this.#failure !== undefined) throw', 'if (false) throw'],
};

test.each(Object.entries(plantedBugs))('the model catches a planted bug: %s', async (_, bug) => {
  await expect(search(await withBug(...bug))).rejects.toThrow();
});

test('the same search finds nothing without a planted bug', { tags: 'gate' }, async () => {
  await search(await withBug('export class FrontLog', 'export class FrontLog'));
});

async function search(Log: typeof FrontLog): Promise<void> {
  for (let round = 1; round <= 12; round++) {
    await new FrontLogModel(Log, round).damageEachPage();
    await new FrontLogModel(Log, round).loseEachCommit();
    await new FrontLogModel(Log, round).run(steps);
    await new FrontLogModel(Log, round).mixMoments(steps / 2);
    if (round === 2) await failEachOperation(Log, round);
  }
}

async function failEachOperation(Log: typeof FrontLog, modelSeed: number): Promise<void> {
  for (let failing = 0; ; failing++) {
    const model = new FrontLogModel(Log, modelSeed);
    await model.run(steps / 2, failing);
    if (model.disk.started <= failing) return;
  }
}

async function withBug(original: string, replacement: string): Promise<typeof FrontLog> {
  const [source, copy] = [
    join(import.meta.dirname, '../../../src/storage/engines/rocksdb'),
    temporaryStore(),
  ];
  const names = ['front-log.ts', 'log-pages.ts'];
  const texts = names.map((name) => readFileSync(join(source, name), 'utf8'));
  expect(texts.join('').split(original), 'the bug must apply in one place').toHaveLength(2);
  for (const [at, name] of names.entries()) {
    const text = (texts[at] as string)
      .replace(original, replacement)
      .replaceAll(
        /from '(\.(?!\/log-pages).+)'/g,
        (_, path) => `from '${pathToFileURL(resolve(source, path))}'`,
      );
    writeFileSync(join(copy, name), text);
  }
  return (await import(pathToFileURL(join(copy, 'front-log.ts')).href)).FrontLog;
}
