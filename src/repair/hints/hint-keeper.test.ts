import { crc32 } from 'node:zlib';
import { expect, test, vi } from 'vitest';
import { brokenDisk } from '../../../test/support/fakes/controlled-engine.ts';
import {
  a,
  adoptChange,
  b,
  bucket,
  openStore,
  placeKeys,
} from '../../../test/support/services/hinting-node.ts';
import { written } from '../../../test/support/services/single-replica.ts';
import { errorsOf, keyOf } from '../../../test/support/services/wired-node.ts';
import { MalformedError } from '../../core/binary.ts';
import { encodeRecord } from '../../core/causality/record-codec.ts';
import type { KeepHint } from '../../gen/kindred/peer/v1/peer.ts';
import type { ReplyBody } from '../../peer-link/peer-calls.ts';
import { EngineError } from '../../storage/engine.ts';
import { HintKeeper } from './hint-keeper.ts';

test('stores missed writes in the background, and limits the bytes that wait for the disk', async () => {
  const store = await openStore();
  const { record } = written(await store.write('other', 'v'));
  const { dropped } = store;
  const keeper = new HintKeeper(store, 2 * encodeRecord(record, crc32).length);
  store.engine.hold();
  for (const name of ['k1', 'k2', 'k3'])
    keeper.missed(a, { recordKey: keyOf(name), bucket }, encodeRecord(record, crc32), true);
  expect(dropped).toEqual(['a too-many-waiting']);
  store.engine.release();
  while (store.hints.targets().get(a)?.count !== 3) await new Promise((resolve) => setImmediate(resolve));
  await new Promise((resolve) => setImmediate(resolve));
  expect(store.hints.get(a, keyOf('k1'))).toMatchObject({ receiverMark: 7, counted: false, madeHere: false });
  keeper.missed(a, { recordKey: keyOf('k4'), bucket }, encodeRecord(record, crc32), true);
  await new Promise((resolve) => setImmediate(resolve));
  expect([dropped.length, errorsOf(store)]).toEqual([1, []]);

  const full = await openStore(store.engine, store.hints.bytes);
  full.hintKeeper.missed(b, { recordKey: keyOf('k5'), bucket }, encodeRecord(record, crc32), true);
  await new Promise((resolve) => setImmediate(resolve));
  expect(full.dropped.at(-1)).toBe('b full');
});

test('keepHint reports whether the hint was stored, and rejects invalid requests', async () => {
  const store = await openStore();
  const { record } = written(await store.write('other', 'v'));
  const bytes = encodeRecord(record, crc32);
  const ask = (call: Partial<KeepHint>): Promise<ReplyBody> =>
    store.hintKeeper.keepHint({ target: 'a', key: keyOf('k'), record: bytes, targetMark: 9, ...call });
  expect(await ask({})).toEqual({ $case: 'hintKept', value: { stored: true } });
  expect(store.hints.get(a, keyOf('k'))).toMatchObject({ receiverMark: 9, counted: true, madeHere: false });
  adoptChange(store, true);
  expect(await ask({ key: keyOf('k2') })).toEqual({ $case: 'hintKept', value: { stored: false } });
  expect(store.hints.get(a, keyOf('k2'))).toBeUndefined();
  adoptChange(store);
  for (const nonsense of [
    { target: 'self' },
    { target: 'nobody' },
    { key: Buffer.from('no bucket') },
    { key: Buffer.from('unknown\0k') },
    { record: bytes.slice(1) },
  ]) {
    await expect(ask(nonsense)).rejects.toThrow(MalformedError);
  }
  store.engine.failure = brokenDisk();
  await expect(ask({})).rejects.toThrow(EngineError);
});

test('hints for other regions may use half of the bytes that wait for the disk, and are not fsynced', async () => {
  const store = await openStore();
  const { bytes } = written(await store.write('other', 'v'));
  placeKeys(store, [a, b], [b]);
  const keep = vi.spyOn(store.hints, 'keep');
  const keeper = new HintKeeper(store, 4 * bytes.length);
  for (const [at, target] of [b, b, b, a, a, a].entries())
    keeper.missed(target, { recordKey: keyOf(`k${at}`), bucket }, bytes, true);
  expect(store.dropped).toEqual(['b too-many-waiting', 'a too-many-waiting']);
  expect(keep.mock.calls.map(([, , , { sync }]) => sync)).toEqual([false, false, true, true]);
});
