import { expect, test } from 'vitest';
import { stopClock } from '../../test/support/fakes/process-clock.ts';
import { ErrorDetail } from '../gen/kindred/v1/types.ts';
import { CallFailure } from '../toolkit/client/failure.ts';
import { RetryBudget } from './retry-budget.ts';

function rejection(remedy: string): CallFailure {
  const detail = ErrorDetail.create({ remedy, retryAfter: { seconds: 1 } });
  return new CallFailure({ message: remedy, code: 'RESOURCE_EXHAUSTED', outcome: 'not-applied', detail });
}

test('a transfer gives up on an overloaded node, but not on a quota', async () => {
  const clock = stopClock(1);
  const budget = new RetryBudget(AbortSignal.abort());
  clock.advance(61_000);
  await expect(budget.pause(rejection('wait'))).rejects.toThrow('wait');
  await expect(budget.pause(rejection('wait-for-quota'))).resolves.toBeUndefined();
});
