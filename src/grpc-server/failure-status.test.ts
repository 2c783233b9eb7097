import { expect, test } from 'vitest';
import type { VersionedRecord } from '../core/causality/record.ts';
import type { Failure } from '../core/failure.ts';
import { itemFailure } from '../toolkit/client/failure.ts';
import { failureText } from '../toolkit/output/failure-text.ts';
import { itemStatusOf } from './status.ts';

const attempt = {
  kind: 'write',
  hasRequestId: true,
  isRetry: false,
  mapVersion: 1,
  encodeContext: undefined,
} as const;
const tooFew = { kind: 'not-enough-replicas', required: 2, alive: 1 } as const;
const deletion = { dot: { replica: 1, epoch: 1, counter: 1 }, clock: [], value: undefined };
const deletedMap = { versions: [deletion], state: {} } as unknown as VersionedRecord;
const busy = { kind: 'overloaded', problem: 'busy', retryAfterMs: 1000 } as const;

test.each<[Failure, RegExp]>([
  [tooFew, /use a weaker level/],
  [{ ...tooFew, advice: 'Start a majority' }, /and start them/],
  [{ ...tooFew, region: 'eu' }, /To work without region eu/],
  [{ ...tooFew, region: 'eu', needsEveryRegion: true }, /and start them/],
  [busy, /use another node/],
  [{ ...busy, advice: 'use other keys' }, /try again after \S+$/m],
  [{ kind: 'conflict', problem: 'changed', record: undefined }, /read the current value/],
  [{ kind: 'conflict', problem: 'changed', record: deletedMap }, /read the current value/],
])("a command's advice does not depend on the wording of the error: %j", (failure, advice) => {
  const reworded = { ...itemStatusOf(failure, attempt), message: 'reworded' };
  expect(failureText(itemFailure(reworded, 'n1:7400'), { flags: {} })).toMatch(advice);
});
