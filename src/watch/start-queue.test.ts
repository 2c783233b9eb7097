import { expect, test } from 'vitest';
import { FakeEnv } from '../../test/support/fakes/fake-env.ts';
import { StartQueue } from './start-queue.ts';

function storm(count: number, connections = [{}]) {
  const env = new FakeEnv();
  const ticks: (() => void)[] = [];
  const queue = new StartQueue({ after: env.timers.after, endOfTick: (task) => void ticks.push(task) });
  const running: (() => void)[] = [];
  const begun: number[] = [];
  const starts = Array.from({ length: count }, (_, at) => ({
    connection: connections[at % connections.length],
    begin: () => {
      begun.push(at % connections.length);
      return new Promise<void>((resolve) => running.push(resolve));
    },
  }));
  for (const start of starts) queue.add(start);
  const tick = async (times: number): Promise<void> => {
    for (let left = times; left > 0; left--) {
      await new Promise(setImmediate);
      for (const task of ticks.splice(0)) task();
    }
  };
  return { env, queue, starts, running, begun, tick };
}

test('begins a few watches per tick, and more only as others catch up', async () => {
  const { running, tick } = storm(1_000);
  await tick(1);
  expect(running).toHaveLength(16);
  await tick(20);
  expect(running).toHaveLength(128);
  for (const end of running.slice(0, 5)) end();
  await tick(20);
  expect(running).toHaveLength(133);
});

test('watches that never catch up delay the others only briefly', async () => {
  const { env, running, tick } = storm(200);
  await tick(20);
  env.advance(50);
  await tick(20);
  expect(running).toHaveLength(200);
  expect(env.timersPending).toBe(0);
});

test('connections take turns, a tick at a time', async () => {
  const { begun, tick } = storm(100, [{}, {}]);
  await tick(3);
  expect(begun.join('')).toBe(['0', '1', '0'].map((connection) => connection.repeat(16)).join(''));
});

test('forgets a watch that ends while it waits', async () => {
  const { queue, starts, running, tick } = storm(3);
  for (const start of starts.slice(1)) queue.delete(start);
  await tick(2);
  expect(running).toHaveLength(1);
});
