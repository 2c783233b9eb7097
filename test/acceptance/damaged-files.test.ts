/**
 * Damages each kind of file of a crashed store. The store must have every acknowledged write or know that it may not, and a salvage must
 * produce a store that opens. KINDRED_SEED and KINDRED_DAMAGE_OFFSETS extend the search.
 */

import { existsSync, readdirSync, rmSync, truncateSync } from 'node:fs';
import { join } from 'node:path';
import { assert, describe, expect, test } from 'vitest';
import { readRecordKey } from '../../src/core/layout/record-key.ts';
import { systemEnv } from '../../src/env/system-env.ts';
import { openEngine } from '../../src/storage/engines/open-engine.ts';
import { readManifest } from '../../src/storage/engines/rocksdb/rocksdb-files.ts';
import { type Dropped, salvageStore } from '../../src/storage/salvage/salvage-store.ts';
import { SeededRandom } from '../support/fakes/seeded-random.ts';
import {
  type CrashedStore,
  configured,
  crashedStore,
  dataFiles,
  differences,
  openStore,
  restoreFiles,
} from './engine/crashed-store.ts';
import { pageBytes, seed, text } from './engine/engine-entries.ts';
import { type StoreFiles, temporaryStore } from './engine/store-files.ts';

type Damage = keyof typeof damages;

const damages = {
  'a flipped bit': (contents: Buffer, offset: number, random: SeededRandom): Buffer => {
    const copy = Buffer.from(contents);
    copy.writeUInt8(copy.readUInt8(offset) ^ (1 << random.below(8)), offset);
    return copy;
  },
  'a zeroed page': (contents: Buffer, offset: number): Buffer => {
    const start = offset - (offset % pageBytes);
    return Buffer.from(contents).fill(0, start, Math.min(contents.length, start + pageBytes));
  },
  truncation: (contents: Buffer, offset: number): Buffer => contents.subarray(0, offset),
} as const;

const offsetCount = Number(process.env['KINDRED_DAMAGE_OFFSETS'] ?? 8);
/** Each target is an engine, the last write before the crash, a kind of file, and the weight of its number of offsets. */
const targets = [
  ['lsm', 'small batches', /front-log$/, 2],
  ['lsm', 'small batches', /^rocksdb.\d+\.log$/, 1],
  ['lsm', 'a large batch', /^rocksdb.\d+\.log$/, 1],
  ['lsm', 'small batches', /\.sst$/, 2],
  ['lsm', 'small batches', /^rocksdb.MANIFEST/, 1],
  ['lsm', 'small batches', /\.values$/, 0.5],
  ['lsm', 'a large batch', /^rocksdb.(CURRENT|IDENTITY|OPTIONS.*|\.synced)$|^mark/, 1],
  ['btree', 'small batches', /data\.mdb$/, 6],
  ['btree', 'small batches', /lock\.mdb$/, 0.25],
] as const;

describe.each(targets)(`%s after %s, with damage to %s (seed ${seed})`, (kind, ending, pattern, weight) => {
  async function run(plan: (random: SeededRandom) => readonly (readonly [Damage, number])[]): Promise<void> {
    const random = new SeededRandom(seed + pattern.source.length + ending.length);
    const store = await crashedStore(kind, ending, random);
    const candidates = [...store.files].filter(([name, { length }]) => pattern.test(name) && length > 0);
    for (const [damage, round] of plan(random)) {
      const [name, contents] = random.pick(candidates);
      const offset = offsetIn(name, contents, round, random);
      const files = new Map(store.files).set(name, damages[damage](contents, offset, random));
      const where = `${damage} in ${name} at ${offset} of ${contents.length}`;
      await checkSalvage(store, files, where, damage === 'truncation' ? 1 : 0.15);
      await checkStart(store, files, where);
    }
  }
  const kinds = Object.keys(damages) as Damage[];

  test('one case', () => run((random) => [[random.pick(kinds), 0]]));

  test('many offsets', { tags: 'slow', timeout: 300_000 + 30_000 * offsetCount }, () =>
    run(() =>
      kinds.flatMap((damage) =>
        Array.from({ length: Math.ceil(weight * offsetCount) }, (_, at) => [damage, at] as const),
      ),
    ),
  );
});

test('a manifest that is cut at any byte is rejected, unless it still lists every table', async () => {
  const { path, files } = await crashedStore('lsm', 'small batches', new SeededRandom(seed));
  restoreFiles(path, files);
  const folder = join(path, 'rocksdb');
  const names = new Set(readdirSync(folder));
  const whole = readManifest(folder, names);
  assert(whole.kind === 'usable' && whole.tables.length > 0);
  for (let length = whole.file.end - 1; length >= 0; length--) {
    truncateSync(join(folder, whole.name), length);
    const cut = readManifest(folder, names);
    if (cut.kind === 'usable') expect(cut.tables, `${length} bytes`).toEqual(whole.tables);
  }
});

