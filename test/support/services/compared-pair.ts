/** Two replicas that share all keys, and one anti-entropy exchange between them. */

import { stableOwnerClass } from '../../../src/core/layout/owner-class.ts';
import { unthrottled } from '../../../src/core/rate-limit/throttle.ts';
import {
  type ExchangeCounts,
  type ExchangeOutcome,
  type ExchangeRequest,
  noCounts,
  runExchange,
} from '../../../src/repair/anti-entropy/exchange-run.ts';
import { type ComparableOptions, ComparableReplica } from './comparable-replica.ts';

export const twoMembers = { members: ['a', 'b'], partitions: 8 } as const;

export async function pair(
  options: ComparableOptions = twoMembers,
): Promise<{ readonly a: ComparableReplica; readonly b: ComparableReplica }> {
  return { a: await ComparableReplica.open('a', options), b: await ComparableReplica.open('b', options) };
}

export async function compare(
  from: ComparableReplica,
  to: ComparableReplica,
  request: Partial<ExchangeRequest> = {},
): Promise<{ readonly outcome: ExchangeOutcome; readonly counts: ExchangeCounts }> {
  const counts = noCounts();
  const all = {
    peer: to.id,
    ownerClass: stableOwnerClass(2),
    throttle: unthrottled,
    signal: new AbortController().signal,
    ...request,
  } as const;
  return { outcome: await runExchange(from.comparing(to), all, counts), counts };
}
