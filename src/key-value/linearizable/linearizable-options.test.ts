/** Tests options that linearizable buckets reject, and conditions in other buckets. */

import { afterAll, expect, onTestFinished, test } from 'vitest';
import { type Clients, failureOf, testBucket } from '../../../test/support/grpc/client-port.ts';
import { connectedPort } from '../../../test/support/grpc/connected-port.ts';
import { nodeId } from '../../core/identity.ts';
import { absentSince } from '../../core/linearizable/linearizable-record.ts';
import { BlindWrite, ConsistencyLevel, Durability, Handoff } from '../../gen/kindred/v1/types.ts';
import type { CallerRights } from '../../grpc-server/core/caller-rights.ts';
import { reasonText } from '../../grpc-server/status.ts';
import type { KeyRequest } from '../../linearizable/core/key-request.ts';

const asked: KeyRequest[] = [];
let mayRead = true;
const denied = { kind: 'permission-denied', identity: 'writer', permission: 'read:agreed' } as const;
const rights: CallerRights = {
  isAuthenticated: true,
  objection: () => undefined,
  grants: () => [],
  rejection: (verb) => (verb === 'read' && !mayRead ? denied : undefined),
  allows: (verb) => verb !== 'read' || mayRead,
  holds: () => true,
  begin: () => undefined,
  isCounted: false,
  byteWaitMs: () => 0,
  moved: () => {},
  keepsAdministering: () => true,
  describe: () => ({ identity: 'writer', roles: [], mode: 'enforce', problem: '' }),
};

const { clients, close } = await connectedPort({
  access: { verify: () => undefined, rightsOf: () => rights },
  buckets: [{ ...testBucket, name: 'agreed', valueBytesMax: 10, conflictPolicy: 'linearizable' }],
  keyOperations: {
    execute: async ({ request }) => {
      asked.push(request);
      const report = { acked: 1, coordinator: nodeId('n1'), mapVersion: 1 };
      return { kind: 'unchanged', state: absentSince(7), report };
    },
  },
});
afterAll(close);

type Put = Parameters<Clients['keyValue']['put']>[0];

const key = { bucket: 'agreed', key: Buffer.from('k') };
const value = { data: Buffer.from('x') };
const absent = { test: { $case: 'absent', value: true } } as const;
const ofData = (length: number) => ({ test: { $case: 'data', value: Buffer.alloc(length) } }) as const;
const blind = (mode: BlindWrite) => ({ $case: 'blind', value: mode }) as const;

test.each<[string, Put, string, string?]>([
  ['a condition in another kind of bucket', { key: { key: key.key }, condition: absent }, 'condition'],
  ['a condition without a test', { key, condition: {} }, 'condition'],
  ['absent: false', { key, condition: { test: { $case: 'absent', value: false } } }, 'condition.absent'],
  ['data longer than any value', { key, condition: ofData(11) }, 'condition.data', 'TOO_LARGE'],
  [
    'two conditions',
    { key, condition: absent, causality: blind(BlindWrite.BLIND_WRITE_REJECT) },
    'condition',
  ],
  ['siblings', { key, causality: blind(BlindWrite.BLIND_WRITE_ADD_SIBLING) }, 'blind'],
  [
    'another level',
    {
      key,
      options: { strength: { $case: 'consistency', value: ConsistencyLevel.CONSISTENCY_LEVEL_ONE } },
    },
    'options.consistency',
  ],
  ['a replica count', { key, options: { strength: { $case: 'replicas', value: 1 } } }, 'options.replicas'],
  [
    'weaker durability',
    { key, options: { durability: Durability.DURABILITY_BUFFERED } },
    'options.durability',
  ],
  ['stand-ins', { key, options: { handoff: Handoff.HANDOFF_SLOPPY } }, 'options.handoff'],
])('rejects %s and names the field', async (_, request, field, reason = 'INVALID_REQUEST') => {
  const count = asked.length;
  const failure = await failureOf((call) => clients.keyValue.put({ value, ...request }, call));
  expect([failure.code, reasonText(failure.detail?.reason ?? 0), failure.detail?.field]).toEqual([
    3,
    reason,
    field,
  ]);
  expect(asked).toHaveLength(count);
});

test('a failed condition returns the current revision instead of an error', async () => {
  const response = await clients.keyValue.put({ key, value, condition: ofData(10), returnCurrent: true });
  expect(response).toMatchObject({ applied: false, revision: 7, current: { state: 3, revision: 7 } });
});

test('blind REJECT acts as a condition that fails with an error', async () => {
  const causality = blind(BlindWrite.BLIND_WRITE_REJECT);
  const failure = await failureOf((call) => clients.keyValue.put({ key, value, causality }, call));
  expect(asked.at(-1)?.condition).toEqual({ kind: 'absent' });
  expect(reasonText(failure.detail?.reason ?? 0)).toBe('KEY_EXISTS');
});

test('a write-only caller cannot see the current value', async () => {
  mayRead = false;
  onTestFinished(() => {
    mayRead = true;
  });
  for (const request of [{ condition: ofData(1) }, { condition: absent, returnCurrent: true }]) {
    const failure = await failureOf((call) => clients.keyValue.put({ key, value, ...request }, call));
    expect(failure.details).toContain(denied.permission);
    expect(await failureOf((call) => clients.keyValue.delete({ key, ...request }, call))).toMatchObject({
      code: failure.code,
    });
  }
  expect(await clients.keyValue.put({ key, value, condition: absent })).toMatchObject({ applied: false });
});
