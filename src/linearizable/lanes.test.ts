import { expect, test } from 'vitest';
import { FakeEnv } from '../../test/support/fakes/fake-env.ts';
import { partial } from '../../test/support/fakes/partial.ts';
import { absentSince } from '../core/linearizable/linearizable-record.ts';
import { Lanes } from './lanes.ts';

test('expiring writes share a batch, and neither wait for other writes nor delay them', () => {
  const env = new FakeEnv();
  const batches: number[] = [];
  const inBatches = (tasks: readonly (() => void)[]): void => {
    batches.push(tasks.length);
    for (const task of tasks) task();
  };
  const lanes = new Lanes({
    timers: env.timers,
    owners: partial({ map: partial({}) }),
    client: { inBatches },
  });
  const groups = [[1, 2, 3]];
  // No write ever gets its majority.
  const write = (...expiryTimes: (number | undefined)[]): void => {
    for (const expiresAt of expiryTimes)
      lanes.forWrite(groups, { ...absentSince(0), expiresAt })?.add(() => lanes.of(groups).started());
    env.advance(1);
  };
  write(1, 1, 1);
  write(undefined);
  write(1, 1, undefined);
  expect(batches).toEqual([3, 1, 2]);
});
