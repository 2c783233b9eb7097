import { expect, test } from 'vitest';
import { FakeEnv } from '../../../test/support/fakes/fake-env.ts';
import { partial } from '../../../test/support/fakes/partial.ts';
import { CopyPace } from './copy-pace.ts';

const recordsPerTurn = 128;
const tick = (): Promise<void> => new Promise((resolve) => setImmediate(resolve));

/** Returns the records copied per second under the given client load. Each event-loop iteration takes at least 1 ms. */
async function copiedBeside(callsPerSecond: readonly number[], isUrgent: boolean): Promise<number[]> {
  const env = new FakeEnv();
  const peers = { clientCallsServed: 0 };
  const stop = new AbortController();
  const pace = new CopyPace({ env, peers: partial(peers), keysPerSecond: 10_000 }, { isUrgent }, stop.signal);
  let records = 0;
  void (async () => {
    while (!stop.signal.aborted) {
      const granted = await pace.take(1_000);
      records += granted;
    }
  })();
  const copied: number[] = [];
  for (const rate of callsPerSecond) {
    records = 0;
    for (let ms = 0; ms < 1_000; ms++) {
      peers.clientCallsServed += rate / 1_000;
      env.advance(1);
      await tick();
    }
    copied.push(records);
  }
  stop.abort();
  return copied;
}

test.each([
  [true, 22_000],
  [false, 7_000],
])('copies at a steady rate while clients are active (urgent: %s)', async (isUrgent, rate) => {
  const [, second = 0] = await copiedBeside([500, 500], isUrgent);
  expect(Math.abs(second - rate)).toBeLessThanOrEqual(2 * recordsPerTurn);
});

test('copies at full speed without clients, and accrues no debt for when they return', async () => {
  const [, idle, , busy = 0] = await copiedBeside([10, 10, 500, 500], false);
  expect(idle).toBe(1_000 * recordsPerTurn);
  expect(Math.abs(busy - 7_000)).toBeLessThanOrEqual(2 * recordsPerTurn);
});

test('an abort interrupts a long wait', async () => {
  const env = new FakeEnv();
  const stop = new AbortController();
  const pace = new CopyPace(
    { env, peers: partial({ clientCallsServed: 0 }), keysPerSecond: 1 },
    { isUrgent: false },
    stop.signal,
  );
  // The first batch doesn't wait, even at the lowest rate.
  const first = pace.take(recordsPerTurn);
  env.settle();
  expect(await first).toBe(recordsPerTurn);
  let hasEnded = false;
  const taken = pace.take(1).then(() => {
    hasEnded = true;
  });
  env.advance(1);
  await tick();
  expect(hasEnded).toBe(false);
  stop.abort();
  await taken;
});
