import { expect, test } from 'vitest';
import { type KeyAttempt, linearizableKeys } from './linearizable-keys.ts';

function call(kind: KeyAttempt['kind'], invokedMs: number, more: Partial<KeyAttempt>): KeyAttempt {
  const key = { bucket: 'locks', key: 'k', client: 'c', write: 0, test: undefined, ttlMs: undefined };
  return { ...key, kind, invokedMs, returnedMs: invokedMs + 1, outcome: { kind: 'unknown' }, ...more };
}

const read = (atMs: number, state: number) => call('read', atMs, { outcome: { kind: 'shows', state } });

test('a write with an unknown outcome may take effect late, or never', () => {
  const unknown = call('put', 0, { write: 1 });
  expect(linearizableKeys([unknown, read(50, 0), read(150, 0)], 0)).toEqual([]);
  expect(linearizableKeys([unknown, read(50, 0), read(150, 1)], 0)).toEqual([]);
});

test('a write whose condition was false never takes effect', () => {
  const rejected = call('put', 0, {
    write: 1,
    test: { kind: 'present' },
    outcome: { kind: 'shows', state: 0 },
  });
  expect(linearizableKeys([rejected, read(150, 0)], 0)).toEqual([]);
  expect(linearizableKeys([rejected, read(150, 1)], 0)).toHaveLength(1);
});
