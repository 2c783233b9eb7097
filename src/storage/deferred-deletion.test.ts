import { mkdtempSync, readdirSync, readlinkSync, renameSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { afterEach, beforeEach, expect, test } from 'vitest';
import { DeferredDeletion } from './deferred-deletion.ts';
import { openLevelDbEngine } from './engines/leveldb/leveldb.ts';

let folder: string;
let ticks: (() => void)[];
const timers = {
  every(_intervalMs: number, task: () => void) {
    ticks.push(task);
    return { cancel: () => ticks.splice(ticks.indexOf(task), 1) };
  },
};

beforeEach(() => {
  folder = mkdtempSync(join(tmpdir(), 'kindred-deletion-'));
  ticks = [];
});
afterEach(() => rmSync(folder, { recursive: true, force: true }));

/** Lists this process's open files in the directory. The kernel appends "(deleted)" to unlinked ones. */
function openFiles(): string[] {
  const found: string[] = [];
  for (const fd of readdirSync('/proc/self/fd')) {
    try {
      const path = readlinkSync(`/proc/self/fd/${fd}`);
      if (path.startsWith(`${folder}/`)) found.push(path.slice(folder.length + 1));
    } catch {
      // This was the descriptor of the listing itself.
    }
  }
  return found.sort();
}

test.skipIf(process.platform !== 'linux')(
  'keeps a file open until shortly after it is unlinked',
  async () => {
    for (const name of ['000007.log', '000005.ldb', 'CURRENT', 'LOCK', 'MANIFEST-000004'])
      writeFileSync(join(folder, name), 'content');
    const deletion = new DeferredDeletion(folder, timers);
    await deletion.look();
    expect(openFiles()).toEqual(['000005.ldb', '000007.log']);

    rmSync(join(folder, '000005.ldb'));
    writeFileSync(join(folder, '000008.ldb'), 'content');
    // The space is not freed until the last handle is closed.
    expect(openFiles()).toEqual(['000005.ldb (deleted)', '000007.log']);

    for (const tick of ticks) tick();
    await deletion.look();
    expect(openFiles()).toEqual(['000007.log', '000008.ldb']);

    await deletion.stop();
    expect(openFiles()).toEqual([]);
    expect(ticks).toEqual([]);
  },
);

test.skipIf(process.platform !== 'linux')(
  'limits the number of open tables, but keeps every log open',
  async () => {
    const names = ['1.ldb', '2.ldb', '3.ldb', '4.ldb', '5.log', '6.log'];
    for (const name of names) writeFileSync(join(folder, name), '');
    const deletion = new DeferredDeletion(folder, timers, 2);
    await deletion.look();
    const tables = (): string[] => openFiles().filter((name) => name.endsWith('.ldb'));
    expect(tables()).toHaveLength(2);
    expect(openFiles().filter((name) => name.endsWith('.log'))).toEqual(['5.log', '6.log']);

    // Deleting a table frees a slot for another.
    for (const name of names.slice(0, 3)) rmSync(join(folder, name));
    rmSync(join(folder, '5.log'));
    await deletion.look();
    expect(openFiles()).toEqual(['4.ldb', '6.log']);
    await deletion.stop();
  },
);

test.skipIf(process.platform !== 'linux')('does not treat an unreadable directory as empty', async () => {
  writeFileSync(join(folder, '1.ldb'), '');
  const deletion = new DeferredDeletion(folder, timers);
  await deletion.look();
  renameSync(folder, `${folder}-away`);
  await deletion.look();
  renameSync(`${folder}-away`, folder);
  expect(openFiles()).toEqual(['1.ldb']);
  await deletion.stop();
});

// Otherwise, reads stall for up to 260 ms when a compaction replaces tables of 10 KiB values.
test.skipIf(process.platform !== 'linux')('the LSM engine keeps its files open', async () => {
  const engine = await openLevelDbEngine({ path: folder, timers });
  await engine.write([{ kind: 'put', key: Buffer.from('a'), value: Buffer.from('b') }], { sync: true });
  const logs = (): number => openFiles().filter((name) => /^lsm\/\d+\.log$/.test(name)).length;
  expect(logs()).toBe(1);
  for (const tick of ticks) tick();
  await expect.poll(() => logs()).toBe(2);
  await engine.close();
  expect(openFiles()).toEqual([]);
});
