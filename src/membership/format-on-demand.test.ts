import { expect, test } from 'vitest';
import { systemEnv } from '../env/system-env.ts';
import { FormatOnDemand } from './format-on-demand.ts';

const env = systemEnv();
const soon = (): number => env.clock.monotonicMs() + 20;

test('a rejected update does not make the cluster adopt the format later', async () => {
  let writable = 1;
  let away = ['n3 is not up'];
  const format = new FormatOnDemand({ env, format: 5, writable: () => writable });
  const consider = (): void => {
    if (format.isWanted && away.length === 0) writable = 5;
    format.changed();
  };
  format.follow({ consider, obstacles: () => away });
  await expect(format.open(soon())).rejects.toMatchObject({ failure: { kind: 'not-ready' } });
  // The next request fails fast for the same member, but waits if a different member is down.
  const beforeMs = env.clock.monotonicMs();
  await expect(format.open(beforeMs + 10_000)).rejects.toMatchObject({ failure: { kind: 'not-ready' } });
  expect(env.clock.monotonicMs() - beforeMs).toBeLessThan(2_000);
  away = [];
  consider();
  expect(format.isOpen).toBe(false);
  await format.open(soon());
  expect(format.isOpen).toBe(true);
});

test('a waiting update proceeds when the last member is up, and a format that another member has stays wanted', async () => {
  let writable = 1;
  const format = new FormatOnDemand({ env, format: 5, writable: () => writable });
  const opened = format.open(env.clock.monotonicMs() + 10_000);
  expect(format.isWanted).toBe(true);
  writable = 5;
  format.changed();
  await opened;
  expect(format.isWanted).toBe(false);
  format.taken();
  expect(format.isWanted).toBe(true);
});
