import { expect, test } from 'vitest';
import { ClientOperations } from './client-operations.ts';
import { TrafficHistory } from './traffic-history.ts';

test('keeps one sample for every five seconds of the last 15 minutes', () => {
  const operations = new ClientOperations([0.001]);
  const history = new TrafficHistory(operations);
  for (let second = 0; second <= 1000; second++) {
    history.observe(1000 * second);
    operations.ended('Get', 'OK', '', 0.002);
  }
  expect(history.samples).toHaveLength(181);
  expect(history.samples[0]).toMatchObject({ uptimeMs: 100_000, reads: 100, latencyCounts: [0, 100] });
});
