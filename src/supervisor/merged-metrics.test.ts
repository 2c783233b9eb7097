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

/** Merges the metrics of shards that each have one peer, and returns the samples except `kindred_peer_info`. */
function mergedViews(...views: readonly { shares: boolean; state: number; slow?: number }[]): string[] {
  const texts = views.map(({ shares, state, slow = 0 }, index) => {
    const text = [
      `kindred_node_state{peer="b-0"} ${state}`,
      `kindred_peer_slow{peer="b-0"} ${slow}`,
      'kindred_comparisons_total{peer="b-0",outcome="equal"} 7',
      'kindred_hints_bytes{target="b-0"} 9',
      `kindred_peer_info{peer="b-0",peer_machine="b",shares_data="${shares}"} 1`,
    ].map((line) => `# TYPE ${line.split('{')[0]} gauge\n${line}\n`);
    return [`a-${index}`, text.join('')] as const;
  });
  return mergedMetrics(texts).match(/^kindred_(?!peer_info).*/gm) ?? [];
}

function shardsOf(samples: readonly string[], name: string): string[] {
  return samples.filter((line) => line.startsWith(name)).map((line) => line.split('"')[1] as string);
}

test('only the shards that share data with a peer describe it, but all report their hints', () => {
  const samples = mergedViews(...[false, true, true, false].map((shares) => ({ shares, state: 2 })));
  for (const name of ['kindred_node_state', 'kindred_peer_slow', 'kindred_comparisons_total'])
    expect(shardsOf(samples, name), name).toEqual(['a-1', 'a-2']);
  expect(shardsOf(samples, 'kindred_hints_bytes')).toEqual(['a-0', 'a-1', 'a-2', 'a-3']);
});

test('the first shard describes a peer that shares no data with the machine', () => {
  const samples = mergedViews({ shares: false, state: 2 }, { shares: false, state: 2 });
  expect(shardsOf(samples, 'kindred_comparisons_total')).toEqual(['a-0']);
  expect(shardsOf(samples, 'kindred_node_state')).toEqual(['a-0']);
});

test('every state that some shard sees is reported once', () => {
  const samples = mergedViews(
    { shares: false, state: 2 },
    { shares: false, state: 0 },
    { shares: false, state: 0, slow: 1 },
    { shares: true, state: 2 },
  );
  expect(samples.filter((line) => /state|slow/.test(line))).toEqual([
    'kindred_node_state{shard="a-3",peer="b-0"} 2',
    'kindred_node_state{shard="a-1",peer="b-0"} 0',
    'kindred_peer_slow{shard="a-3",peer="b-0"} 0',
    'kindred_peer_slow{shard="a-2",peer="b-0"} 1',
  ]);
});
