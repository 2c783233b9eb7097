import { expect, test } from 'vitest';
import { ClusterTime } from './cluster-time.ts';

test.each<[string, offsetsSeconds: (number | undefined)[], expectedSeconds: number]>([
  ['a single node uses its own clock', [], 100],
  ['one of two nodes is not a majority', [-50], 100],
  ['one slow member changes nothing', [-50, 0], 100],
  ['members that are down are not counted as behind', [-50, undefined], 100],
  ['small offsets are ignored', [-0.5, -0.5], 100],
  ['members that are ahead are ignored', [50, 50], 100],
  ['a majority that is behind decides', [-50, -40, -60, 0], 60],
])('%s', (_name, offsetsSeconds, expectedSeconds) => {
  const time = new ClusterTime(() => 100e6);
  time.follow(() => offsetsSeconds.map((seconds) => seconds && seconds * 1e6));
  expect(time.micros).toBe(expectedSeconds * 1e6);
});
