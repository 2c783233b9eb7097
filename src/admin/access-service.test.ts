import { expect, test } from 'vitest';
import { partial } from '../../test/support/fakes/partial.ts';
import { OperationError } from '../core/failure.ts';
import type { Clock } from '../env/env.ts';
import { type AccessDependencies, accessService } from './access-service.ts';

const proposed: unknown[] = [];
const { handlers } = accessService(
  partial<AccessDependencies>({
    clock: partial<Clock>({ wallMicros: () => 0 }),
    confirmedTime: () => ({ kind: 'unconfirmed', reason: '' }),
    administration: {
      changeAccess(changes) {
        proposed.push(...changes);
        return Promise.reject(new Error('the change was proposed'));
      },
    },
  }),
);

/** Resolves with the reason why the change failed. */
function problemOf(change: object): Promise<string> {
  return handlers['changeAccess']({ changes: [{ change }] }, {}).catch((error: Error) =>
    error instanceof OperationError && error.failure.kind === 'invalid'
      ? error.failure.problem
      : error.message,
  );
}

test.each([
  [-1e13, 'years 1 to 9999'],
  [1_800_000_000_000, 'years 1 to 9999'],
  [253_402_300_799, 'the change was proposed'],
])('a token that expires at %d seconds gets "%s"', async (seconds, message) => {
  const value = { id: '', identity: '', hash: new Uint8Array(0), expireTime: { seconds, nanos: 0 } };
  expect(await problemOf({ $case: 'token', value })).toContain(message);
});

test('the last instant of the year 9999 is not rounded up to the year 10000', async () => {
  proposed.length = 0;
  const expireTime = { seconds: 253_402_300_799, nanos: 999_999_000 };
  const change = { $case: 'token', value: { id: '', identity: '', hash: new Uint8Array(0), expireTime } };
  await expect(handlers['changeAccess']({ changes: [{ change }] }, {})).rejects.toThrow('proposed');
  expect(proposed).toMatchObject([{ token: { expiresAt: Date.UTC(9999, 11, 31, 23, 59, 59) * 1000 } }]);
});

test('a revocation that names a whole token instead of its ID is rejected', async () => {
  const value = `kindred_0123456789ab_${'s'.repeat(43)}`;
  expect(await problemOf({ $case: 'revokeToken', value })).toContain('must be a token ID');
});
