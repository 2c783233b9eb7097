/** test/integration/disk-recovery.test.ts covers stores that are large enough to need several steps. */

import { randomBytes } from 'node:crypto';
import { expect, onTestFinished, test } from 'vitest';
import { all, bytes, collect } from '../../../../test/acceptance/engine/engine-entries.ts';
import { temporaryStore } from '../../../../test/acceptance/engine/store-files.ts';
import { systemEnv } from '../../../env/system-env.ts';
import { measureSpace } from '../../data-directory/disk-space.ts';
import type { EngineOperation } from '../../engine.ts';
import { openRocksEngine } from './rocksdb.ts';

test('frees the space of deleted entries once an older iterator has ended, and adds no entries', {
  tags: 'gate',
}, async () => {
  const engine = await openRocksEngine({ path: temporaryStore(), timers: systemEnv().timers });
  onTestFinished(() => engine.close());
  const keys = Array.from({ length: 2_000 }, (_, at) => bytes(`key-${at}`));
  const puts = keys.map((key): EngineOperation => ({ kind: 'put', key, value: randomBytes(1_000) }));
  await engine.write(puts, { sync: true });
  const iterator = engine.entries(all)[Symbol.asyncIterator]();
  await iterator.next();
  const deletes = keys.slice(200).map((key): EngineOperation => ({ kind: 'delete', key }));
  await engine.write(deletes, { sync: true });

  const outcome = engine.compaction?.compactInSteps(new AbortController().signal);
  await expect.poll(() => engine.compaction?.tableBytes()).toBeGreaterThan(2_000_000);
  await iterator.return?.();
  expect(await outcome).toEqual({ kind: 'done' });
  expect(engine.compaction?.tableBytes()).toBeLessThan(300_000);
  expect(await collect(engine.entries(all))).toHaveLength(200);
});

test("starts no step that exceeds the store's share of the disk", { tags: 'gate' }, async () => {
  const path = temporaryStore();
  const diskStores = ((await measureSpace(path))?.free ?? 0) / 500_000;
  const engine = await openRocksEngine({ path, timers: systemEnv().timers, diskStores });
  onTestFinished(() => engine.close());
  const keys = Array.from({ length: 2_000 }, (_, at) => bytes(`key-${at}`));
  const puts = keys.map((key): EngineOperation => ({ kind: 'put', key, value: randomBytes(1_000) }));
  await engine.write(puts, { sync: true });
  const outcome = await engine.compaction?.compactInSteps(new AbortController().signal);
  expect(outcome).toMatchObject({ kind: 'no-room' });
});
