import { mkdirSync, mkdtempSync, readdirSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { afterEach, beforeEach, expect, test } from 'vitest';
import { WorkDirectory } from './work-directory.ts';

let parent: string;
beforeEach(() => {
  parent = mkdtempSync(join(tmpdir(), 'kindred-work-'));
});
afterEach(() => rmSync(parent, { recursive: true }));

function use(work: (directory: WorkDirectory) => Promise<void>, subject = 'backup'): Promise<void> {
  return WorkDirectory.use({ parent, subject, takenOver: 'taken over' }, work);
}

test.each([
  ['publish', (work: WorkDirectory) => work.publish('data')],
  ['archive', (work: WorkDirectory) => work.archive(['kept'], 'earlier')],
])('a fenced run cannot %s a file', async (_name, change) => {
  const paused = use(async (work) => {
    writeFileSync(join(work.path, 'data'), '');
    await use(async () => writeFileSync(join(parent, 'kept'), ''));
    await change(work);
  });
  await expect(paused).rejects.toThrow('taken over');
  expect(readdirSync(parent)).toEqual(['kept']);
});

test('runs with different subjects do not fence each other', async () => {
  await use(async (work) => {
    writeFileSync(join(work.path, 'data'), '');
    await use(async () => {}, 'backup.old');
    await work.publish('data');
  });
  expect(readdirSync(parent)).toEqual(['data']);
});

test('cleans up after a killed run, and keeps the files that it was archiving', async () => {
  const killed = join(parent, '.backup.000000007-0123456789ab');
  mkdirSync(join(killed, 'earlier'), { recursive: true });
  writeFileSync(join(killed, 'earlier', 'old'), '');
  writeFileSync(join(killed, 'partial'), '');
  await use(async () => {});
  expect(readdirSync(parent, { recursive: true })).toEqual(['earlier', join('earlier', 'old')]);
});
