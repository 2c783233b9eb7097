import { crc32 } from 'node:zlib';
import { expect, test } from 'vitest';
import { a, b, bucket, keyOf, openStore, written } from '../../../test/support/services/hinting-node.ts';
import { encodeRecord } from '../../core/causality/record-codec.ts';
import { HintKeeper } from './hint-keeper.ts';

test('what a home missed is kept in the background, and no more waits for the disk than is allowed', async () => {
  const store = await openStore();
  const { record } = written(await store.write('other', 'v'));
  const dropped: string[] = [];
  const unexpected: unknown[] = [];
  const keeper = new HintKeeper(
    {
      hints: store.hints,
      markOf: () => 5,
      isLeaving: () => false,
      onDropped: (node, why) => dropped.push(`${node} ${why}`),
      onUnexpected: (error) => unexpected.push(error),
    },
    { bytesWaitingMax: 2 * encodeRecord(record, crc32).length },
  );
  store.engine.hold();
  for (const name of ['k1', 'k2', 'k3'])
    keeper.missed(a, { recordKey: keyOf(name), bucket }, encodeRecord(record, crc32), true);
  expect(dropped).toEqual(['a too-many-waiting']);
  store.engine.release();
  while (store.hints.targets().get(a)?.count !== 3) await new Promise((resolve) => setImmediate(resolve));
  await new Promise((resolve) => setImmediate(resolve));
  expect(store.hints.get(a, keyOf('k1'))).toMatchObject({ receiverMark: 5, counted: false, madeHere: false });
  keeper.missed(a, { recordKey: keyOf('k4'), bucket }, encodeRecord(record, crc32), true);
  await new Promise((resolve) => setImmediate(resolve));
  expect([dropped.length, unexpected]).toEqual([1, []]);

  const full = await openStore(store.engine, store.hints.bytes);
  const another = new HintKeeper(
    {
      hints: full.hints,
      markOf: () => 0,
      isLeaving: () => false,
      onDropped: (node, why) => dropped.push(`${node} ${why}`),
      onUnexpected: (error) => unexpected.push(error),
    },
    { bytesWaitingMax: 100 },
  );
  another.missed(b, { recordKey: keyOf('k5'), bucket }, encodeRecord(record, crc32), true);
  await new Promise((resolve) => setImmediate(resolve));
  expect(dropped.at(-1)).toBe('b full');
});
