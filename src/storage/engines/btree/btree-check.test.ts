import fs, { mkdirSync, mkdtempSync, rmSync, writeFileSync } from 'node:fs';
import { syncBuiltinESMExports } from 'node:module';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { afterEach, beforeEach, expect, onTestFinished, test, vi } from 'vitest';
import { yieldToEventLoop } from '../../../env/async.ts';
import { systemEnv } from '../../../env/system-env.ts';
import { openBtreeEngine } from './btree.ts';
import { checkBtreeFile } from './btree-check.ts';

let path: string;
beforeEach(() => {
  path = mkdtempSync(join(tmpdir(), 'kindred-btree-'));
});
afterEach(() => rmSync(path, { recursive: true, force: true }));

test('the check reads only a few pages per event-loop iteration', async () => {
  const engine = await openBtreeEngine({ path });
  const value = new Uint8Array(1_000);
  await engine.write(
    Array.from({ length: 4_000 }, (_, at) => ({ kind: 'put', key: Buffer.from(`key-${at}`), value })),
    { sync: true },
  );
  await engine.close();

  using reads = vi.spyOn(fs, 'readSync');
  syncBuiltinESMExports();
  onTestFinished(syncBuiltinESMExports);
  let isChecking = true;
  const check = checkBtreeFile(join(path, 'btree', 'data.mdb'), { pages: true }).finally(() => {
    isChecking = false;
  });
  const { timers } = systemEnv();
  let readsMax = 0;
  while (isChecking) {
    await yieldToEventLoop(timers);
    readsMax = Math.max(readsMax, reads.mock.calls.length);
    reads.mockClear();
  }
  await check;
  expect(readsMax).toBeGreaterThan(0);
  expect(readsMax).toBeLessThan(200);
});

test('a file of zeros counts as an interrupted first start only if it has the size of a new file', async () => {
  const file = join(path, 'btree', 'data.mdb');
  mkdirSync(join(path, 'btree'));
  writeFileSync(file, Buffer.alloc(2 ** 20));
  await expect(openBtreeEngine({ path })).rejects.toMatchObject({ code: 'damaged' });
  writeFileSync(file, Buffer.alloc(8_192));
  const engine = await openBtreeEngine({ path });
  expect(engine.get(Buffer.from('key'))).toBeUndefined();
  await engine.close();
});
