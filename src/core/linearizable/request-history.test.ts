import { expect, test } from 'vitest';
import { offerHistory } from '../../linearizable/core/history-copy.ts';
import { stampOf } from '../cluster-map/stamp.ts';
import { withRequest } from './applied-requests.ts';
import { absentSince, type LinearizableRecord } from './linearizable-record.ts';
import { type HistoryGap, historyChange, recallRequest, type ShownHistory } from './request-history.ts';

const requestsMax = 2;
const later = stampOf(1, 1);
const markOf = (stamp: number) => ({ id: new Uint8Array(8).fill(stamp), body: 7 });
const gap = (after: number, upTo: number, isExpired = false): HistoryGap => ({ after, upTo, isExpired });

/** Returns the record after writes with these version numbers. */
function written(...stamps: number[]): LinearizableRecord {
  let record = absentSince(0);
  for (const stamp of stamps) {
    const { requests, forgotten = 0 } = withRequest(record.requests, markOf(stamp), stamp, requestsMax);
    record = { ...record, stamp, requests, forgotten };
  }
  return record;
}

test.for([
  ['the first write', undefined, written(1), [], undefined],
  ['a full batch', written(1, 2), written(1, 2, 3, 4), [1, 2], undefined],
  ['skipped versions', written(1, 2, 3), written(1, 2, 3, 4, 5, 6), [2, 3], gap(3, 4)],
  [
    'a skipped ballot',
    written(1, 2, later),
    written(3, stampOf(2, 1), stampOf(2, 2), stampOf(2, 3)),
    [2],
    gap(2, stampOf(2, 1)),
  ],
  ['a discarded write', written(1, 2, 3), written(1, 2, 9), [], gap(3, 3)],
  ['a copy to a new replica', undefined, written(1, 2, 3), [], gap(0, 1)],
  ['a repair', 'corrupt', written(1), [], gap(0, 1)],
  ['a collected tombstone', written(1, 2, 3), undefined, [2, 3], undefined],
] as const)('the history records %s', ([, before, after, evicted, expectedGap]) => {
  const change = historyChange(before, after, requestsMax);
  expect([change.evicted.map(({ stamp }) => stamp), change.gap]).toEqual([evicted, expectedGap]);
});

test('the gaps of a rolling restart do not overlap', () => {
  // The second acceptor stops at version 8, and the first one catches up only with the next write.
  const first = historyChange(written(1, 2, 3), written(7, 8, 9), requestsMax);
  const second = historyChange(written(6, 7, 8), written(12, 13, 14), requestsMax);
  expect([first.gap, second.gap]).toEqual([gap(3, 7), gap(8, 12)]);
});

test.for([
  ['has the same record', written(1, 2, 3, 4, 5), [], 5],
  ['is far ahead in the same ballot', written(7, 8, 9), [], 5],
  ['is on another chain', written(2, later, later + 1, later + 2), [], undefined],
  ['has a later gap', written(1, 2, 3, 4, 5), [gap(3, 3)], undefined],
] as const)('a copy confirms only requests that were kept, if the source %s', ([, source, gaps, keptAt]) => {
  const { convert } = offerHistory(source, gaps, written(3, 4, 5), requestsMax);
  expect(convert({ ...markOf(2), stamp: 2 }).keptAt).toBe(keptAt);
});

const record = written(1, 2, 3, 4, 5, 6, 7, 8);
const lacks = (...gaps: HistoryGap[]): ShownHistory => ({ record, history: { found: undefined, gaps } });
const has = (...gaps: HistoryGap[]): ShownHistory => ({
  record,
  history: { found: { body: 7, stamp: 3 }, gaps },
});

test.for([
  ['separate gaps', [lacks(gap(1, 3)), lacks(gap(3, 5))], 'unseen'],
  ['overlapping gaps', [lacks(gap(1, 4)), lacks(gap(3, 5))], 'unknown'],
  ['an overlap from before the retry window', [lacks(gap(1, 4, true)), lacks(gap(3, 5))], 'unseen-recently'],
  ['an acceptor that is far behind', [{ ...lacks(), record: written(1) }], 'unknown'],
  ['an acceptor that shows no history', [lacks(gap(1, 4)), { record }], 'unknown'],
  ['an entry after a gap', [has(gap(1, 2))], 'applied'],
  ['an entry that may have been discarded', [has(gap(5, 5, true))], 'unknown'],
] as const)('recalls a request with %s', ([, shown, kind]) => {
  expect(recallRequest(record, markOf(3), shown, { round: 1, requestsMax }).kind).toBe(kind);
});
