/** Tests what happens before a transaction locks anything. A valid request fails with NODE_OVERLOADED here, when it would start. */

import { afterAll, beforeAll, beforeEach, expect, test } from 'vitest';
import {
  type ClientPort,
  type Clients,
  clientsOf,
  failureOf,
  startClientPort,
  testBucket,
} from '../../../test/support/grpc/client-port.ts';
import { add, bank, check, key, put, remove } from '../../../test/support/transaction-parts.ts';
import { OperationError } from '../../core/failure.ts';
import type { CallerRights } from '../../grpc-server/core/caller-rights.ts';
import { reasonText } from '../../grpc-server/status.ts';

type Request = Parameters<Clients['keyValue']['transact']>[0];

let port: ClientPort;
let clients: Clients;
let seen: { verbs: string[]; operations: number; audited: object[] };
let deniedVerb: string;

const rights: CallerRights = {
  isAuthenticated: true,
  objection: () => undefined,
  grants: () => [],
  rejection: (verb) => {
    seen.verbs.push(verb);
    return verb === deniedVerb
      ? { kind: 'permission-denied', identity: 'teller', permission: `${verb}:bank` }
      : undefined;
  },
  allows: (verb) => verb !== deniedVerb,
  holds: () => true,
  begin: (_bucket, keys = 1) => {
    seen.operations += keys;
    return undefined;
  },
  isCounted: false,
  byteWaitMs: () => 0,
  moved: () => {},
  keepsAdministering: () => true,
  describe: () => ({ identity: 'teller', roles: [], mode: 'enforce', problem: '' }),
};

const names = (length: number) => Array.from({ length }, (_, at) => `k${at}`);
const puts = (count: number, bytes = 0) => names(count).map((name) => put(name, 'x'.repeat(bytes)));
const only = (more: Parameters<typeof put>[2]) => ({ mutations: [put('a', '', more)] });
const lease = { key: key('lease'), revision: 1 };
const mixed = {
  checks: [check('a', 1), check('z', 1)],
  mutations: [put('a', ''), add('b', 1), remove('c')],
  lease,
};

beforeAll(async () => {
  port = await startClientPort({
    access: { verify: () => undefined, rightsOf: () => rights },
    audit: { writes: true, record: (entry) => void seen.audited.push(entry) },
    buckets: [bank.name, 'other'].map((name) => ({ ...testBucket, name, conflictPolicy: 'linearizable' })),
  });
  const failure = { kind: 'overloaded', retryAfterMs: 1, problem: 'the request is valid' } as const;
  port.transactions.execute = () => Promise.reject(new OperationError(failure));
  clients = clientsOf(port.address);
});

beforeEach(() => {
  seen = { verbs: [], operations: 0, audited: [] };
  deniedVerb = '';
});

afterAll(async () => {
  clients.channel.close();
  await port.stop();
});

test.each<[string, Request, string, string?]>([
  ['no keys', {}, 'mutations'],
  ['100 keys', { mutations: puts(100), checks: [check('k0', 1)] }, '', 'NODE_OVERLOADED'],
  ['101 keys', { mutations: puts(100), checks: [check('z', 1)] }, 'transaction', 'TOO_LARGE'],
  ['101 mutations', { mutations: puts(101) }, 'mutations', 'TOO_LARGE'],
  ['101 checks', { checks: names(101).map(() => check('a', 1)) }, 'checks', 'TOO_LARGE'],
  ['just under 4 MiB', { mutations: puts(4, 2 ** 20 - 40) }, '', 'NODE_OVERLOADED'],
  ['just over 4 MiB', { mutations: puts(4, 2 ** 20) }, 'transaction', 'TOO_LARGE'],
  ['an empty mutation', { mutations: [{}] }, 'mutations[0].op'],
  ['an empty check', { checks: [{ key: key('a') }] }, 'checks[0].test'],
  ['two writes of one key', { mutations: [put('a', ''), remove('a')] }, 'mutations[1].delete.key'],
  ['an ordinary bucket', only({ key: { key: Buffer.from('a') } }), 'mutations[0].put.key.bucket'],
  [
    'two buckets',
    { lease, ...only({ key: { ...key('a'), bucket: 'other' } }) },
    'mutations[0].put.key.bucket',
  ],
  ['a condition in a mutation', only({ condition: {} }), 'mutations[0].put.condition'],
  ['options in a mutation', only({ options: {} }), 'mutations[0].put.options'],
  [
    'a lease and a TTL',
    { lease, ...only({ expiry: { $case: 'ttl', value: { seconds: 1 } } }) },
    'mutations[0].put.expiry',
  ],
  ['a write of the lease key', { lease, mutations: [remove('lease')] }, 'mutations[0].delete.key'],
  ['a lease without a revision', { lease: { key: lease.key }, ...only({}) }, 'lease.revision'],
  ['a short request ID', { options: { requestId: Buffer.alloc(15) }, ...only({}) }, 'options.request_id'],
])('validates a transaction with %s', async (_, request, field, reason = 'INVALID_REQUEST') => {
  const { detail } = await failureOf((options) => clients.keyValue.transact(request, options));
  expect([detail?.field, reasonText(detail?.reason ?? 0)]).toEqual([field, reason]);
});

test.each([
  [[], 'keys'],
  [names(101), 'keys'],
  [['a', ''], 'keys[1].key'],
])('validates the keys of a read (%#)', async (asked, field) => {
  const { detail } = await failureOf((options) =>
    clients.keyValue.transactGet({ keys: asked.map(key) }, options),
  );
  expect(detail?.field).toBe(field);
});

test('authorizes and charges every key, and audits every mutation', async () => {
  await expect(clients.keyValue.transact(mixed)).rejects.toThrow('the request is valid');
  expect(seen).toMatchObject({
    verbs: ['read', 'read', 'read', 'write', 'write', 'delete'],
    operations: 4,
    audited: ['a', 'b', 'c'].map((name) => ({
      method: 'Transact',
      identity: 'teller',
      bucket: 'bank',
      key: name,
    })),
  });
});

test.each(['read', 'write', 'delete'])(
  'rejects the whole transaction without the permission to %s',
  async (verb) => {
    deniedVerb = verb;
    await expect(clients.keyValue.transact(mixed)).rejects.toThrow(`lacks the permission ${verb}:bank`);
  },
);
