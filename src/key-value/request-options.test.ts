import { expect, test } from 'vitest';
import { testBucket } from '../../test/support/grpc/client-port.ts';
import type { ConsistencyLevel } from '../core/consistency-level.ts';
import { OperationError } from '../core/failure.ts';
import { expiryOf, fallbackOf, levelMessage, levelOf, strengthText } from './request-options.ts';

test('every level has one number and one name', () => {
  for (let wire = 1; wire <= 9; wire++) {
    const level = levelOf(wire, 'f');
    expect(level === undefined ? 0 : levelMessage(level)).toBe(wire);
  }
  expect(levelOf(0, 'f')).toBeUndefined();
  expect(() => levelOf(-1, 'f')).toThrow(OperationError);
  expect(strengthText({ kind: 'level', level: 'each-quorum' })).toBe('EACH_QUORUM');
});

test('converts a TTL to an absolute time and applies the bucket default', () => {
  const nowMicros = 1_000_000_000;
  const ttl = { $case: 'ttl', value: { seconds: 2, nanos: 500 } } as const;
  expect(expiryOf(ttl, testBucket, nowMicros)).toEqual({ kind: 'at', micros: nowMicros + 2_000_001 });
  expect(expiryOf(undefined, testBucket, nowMicros)).toEqual({ kind: 'never' });
  expect(expiryOf(undefined, { ...testBucket, ttlMs: 5 }, nowMicros)).toEqual({
    kind: 'at',
    micros: nowMicros + 5000,
  });
});

test('with regions, fallback levels are ordered by the replicas that they really need', () => {
  const bucket = { ...testBucket, replication: 6, copies: { eu: 3, us: 3 } };
  const check = (level: ConsistencyLevel, ...weaker: ConsistencyLevel[]): unknown =>
    fallbackOf(weaker.map(levelMessage), { kind: 'level', level }, bucket);
  expect(check('each-quorum', 'quorum', 'local-quorum', 'local-one')).toHaveLength(3);
  expect(check('local-quorum', 'quorum', 'each-quorum')).toHaveLength(2);
  expect(check('three', 'local-quorum')).toHaveLength(1);
  expect(() => check('local-one', 'local-quorum')).toThrow(OperationError);
});
