import { expect, test } from 'vitest';
import { partial } from '../../test/support/fakes/partial.ts';
import { holdingOwners, leadingNode, putOperation } from '../../test/support/services/leading-node.ts';
import { nodeId } from '../core/identity.ts';
import { stableOwnerClass } from '../core/layout/owner-class.ts';
import type { ChangedValue } from './core/key-request.ts';
import { KeyCollection } from './key-collection.ts';

const hourMs = 3_600_000;

/** Runs collection on a key written in the current ballot, once that ballot is over an hour old. Returns why the term ended. */
async function endsAfterLook(changed: ChangedValue): Promise<readonly string[]> {
  const { coordinator, leaders, parts, env, ends } = leadingNode({ others: holdingOwners() });
  const { request, recordKey, bucket } = putOperation;
  await coordinator.execute({ ...putOperation, request: { ...request, change: () => changed } });
  env.advance(2 * hourMs);
  const { owners } = parts;
  const collection = new KeyCollection(
    {
      env,
      self: nodeId('n1'),
      owners,
      leaders,
      layout: partial({ step: undefined }),
      blocked: { serve: () => expect.unreachable() },
    },
    { graceMs: hourMs },
  );
  await collection.collect({ ...coordinator.keyOf(recordKey, stableOwnerClass(3)), bucket }, true);
  return ends;
}

test('a leader takes a new ballot for its own tombstones, but not for live values with a TTL', async () => {
  expect(await endsAfterLook({ value: undefined, expiresAt: undefined })).toEqual(['renewed']);
  expect(await endsAfterLook({ value: Uint8Array.of(1), expiresAt: 2 ** 52 })).toEqual([]);
});
