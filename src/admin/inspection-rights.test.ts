/** Tests callers that have inspect permission but not read permission. */

import { afterAll, beforeEach, expect, test } from 'vitest';
import { connectedPort } from '../../test/support/grpc/connected-port.ts';
import { nodeId, replicaId } from '../core/identity.ts';
import type { CallerRights } from '../grpc-server/core/caller-rights.ts';
import { encodeValue } from '../key-value/stored-value.ts';

let mayRead = false;
const asked: unknown[] = [];
const rights: CallerRights = {
  isAuthenticated: true,
  objection: () => undefined,
  grants: () => [],
  rejection(verb, target) {
    asked.push([verb, target]);
    return undefined;
  },
  allows: (verb) => verb !== 'read' || mayRead,
  holds: () => true,
  begin: () => undefined,
  isCounted: false,
  byteWaitMs: () => 0,
  moved: () => {},
  keepsAdministering: () => true,
  describe: () => ({ identity: 'watcher', roles: [], mode: 'enforce', problem: '' }),
};

const { port, clients, close } = await connectedPort({
  access: { verify: () => undefined, rightsOf: () => rights },
});
beforeEach(() => void asked.splice(0));
afterAll(close);

test('metadata and content type require read permission', async () => {
  const value = { data: Buffer.from('x'), contentType: 'text/secret', metadata: { owner: 'alice' } };
  const dot = { replica: replicaId(1), epoch: 1, counter: 1 };
  const times = { writtenAt: 1, expiresAt: undefined, requestId: undefined };
  const record = { clock: [dot], versions: [{ dot, clock: [], value: encodeValue(value), ...times }] };
  port.coordination.views = [{ node: nodeId('n1'), response: { kind: 'found', record, bytes: 77 } }];
  const shown = async (): Promise<unknown[]> => {
    const { merged, replicas } = await clients.diagnostic.inspectKey({ key: { key: Buffer.from('k') } });
    return [...merged, ...(replicas[0]?.versions ?? [])].map(({ body }) => body);
  };
  const nothing = { $case: 'value', value: { contentType: '', metadata: {} } };
  expect(await shown()).toMatchObject([nothing, nothing]);
  expect(JSON.stringify(await shown())).not.toMatch(/secret|alice/);
  mayRead = true;
  const { contentType, metadata } = value;
  const described = { $case: 'value', value: { contentType, metadata } };
  expect(await shown()).toMatchObject([described, described]);
});

test('measuring divergence across all buckets requires permission on all buckets', async () => {
  await clients.diagnostic.measureDivergence({ sampleKeys: 1 });
  await clients.diagnostic.measureDivergence({ sampleKeys: 1, bucket: 'default' });
  expect(asked).toEqual([
    ['inspect', { kind: 'cluster' }],
    ['inspect', { kind: 'bucket', bucket: 'default' }],
  ]);
});
