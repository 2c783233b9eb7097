import { expect, test } from 'vitest';
import { FakeEnv } from '../../../test/support/fakes/fake-env.ts';
import { CopyPace } from './copy-pace.ts';

const recordsPerTurn = 100;
const tick = (): Promise<void> => new Promise((resolve) => setImmediate(resolve));

/** The records that are copied in each of some seconds, while clients cause so many calls. A turn takes a millisecond at least. */
async function copiedBeside(callsPerSecond: readonly number[], isUrgent: boolean): Promise<number[]> {
  const env = new FakeEnv();
  let [calls, records, isStopped] = [0, 0, false];
  const dependencies = { env, clientCalls: () => calls, isStopped: () => isStopped };
  const pace = new CopyPace(dependencies, { keysPerSecond: 10_000, isUrgent });
  void (async () => {
    for (; !isStopped; records += recordsPerTurn) await pace.nextTurn(recordsPerTurn);
  })();
  const copied: number[] = [];
  for (const rate of callsPerSecond) {
    records = 0;
    for (let ms = 0; ms < 1_000; ms++) {
      calls += rate / 1_000;
      env.advance(1);
      await tick();
    }
    copied.push(records);
  }
  isStopped = true;
  return copied;
}

test.each([
  [true, 22_000],
  [false, 7_000],
])('beside clients the rate is steady (urgent: %s)', async (isUrgent, rate) => {
  const [, second = 0] = await copiedBeside([500, 500], isUrgent);
  expect(Math.abs(second - rate)).toBeLessThanOrEqual(2 * recordsPerTurn);
});

test('without clients nothing waits, and that leaves no debt for when they come back', async () => {
  const [, idle, , busy = 0] = await copiedBeside([10, 10, 500, 500], false);
  expect(idle).toBe(1_000 * recordsPerTurn);
  expect(Math.abs(busy - 7_000)).toBeLessThanOrEqual(2 * recordsPerTurn);
});

test('a long wait ends soon after a stop', async () => {
  const env = new FakeEnv();
  let [isStopped, turns] = [false, 0];
  const dependencies = { env, clientCalls: () => env.clock.monotonicMs(), isStopped: () => isStopped };
  const pace = new CopyPace(dependencies, { keysPerSecond: 1, isUrgent: false });
  const pass = async (): Promise<void> => {
    env.advance(250);
    await tick();
  };
  for (const _ of [1, 2]) void pace.nextTurn(recordsPerTurn).then(() => turns++);
  await pass();
  await pass();
  expect(turns).toBe(1);
  isStopped = true;
  await pass();
  expect(turns).toBe(2);
});