/** Prefers the bytes that were written last and those that describe the file, which a uniform choice would rarely hit. */
function offsetIn(name: string, contents: Buffer, round: number, random: SeededRandom): number {
  if (name.endsWith('front-log') && round % 4 !== 3) {
    const slots = Array.from({ length: contents.length / pageBytes }, (_, slot) => slot * pageBytes);
    const used = slots.filter((at) => contents.readUInt16BE(at + 18) > 0);
    used.sort((a, b) => contents.readUIntBE(a + 4, 6) - contents.readUIntBE(b + 4, 6));
    const at = round % 4 === 0 ? (used.at(-1) as number) : random.pick(used);
    return at + random.below(20 + contents.readUInt16BE(at + 18));
  }
  if (name.endsWith('data.mdb') && round % 4 < 2) {
    const page = round % 4 === 0 ? random.below(2) : random.below(contents.length / pageBytes);
    return page * pageBytes + random.below(160);
  }
  if (round % 4 === 0) return contents.length - 1 - random.below(Math.min(contents.length, 60));
  return round % 8 === 1 ? 0 : random.below(contents.length);
}

async function checkStart(crashed: CrashedStore, files: StoreFiles, where: string): Promise<void> {
  const { kind, path } = crashed;
  restoreFiles(path, files);
  const engine = await openEngine({ kind, path }).catch((error: Error) => {
    expect(error, where).toMatchObject({
      code: 'damaged',
      message: expect.stringContaining('--salvage-into'),
    });
  });
  if (engine !== undefined) {
    // A corrupt record is never served, and never counts as absent.
    const wrong = [...differences(crashed, engine)].filter(([, state]) => state !== 'corrupt');
    await engine.close();
    expect(wrong, where).toEqual([]);
    return;
  }
  expect(changedFiles(files, path), `a rejected start after ${where}`).toEqual([]);
  if (/\.log|front-log/.test(where)) await checkRollback(crashed, files, where);
}

/** With peers, a corrupt log costs the store its replica ID, which makes it rebuild. */
async function checkRollback(crashed: CrashedStore, files: StoreFiles, where: string): Promise<void> {
  const { kind, path } = crashed;
  const folders: string[] = [];
  const rollback = {
    isAllowed: () => true,
    onRollback: (_: string, folder: string) => void folders.push(folder),
  };
  // The process ends between the rollback and the new identity.
  await (await openEngine({ kind, path, rollback })).close();
  const kept = dataFiles(folders[0] as string);
  for (const [name, contents] of files)
    if (/^rocksdb.(\d+\.log|front-log)$/.test(name))
      expect(kept.get(name.slice('rocksdb/'.length))?.equals(contents), `${name} after ${where}`).toBe(true);
  // A full start would replace the marker, which the later cases need.
  const engine = await openEngine({ kind, path });
  // A record whose old value file has been collected is corrupt until a peer repairs it.
  const intact = [...differences(crashed, engine)].filter(([, state]) => state !== 'corrupt');
  const invented = inventedStates(crashed, new Map(intact));
  await engine.close();
  expect([engine.mark?.found, invented], where).toEqual([[], []]);
}

async function checkSalvage(
  crashed: CrashedStore,
  files: StoreFiles,
  where: string,
  lostShareMax: number,
): Promise<void> {
  const { kind, path } = crashed;
  restoreFiles(path, files);
  const into = join(temporaryStore(), 'salvaged');
  const dropped: Dropped[] = [];
  const listed: string[] = [];
  const options = { path, into, configured, keepsStale: true, signal: new AbortController().signal };
  const { records, stale } = await salvageStore(
    { env: systemEnv(), openEngine },
    { ...options, onDropped: (each) => dropped.push(each), onStale: ({ key }) => listed.push(text(key)) },
  );
  expect([changedFiles(files, path), existsSync(join(path, 'lock'))], `the original after ${where}`).toEqual([
    [],
    false,
  ]);
  const { store, engine } = await openStore(kind, into);
  const lost = differences(crashed, engine);
  const completeStore = store.comparisons.completeStore();
  await store.close();
  rmSync(into, { recursive: true });
  expect([crashed.replicaId, completeStore], where).not.toContain(store.identity.replicaId);
  expect(completeStore, where).toBe(store.identity.formerReplicaId);
  expect(inventedStates(crashed, lost), where).toEqual([]);
  // A store with peers leaves out the same records that this one reports.
  const older = [...lost]
    .filter(([, state]) => state !== 'absent')
    .map(([name]) => text(readRecordKey(Buffer.from(name, 'hex').subarray(3))?.key));
  const isAnyStale = stale.kept === records && listed.length === 0;
  expect(
    isAnyStale ? [] : older.filter((key) => !listed.includes(key)),
    `older values after ${where}`,
  ).toEqual([]);
  const isListed = dropped.some((each) => each.kind === 'part') || dropped.length >= lost.size;
  expect(isListed, `${lost.size} keys were lost without a report after ${where}`).toBe(true);
  expect(lost.size / crashed.history.size, where).toBeLessThanOrEqual(lostShareMax);
}

function inventedStates({ history }: CrashedStore, found: ReturnType<typeof differences>): unknown[] {
  return [...found].filter(([name, state]) => history.get(name)?.includes(state) !== true);
}

function changedFiles(before: StoreFiles, path: string): string[] {
  const after = dataFiles(path);
  return [...new Set([...before.keys(), ...after.keys()])].filter((name) => {
    const contents = before.get(name);
    return contents === undefined || after.get(name)?.equals(contents) !== true;
  });
}
