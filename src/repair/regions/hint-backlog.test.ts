import { expect, test } from 'vitest';
import { FakeEnv } from '../../../test/support/fakes/fake-env.ts';
import { partial } from '../../../test/support/fakes/partial.ts';
import { nodeId } from '../../core/identity.ts';
import { HintBacklog } from './hint-backlog.ts';

/** Returns whether exchanges with `u2` wait, after each second in which the number of hints for `u1` changed as given. */
function waits(counts: readonly number[], self = 'e1'): readonly boolean[] {
  const env = new FakeEnv();
  const totals = { count: 1_000, bytes: 0 };
  const backlog = new HintBacklog({
    self: nodeId(self),
    env,
    store: partial({ hints: { targets: () => new Map([[nodeId('u1'), totals]]) } }),
    layout: partial({ regionOf: (node) => node[0] }),
    peers: partial({ isUp: () => true }),
  });
  expect(backlog.isReplayingTo('u2')).toBe(false);
  backlog.cameUp('u1');
  expect(backlog.isReplayingTo('a1')).toBe(false);
  return counts.map((count) => {
    env.advance(1_000);
    totals.count = count;
    return backlog.isReplayingTo('u2');
  });
}

test('exchanges wait until the backlog is gone, and not for later hints', () => {
  expect(waits([900, 700, 500, 300, 0, 50])).toEqual([true, true, true, true, false, false]);
});

test('exchanges within a region never wait', () => {
  expect(waits([900], 'u3')).toEqual([false]);
});

test('exchanges resume if the backlog stops shrinking', () => {
  expect(waits([900, 950, 920, 910, 100])).toEqual([true, true, true, false, false]);
});
