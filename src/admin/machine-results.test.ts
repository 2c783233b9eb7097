import { expect, test } from 'vitest';
import { GetHotSpotsResponse } from '../gen/kindred/v1/diagnostic.ts';
import { LongRunning, LongRunning_State as State } from '../gen/kindred/v1/operation.ts';
import { machineHotSpots, machineOperation } from './machine-results.ts';

const { STATE_RUNNING: running, STATE_DONE: done, STATE_FAILED: failed, STATE_CANCELLED: canceled } = State;
const machine = { id: 'repair-x@a', machine: 'a' };

test.for([
  [done, done, [], done],
  [done, running, [], running],
  [failed, running, [], running],
  [done, canceled, [], canceled],
  [canceled, failed, [], failed],
  [done, done, ['a-2'], failed],
  [done, running, ['a-2'], running],
] as const)(
  'shards in the states %i and %i, without %j, give the state %i',
  ([one, other, missing, state]) => {
    const parts = [LongRunning.create({ state: one }), LongRunning.create({ state: other })] as const;
    expect(machineOperation(machine, parts, missing).state).toBe(state);
  },
);

test("a machine's operation adds up the counters, and shows the shard that skipped a peer", () => {
  const part = (nodeId: string, seconds: number, skipped: number, detail: string): LongRunning =>
    LongRunning.create({
      nodeId,
      state: done,
      progress: 1,
      startedAt: { seconds },
      finishedAt: { seconds: seconds + 10 },
      counters: { keys_repaired: 2, peers_skipped: skipped },
      detail,
    });
  const parts = [part('a-0', 2, 0, 'in sync'), part('a-1', 1, 1, 'not compared with b-1')] as const;
  expect(machineOperation(machine, parts, [])).toMatchObject({
    id: 'repair-x@a',
    nodeId: 'a',
    progress: 1,
    startedAt: { seconds: 1 },
    finishedAt: { seconds: 12 },
    counters: { keys_repaired: 4, peers_skipped: 1 },
    detail: 'a-1: not compared with b-1',
  });
});

test('a key that is second on every shard can be the busiest of the machine', () => {
  const hot = (name: string, operationsPerSecond: number) => ({
    key: { key: Buffer.from(name) },
    operationsPerSecond,
  });
  const parts = ['x', 'y'].map((own) =>
    GetHotSpotsResponse.create({ operationsPerSecond: 5, read: [hot(own, 3), hot('shared', 2)] }),
  );
  expect(machineHotSpots(parts, 1)).toMatchObject({ operationsPerSecond: 10, read: [hot('shared', 4)] });
});
