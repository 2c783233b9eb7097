import { expect, test } from 'vitest';
import { groupedRecordKeyOf } from '../core/layout/record-key.ts';
import { createLogger } from './log.ts';
import { SiblingAlarm } from './sibling-alarm.ts';

test('counts every operation, and logs one key per bucket every ten seconds', () => {
  let nowMs = 0;
  const counted: string[] = [];
  const lines: string[] = [];
  const alarm = new SiblingAlarm({
    monotonicMs: () => nowMs,
    count: (bucket) => counted.push(bucket),
    warn: (fields, message) => lines.push(`${JSON.stringify(fields)} ${message}`),
  });
  const key = Buffer.from('carts\0k1');
  alarm.noticed('carts', key, 25, 100);
  alarm.noticed('carts', key, 26, 100);
  alarm.noticed('other', Buffer.from('other\0k'), 30, 100);
  nowMs = 10_000;
  alarm.noticed('carts', key, 27, 100);
  expect(counted).toEqual(['carts', 'carts', 'other', 'carts']);
  expect(lines).toHaveLength(3);
  expect(lines[0]).toContain('"key":"azE=","siblings":25');
  expect(lines[2]).toContain('27 siblings');
});

test.each([
  [{}, undefined],
  [{ keys: true }, { group: 'YW5u', key: 'azE=' }],
])('the log with %j names the key as %j', (options, named) => {
  const lines: string[] = [];
  const target = { write: (line: string) => lines.push(line) };
  const log = createLogger({ level: 'info', format: 'json', ...options }, { node: 'n1', target });
  const alarm = new SiblingAlarm({ monotonicMs: () => 0, count: () => {}, warn: log.warn.bind(log) });
  alarm.noticed('carts', groupedRecordKeyOf('carts', Buffer.from('ann'), Buffer.from('k1')), 25, 100);
  expect(lines.map((line) => JSON.parse(line))).toMatchObject([{ bucket: 'carts', siblings: 25, ...named }]);
  expect(/YW5u|azE=/.test(lines.join())).toBe(named !== undefined);
});
