import { crc32 } from 'node:zlib';
import { expect, test } from 'vitest';
import { leadingNode, putOperation } from '../../test/support/services/leading-node.ts';
import { stampOf } from '../core/cluster-map/stamp.ts';
import { absentSince } from '../core/linearizable/linearizable-record.ts';
import { encodeLinearizableRecord } from '../core/linearizable/linearizable-record-codec.ts';
import { readRequest } from './core/key-request.ts';

/** Starts 40 reads of a value. The node's own store responds at once, and its peer responds when `respond` is called. */
async function startReads(valueBytes: number, isOneOfMany: boolean) {
  const stamp = stampOf(1, 1);
  const value = new Uint8Array(valueBytes);
  const record = encodeLinearizableRecord({ ...absentSince(0), stamp, revision: stamp, value }, crc32);
  const responses: (() => void)[] = [];
  let loads = 0;
  const { keyCoordinator, time } = await leadingNode({
    own: () => {
      loads++;
      return { kind: 'done', stamp, floor: 0, record };
    },
    others: () => ({ kind: 'done', stamp, floor: 0 }),
    deliver: (response) => responses.push(response),
  });
  const read = { ...putOperation, request: readRequest, isOneOfMany };
  const results = Promise.allSettled(Array.from({ length: 40 }, () => keyCoordinator.execute(read)));
  const respond = async (): Promise<void> => {
    for (const response of responses.splice(0)) response();
    await new Promise((resolve) => setImmediate(resolve));
  };
  const successes = async (): Promise<number> =>
    (await results).filter(({ status }) => status === 'fulfilled').length;
  return { time, loads: () => loads, respond, successes };
}

test('calls with many keys hold about 16 MiB of records at a time', async () => {
  const { loads, respond, successes } = await startReads(2 ** 20, true);
  for (const expected of [16, 32, 40]) {
    expect(loads()).toBe(expected);
    await respond();
  }
  expect(await successes()).toBe(40);
});

test('a read that has waited until its deadline loads nothing', async () => {
  const { time, loads, respond, successes } = await startReads(2 ** 20, true);
  time.stall(putOperation.deadlineMs);
  await respond();
  expect([await successes(), loads()]).toEqual([16, 16]);
});

test('small records and single reads never wait', async () => {
  expect([(await startReads(1_000, true)).loads(), (await startReads(2 ** 20, false)).loads()]).toEqual([
    40, 40,
  ]);
});
