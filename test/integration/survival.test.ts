/**
 * Minimal survival campaigns that check that the harness works and reports a violated guarantee. `npm run survive` runs them at
 * full size.
 */

import { spawnSync } from 'node:child_process';
import { fileURLToPath } from 'node:url';
import { expect, test } from 'vitest';
import { previousRelease } from '../../tools/releases.ts';
import {
  atLeast,
  atMost,
  type Campaign,
  figureTable,
  incorrectFigures,
  shown,
  speedTarget,
} from '../campaign/campaign.ts';
import { expectCorrect } from '../campaign/expect-correct.ts';
import { longestGapMs } from '../support/clusters/availability-probe.ts';
import { MetricSamples } from '../support/clusters/metric-samples.ts';
import { testWithAndWithoutShards } from '../support/clusters/with-shards.ts';
import { hints } from '../survival/absence.ts';
import { crash } from '../survival/crash.ts';
import { emptiedDisk } from '../survival/empty-disk.ts';
import { endurance } from '../survival/endurance/endurance.ts';
import { histories } from '../survival/histories.ts';
import { increments } from '../survival/increments.ts';
import { lock } from '../survival/lock.ts';
import { toShards } from '../survival/machines.ts';
import { oneKey } from '../survival/one-key.ts';
import { partition } from '../survival/partition.ts';
import { upgrade } from '../survival/upgrade.ts';

const main = fileURLToPath(new URL('../survival/main.ts', import.meta.url));

const small: readonly (readonly [Campaign, { readonly seconds: number; readonly keys: number }])[] = [
  [crash, { seconds: 0, keys: 2 }],
  [hints, { seconds: 3, keys: 300 }],
  [partition, { seconds: 0, keys: 100 }],
  [oneKey, { seconds: 0, keys: 1_000 }],
  [histories, { seconds: 1, keys: 3 }],
  [toShards, { seconds: 1, keys: 0 }],
  [lock, { seconds: 1, keys: 1 }],
];

test.each(small.map(([campaign, size]) => [campaign.name, campaign, size] as const))(
  '%s, with three nodes and few keys',
  { tags: 'slow' },
  (_name, campaign, size) => expectCorrect(campaign, { ...size, nodes: 3 }),
);

test.each([
  ['a new cluster', previousRelease, 1],
  ['a cluster that is still in format 1, on LevelDB', '0.1.0', 1],
  ['machines of two shards', previousRelease, 2],
] as const)('upgrade of %s, with three nodes', { tags: 'slow' }, (_name, from, shards) =>
  expectCorrect(upgrade, { seconds: 0, keys: 0, nodes: 3, from, shards }),
);

test('upgrade of machines that are still in format 13', { tags: ['slow', 'scale'] }, () =>
  expectCorrect(upgrade, { seconds: 0, keys: 0, nodes: 3, from: '0.5.0', shards: 2 }),
);

testWithAndWithoutShards('empty-disk, with three nodes and few keys', { tags: 'slow' }, (shards) =>
  expectCorrect(emptiedDisk, { seconds: 3, keys: 500, nodes: 3, shards }),
);

test('increments, with each fault once on each of three nodes', { tags: 'slow' }, () =>
  expectCorrect(increments, { seconds: 1, rounds: 9, increments: 5_000, clients: 16, nodes: 3 }),
);

test('endurance, with three nodes and two short rounds', { tags: 'slow' }, () =>
  expectCorrect(endurance, { seconds: 20, rounds: 2, nodes: 3 }),
);

test('the command lists the campaigns and rejects invalid arguments', { tags: 'gate' }, () => {
  const run = (...args: readonly string[]): { readonly status: number | null; readonly said: string } => {
    const { status, stdout, stderr } = spawnSync(process.execPath, [main, ...args], { encoding: 'utf8' });
    return { status, said: stdout + stderr };
  };
  expect(run('--help')).toMatchObject({ status: 0, said: expect.stringContaining('one-key') });
  expect(run('flood')).toMatchObject({
    status: 2,
    said: expect.stringMatching(/flood; choose from crash, /),
  });
  expect(run('crash', '--rounds', 'many')).toMatchObject({ status: 2 });
  expect(run('crash', '--engine', 'paper')).toMatchObject({ status: 2 });
  expect(run('crash', '--resize')).toMatchObject({
    status: 2,
    said: expect.stringContaining('crash --resize'),
  });
});

test('finds the longest gap between acknowledgments within a window', () => {
  expect(longestGapMs([90, 100, 110, 500, 510], 105, 520)).toBe(390);
  expect(longestGapMs([90, 100], 100, 700)).toBe(600);
  expect(longestGapMs([], 0, 50)).toBe(50);
  expect(longestGapMs([10, 20, 5_000], 0, 100)).toBe(80);
});

test('a missed speed target is reported, but is not a correctness failure', () => {
  const [slow, lost] = [speedTarget(atMost('time', 3, 2, 's')), atMost('lost', 1, 0, '')];
  expect(figureTable('name', [slow])).toContain('BROKEN');
  expect(incorrectFigures([slow, lost, atMost('revived', 0, 0, '')])).toEqual([lost]);
});

test('checks and formats figures, and parses metrics', () => {
  expect(atMost('a', 2, 2, 's').kept).toBe(true);
  expect(atMost('a', 2.1, 2, 's').kept).toBe(false);
  expect(atLeast('a', 1, 2, '').kept).toBe(false);
  const table = figureTable('name', [atMost('late', 3, 2, 's'), shown('keys', 1_000)]);
  expect(table).toContain('| late | 3.0 s    | at most 2.0 s | BROKEN |');
  expect(table).toContain('| keys | 1,000    |               |        |');
  const samples = MetricSamples.parse('# HELP a b\nx{peer="n1",to="up"} 2\nx{peer="n2",to="up"} 3.5\ny 1\n');
  expect(samples.sum('x')).toBe(5.5);
  expect(samples.sum('x', { peer: 'n2' })).toBe(3.5);
  expect(samples.sum('z')).toBe(0);
});
