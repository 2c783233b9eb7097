import { expect, test } from 'vitest';
import { noLateWrite } from './no-late-write.ts';

const history = {
  bucket: 'b',
  key: 'k',
  resends: [{ id: 'new', abandonedId: 'old', acknowledgedMs: 10 }],
  reads: [],
};
const resent = { requestId: 'new', dot: '1/1/1', clock: [], writtenAtMicros: 5, atMs: 9 };
const abandoned = { requestId: 'old', dot: '2/1/1', clock: [], writtenAtMicros: 4, atMs: 20 };

test.each([
  ['an older sibling', {}, 0],
  ['a later timestamp', { writtenAtMicros: 6 }, 1],
  ['a version that supersedes the resend', { clock: [[1, 1, 1]] }, 1],
] as const)('an abandoned attempt that leaves %s', (_, change, violations) => {
  expect(noLateWrite(history, [resent, { ...abandoned, ...change }])).toHaveLength(violations);
});

test('a linearizable read may return the abandoned value only until the resend is acknowledged', () => {
  const readAt = (invokedMs: number) => noLateWrite({ ...history, reads: [{ invokedMs, value: 'old' }] }, []);
  expect([readAt(9).length, readAt(11).length]).toEqual([0, 1]);
});
