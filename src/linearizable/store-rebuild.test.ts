import { expect, test } from 'vitest';
import { FakeEnv } from '../../test/support/fakes/fake-env.ts';
import type { ClusterLayout } from '../config/cluster-layout.ts';
import { type NodeId, nodeId } from '../core/identity.ts';
import type { Logger } from '../observe/log.ts';
import { StoreRebuild } from './store-rebuild.ts';

function refilling(isEmpty: boolean) {
  const env = new FakeEnv();
  const copied = Promise.withResolvers<boolean>();
  const seen = {
    copies: [] as AbortSignal[],
    compared: [] as NodeId[],
    errors: [] as unknown[],
  };
  const listeners: (() => void)[] = [];
  const voter = { node: 'n1', store: 6, next: undefined as number | undefined };
  const layout = {
    self: { id: 'n1' },
    map: { voters: [voter] },
    buckets: new Map(),
    placementFor: () => undefined,
    onChange: (listener: () => void) => listeners.push(listener),
  };
  const log = { info: () => {}, error: ({ error }: { error: unknown }) => seen.errors.push(error) };
  const refill = new StoreRebuild(
    {
      env,
      log: log as unknown as Logger,
      layout: layout as unknown as ClusterLayout,
      copyHistories: async () => true,
      copyPartitions: (_, signal) => {
        seen.copies.push(signal);
        return copied.promise;
      },
      storeCatchUp: { uncompared: [nodeId('n2')] },
      compareSoon: (node) => seen.compared.push(node),
    },
    { replicaId: 7, isEmpty },
  );
  refill.start();
  const pass = async (ms: number): Promise<void> => {
    env.advance(ms);
    await new Promise((resolve) => setImmediate(resolve));
  };
  const follow = (isAwaitingVote: boolean): void => {
    voter.next = isAwaitingVote ? 7 : undefined;
    for (const listener of listeners) listener();
  };
  return { env, refill, seen, copied, pass, follow };
}

test('once the cluster map lists an empty store, it abstains, copies its keys once, then runs anti-entropy', async () => {
  const { env, refill, seen, copied, pass, follow } = refilling(true);
  await pass(5_000);
  expect([refill.isCopying, seen.copies.length]).toEqual([false, 0]);
  follow(true);
  expect(refill.isCopying).toBe(true);
  follow(true);
  await pass(5_000);
  expect([seen.copies.length, seen.compared]).toEqual([1, []]);
  copied.resolve(true);
  await pass(0);
  expect([refill.isCopying, seen.compared]).toEqual([false, ['n2']]);
  follow(false);
  expect(env.timersPending).toBe(0);
});

test('a store with records skips the copy and repeats anti-entropy until it has a vote', async () => {
  const { refill, seen, pass, follow } = refilling(false);
  follow(true);
  await pass(1_000);
  await pass(1_000);
  expect([refill.isCopying, seen.copies.length, seen.compared]).toEqual([false, 0, ['n2', 'n2']]);
});

test('reports a failed copy and falls back to anti-entropy', async () => {
  const { refill, seen, copied, pass, follow } = refilling(true);
  follow(true);
  await pass(0);
  copied.reject(new Error('a record'));
  await pass(0);
  expect([refill.isCopying, seen.errors, seen.compared]).toEqual([false, [new Error('a record')], ['n2']]);
});

test('retries an incomplete copy a limited number of times', async () => {
  const { refill, seen, copied, pass, follow } = refilling(true);
  follow(true);
  copied.resolve(false);
  for (let turn = 0; turn < 20; turn++) await pass(500);
  expect([refill.isCopying, seen.copies.length]).toEqual([false, 8]);
});

test('stopping cancels the copy and waits for it', async () => {
  const { refill, seen, copied, pass, follow } = refilling(true);
  follow(true);
  await pass(0);
  let hasEnded = false;
  const stopped = refill.stop().then(() => {
    hasEnded = true;
  });
  await pass(0);
  expect([seen.copies[0]?.aborted, hasEnded]).toEqual([true, false]);
  copied.resolve(false);
  await stopped;
});
