import { expect, test } from 'vitest';
import { takeUses } from './exemptions.ts';
import { type KeyAttempt, linearizableKeys } from './linearizable-keys.ts';

function call(kind: KeyAttempt['kind'], invokedMs: number, more: Partial<KeyAttempt>): KeyAttempt {
  const key = { bucket: 'locks', key: 'k', client: 'c', write: 0, test: undefined, ttlMs: undefined };
  return { ...key, kind, invokedMs, returnedMs: invokedMs + 1, outcome: { kind: 'unknown' }, ...more };
}

const read = (atMs: number, state: number) => call('read', atMs, { outcome: { kind: 'shows', state } });
const rejected = call('put', 0, { write: 1, rejectedMs: 100 });

test('a write that its retry has rejected was never visible before that retry', () => {
  expect(linearizableKeys([rejected, read(50, 1)], 0)).toHaveLength(1);
});

test('a rejected write needs an exemption only if it takes effect afterward', () => {
  takeUses();
  expect(linearizableKeys([rejected, read(150, 0)], 0)).toEqual([]);
  expect(takeUses()['attempt-in-network']).toBe(0);
  expect(linearizableKeys([rejected, read(150, 1)], 0)).toEqual([]);
  expect(takeUses()['attempt-in-network']).toBe(1);
});
