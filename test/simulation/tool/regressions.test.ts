import { mkdtemp, rm, writeFile } from 'node:fs/promises';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { afterEach, beforeEach, expect, test } from 'vitest';
import { planOf } from '../plan/generate-plan.ts';
import { readRegressions, saveRegression } from './regressions.ts';

let folder: string;

beforeEach(async () => {
  folder = await mkdtemp(join(tmpdir(), 'kindred-regressions-'));
});

afterEach(() => rm(folder, { recursive: true }));

const kept = { name: 'a-bug', bug: 'It was wrong.', foundBy: 3, fixedIn: '', plan: planOf(3) };

test('reads back a saved regression', async () => {
  await saveRegression(folder, kept);
  await saveRegression(folder, { ...kept, name: 'another' });
  expect(await readRegressions(folder)).toEqual([kept, { ...kept, name: 'another' }]);
});

test('rejects a duplicate name', async () => {
  await saveRegression(folder, kept);
  await expect(saveRegression(folder, kept)).rejects.toThrow(/EEXIST/);
});

test.each([
  ['{', 'a-bug.json: invalid regression'],
  [JSON.stringify({ ...kept, name: 'b' }), 'a-bug.json: invalid regression: its name is b'],
  [JSON.stringify({ ...kept, bug: '' }), 'the field bug is missing or empty'],
  [JSON.stringify({ ...kept, foundBy: 'me' }), 'the field foundBy must be an integer'],
  [JSON.stringify({ ...kept, plan: { ...kept.plan, nodes: [] } }), 'at least three nodes'],
])('names an invalid file: %.40s', async (text, problem) => {
  await writeFile(join(folder, 'a-bug.json'), text);
  await expect(readRegressions(folder)).rejects.toThrow(problem);
});
