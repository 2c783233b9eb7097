import { expect, test } from 'vitest';
import { FakeEnv } from '../../test/support/fakes/fake-env.ts';
import { TransactionPauses } from './transaction-pauses.ts';

test('a transaction waits only in the paused bucket, and for at most half of its remaining time', async () => {
  const env = new FakeEnv();
  const pauses = new TransactionPauses(env);
  pauses.begin(1, 'bank');
  const nowMs = env.clock.monotonicMs();
  expect(pauses.wait('other', nowMs + 5_000)).toBeUndefined();
  const patient = pauses.wait('bank', nowMs + 5_000)?.then(() => 'patient');
  const hurried = pauses.wait('bank', nowMs + 200)?.then(() => 'hurried');
  env.advance(100);
  expect(await Promise.race([patient, hurried])).toBe('hurried');
  pauses.end(1);
  expect(await patient).toBe('patient');
  expect(pauses.wait('bank', nowMs + 5_000)).toBeUndefined();
});
