import { expect, test } from 'vitest';
import { historyTellsWrites, type PastRequest } from './history-tells-writes.ts';

/** A request that takes from `sentMs` until a millisecond later. */
function done(
  kind: PastRequest['kind'],
  value: string | undefined,
  sentMs: number,
  more: Partial<PastRequest> = {},
): PastRequest {
  const author = kind === 'revert' ? 'carl' : 'ann';
  return {
    kind,
    value,
    author,
    sentMs,
    acknowledgedMs: sentMs + 1,
    endedMs: sentMs + 1,
    mayBeApplied: true,
    ...more,
  };
}

/** An entry is written as `author:value`, with `*` if it is current, and without a value if it is a deletion. */
function problems(requests: PastRequest[], shown: readonly string[], limit = 3, isLost = false): string[] {
  const entries = shown.map((text) => {
    const [author = '', value] = text.replace('*', '').split(':');
    return { author, value, isCurrent: text.endsWith('*') };
  });
  const past = { bucket: 'b', key: 'k', requests, reads: [{ sentMs: 100, returnedMs: 101, entries }] };
  return historyTellsWrites(past, { limit, skewMs: 0, isLossExcused: () => isLost }).map(({ message }) =>
    message.replace(/\. The read.*/, ''),
  );
}

const unknown = { acknowledgedMs: Number.POSITIVE_INFINITY, endedMs: Number.POSITIVE_INFINITY };
const [a, b] = [done('put', 'a', 10), done('put', 'b', 20)];

test('an acknowledged write has an entry until the limit is reached, and an unknown one may have', () => {
  expect(problems([a, b], ['ann:b*', 'ann:a'])).toEqual([]);
  expect(problems([a, b], ['ann:b*'])).toEqual(['the acknowledged put of a by ann from 10 ms is missing']);
  expect(problems([a, b], ['ann:b*'], 1)).toEqual([]);
  expect(problems([a, { ...b, ...unknown }], ['ann:a*'])).toEqual([]);
  expect(problems([a, { ...b, ...unknown }], ['ann:b*', 'ann:a'])).toEqual([]);
  const deletions = [done('delete', undefined, 30), done('delete', undefined, 40)];
  expect(problems(deletions, ['ann*'])).toEqual(['the acknowledged delete by ann from 40 ms is missing']);
});

test('an entry has its true author, and comes from a write that was applied once', () => {
  expect(problems([a], [':a*'])).toContain('no write explains the entry a by nobody (current)');
  expect(problems([a, { ...b, mayBeApplied: false }], ['ann:b', 'ann:a*'])).toContain(
    'no put that may have been applied stored b',
  );
  const requests = [a, b, done('revert', 'a', 30)];
  expect(problems(requests, ['carl:a*', 'ann:b', 'ann:a'], 9)).toEqual([]);
  expect(problems(requests, ['carl:b*', 'carl:a', 'ann:b', 'ann:a'], 9)).toEqual([
    'no write explains the entry a by carl',
  ]);
});

test('a purged value returns only through a revert that raced with the purge', () => {
  const purge = done('purge', undefined, 30);
  expect(problems([a, purge], ['ann*'])).toEqual([]);
  expect(problems([a, purge], ['ann*', 'ann:a'])).toEqual([
    'a has returned after the purge by ann from 30 ms',
  ]);
  expect(problems([a, purge, done('revert', 'a', 30)], ['carl:a*', 'ann'])).toEqual([]);
  expect(problems([a, purge, done('revert', 'a', 40)], ['carl:a*', 'ann'])).toHaveLength(1);
});

test('a revert replaces only the writes that it has seen', () => {
  const requests = (seen: string[]): PastRequest[] => [
    a,
    b,
    done('put', 'c', 30),
    done('revert', 'a', 30, { seen }),
  ];
  const reverted = ['carl:a*', 'ann:c', 'ann:b', 'ann:a'];
  expect(problems(requests(['a', 'b', 'c']), reverted, 9)).toEqual([]);
  expect(problems(requests(['a', 'b']), reverted, 9)).toEqual([
    'the put of c by ann from 30 ms is not current, although no write that saw it has followed',
  ]);
});

test('lost disks excuse a missing entry, but no false author and no invented value', () => {
  expect(problems([a, b], ['ann:b*'], 3, true)).toEqual([]);
  expect(problems([a, b], ['bob:b*'], 3, true)).toEqual(['no write explains the entry b by bob (current)']);
  expect(problems([a, b], ['ann:c*'], 3, true)).toEqual(['no put that may have been applied stored c']);
});
