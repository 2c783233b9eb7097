import { expect, test } from 'vitest';
import { holdingOwners, leadingNode, putOperation } from '../../test/support/services/leading-node.ts';
import { stableOwnerClass } from '../core/layout/owner-class.ts';
import type { LinearizableRecord } from '../core/linearizable/linearizable-record.ts';
import type { ChangedValue } from './core/key-request.ts';

/** Runs collection on a key written in the current ballot, once that ballot is older than the grace period. Returns why the term ended. */
async function endsAfterLook(changed: ChangedValue): Promise<readonly string[]> {
  const { acceptor, keyCoordinator, keyCollection, config, time, ends } = await leadingNode({
    others: holdingOwners(),
  });
  const { request, recordKey, bucket } = putOperation;
  await keyCoordinator.execute({ ...putOperation, request: { ...request, change: () => changed } });
  const key = keyCoordinator.keyOf(recordKey, stableOwnerClass(3));
  const held = acceptor.own(key) as LinearizableRecord;
  time.advance(2 * config.tombstones.graceMs);
  await keyCollection.collect({ ...key, bucket }, held, true);
  return ends;
}

test('a leader takes a new ballot for its own tombstones, but not for live values with a TTL', async () => {
  expect(await endsAfterLook({ value: undefined, expiresAt: undefined })).toEqual(['renewed']);
  expect(await endsAfterLook({ value: Uint8Array.of(1), expiresAt: 2 ** 52 })).toEqual([]);
});
