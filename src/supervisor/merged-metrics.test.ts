import { expect, test } from 'vitest';
import { mergedMetrics } from './merged-metrics.ts';

test("labels each sample with its shard, and keeps a metric's samples together", () => {
  const header = (name: string): string => `# HELP ${name} Help.\n# TYPE ${name} gauge\n`;
  const text = (value: number): string =>
    `${header('up')}up ${value}\n\n${header('time')}time_sum{key="{ }"} ${value}\n`;
  expect(
    mergedMetrics([
      ['a-0', text(1)],
      ['a-1', ''],
      ['a-2', text(2)],
    ]),
  ).toBe(
    `${header('up')}up{shard="a-0"} 1\nup{shard="a-2"} 2\n` +
      `${header('time')}time_sum{shard="a-0",key="{ }"} 1\ntime_sum{shard="a-2",key="{ }"} 2\n`,
  );
});
