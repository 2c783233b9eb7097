import { appendFileSync, mkdirSync, mkdtempSync, readFileSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { ClassicLevel } from 'classic-level';
import { afterEach, beforeEach, expect, test } from 'vitest';
import { openLevelDbEngine } from './leveldb.ts';

let path: string;
beforeEach(() => {
  path = mkdtempSync(join(tmpdir(), 'kindred-leveldb-'));
});
afterEach(() => rmSync(path, { recursive: true, force: true }));

const key = Buffer.from('key');
const firstLog = '000003.log';

function fileNamed(name: string): string {
  return join(path, 'lsm', name);
}

async function store(...values: readonly string[]): Promise<void> {
  const engine = await openLevelDbEngine({ path });
  for (const value of values)
    await engine.write([{ kind: 'put', key, value: Buffer.from(value) }], { sync: true });
  await engine.close();
}

async function load(): Promise<string> {
  const engine = await openLevelDbEngine({ path });
  const value = engine.get(key);
  await engine.close();
  return new TextDecoder().decode(value);
}

test.each([
  ['before it created a log', {}],
  ['after it created a log', { [firstLog]: '' }],
  ['and the first manifest was lost', { 'MANIFEST-000001': '' }],
])('opens a store whose first start was interrupted %s', async (_, files) => {
  // A directory with the second manifest's name stops LevelDB before it replaces the first one.
  mkdirSync(fileNamed('MANIFEST-000002'), { recursive: true });
  await expect(new ClassicLevel(join(path, 'lsm')).open()).rejects.toThrow();
  for (const name of ['MANIFEST-000002', firstLog]) rmSync(fileNamed(name), { recursive: true });
  expect(readFileSync(fileNamed('CURRENT'), 'utf8')).toBe('MANIFEST-000001\n');
  for (const [name, contents] of Object.entries(files)) writeFileSync(fileNamed(name), contents);
  await store('value');
  expect(await load()).toBe('value');
});

test('does not mistake a store that has data for an interrupted first start', async () => {
  await store('value');
  writeFileSync(fileNamed('CURRENT'), 'MANIFEST-000001\n');
  await expect(load()).rejects.toMatchObject({ code: 'damaged' });
  rmSync(fileNamed('CURRENT'));
  await expect(load()).rejects.toMatchObject({ code: 'damaged' });
});

test('drops a manifest edit whose header reached the disk without its contents', async () => {
  await store('value');
  const header = Uint8Array.of(1, 2, 3, 4, 50, 0, 1);
  appendFileSync(fileNamed('MANIFEST-000002'), Buffer.concat([header, Buffer.alloc(50)]));
  expect(await load()).toBe('value');
});

test('does not mistake a corrupt log entry for a hole because a later value contains zeros', async () => {
  await store('first', '\0'.repeat(10_000));
  const log = readFileSync(fileNamed(firstLog));
  log.write('F', log.indexOf('first'));
  writeFileSync(fileNamed(firstLog), log);
  await expect(load()).rejects.toMatchObject({ code: 'damaged' });
});
