/** Checks the authorization of every client RPC, over gRPC and Connect, and of every HTTP route, for every kind of caller. */

import { createFileRegistry, type DescService, fromBinary } from '@bufbuild/protobuf';
import { FileDescriptorSetSchema } from '@bufbuild/protobuf/wkt';
import { Code, ConnectError, createClient } from '@connectrpc/connect';
import { createConnectTransport } from '@connectrpc/connect-web';
import { type CallOptions, ClientError, createClientFactory, Metadata } from 'nice-grpc';
import { HealthDefinition } from 'nice-grpc-server-health';
import { afterAll, beforeAll, expect, test } from 'vitest';
import { newToken } from '../../src/cli/new-token.ts';
import { descriptors } from '../../src/gen/descriptors.ts';
import {
  type AccessChange,
  AccessMode,
  AccessServiceDefinition,
  Verb,
} from '../../src/gen/kindred/v1/access.ts';
import { BucketServiceDefinition } from '../../src/gen/kindred/v1/bucket.ts';
import { ClusterServiceDefinition } from '../../src/gen/kindred/v1/cluster.ts';
import { DiagnosticServiceDefinition } from '../../src/gen/kindred/v1/diagnostic.ts';
import { ExportServiceDefinition } from '../../src/gen/kindred/v1/export.ts';
import { HistoryServiceDefinition } from '../../src/gen/kindred/v1/history.ts';
import { KeyValueServiceDefinition } from '../../src/gen/kindred/v1/kv.ts';
import { OperationServiceDefinition } from '../../src/gen/kindred/v1/operation.ts';
import { ProbeServiceDefinition, TopologyServiceDefinition } from '../../src/gen/kindred/v1/topology.ts';
import { WatchServiceDefinition } from '../../src/gen/kindred/v1/watch.ts';
import { type LocalNode, type LocalNodes, startLocalNodes } from '../support/clusters/local-nodes.ts';

const key = { bucket: '', key: Buffer.from('k') };
const value = { data: Buffer.from('x') };
const settings = {};

/**
 * The permission that each method requires, and a harmless request for it. `any` means any verb on the target, and `somewhere`
 * means any verb on any bucket. A list of verbs requires all of them.
 */
const methods: Readonly<Record<string, readonly [takes: string, request?: object]>> = {
  'KeyValueService/Get': ['read', { key }],
  'KeyValueService/Put': ['write', { key, value }],
  'KeyValueService/Delete': ['delete', { key }],
  'KeyValueService/Touch': ['write', { key, expiry: { $case: 'never', value: true } }],
  'KeyValueService/Update': [
    'write',
    { key: { ...key, key: Buffer.from('n') }, changes: [{ change: { $case: 'count', value: '1' } }] },
  ],
  'KeyValueService/BatchGet': ['read', { keys: [key] }],
  'KeyValueService/BatchWrite': ['write', { mutations: [{ op: { $case: 'put', value: { key, value } } }] }],
  'KeyValueService/Pipeline': [
    'delete',
    { operations: [{ id: 1, op: { $case: 'delete', value: { key } } }] },
  ],
  'KeyValueService/Transact': ['write', { mutations: [{ op: { $case: 'put', value: { key, value } } }] }],
  'KeyValueService/TransactGet': ['read', { keys: [key] }],
  'KeyValueService/WaitForLock': ['write', { key, waiterId: 'w' }],
  'KeyValueService/Scan': ['read', { range: { bucket: '' } }],
  'KeyValueService/GetWriteOutcome': ['any', { key, requestId: Buffer.alloc(16, 1) }],
  'WatchService/Watch': ['read', { target: { $case: 'key', value: key } }],
  'HistoryService/GetHistory': ['read', { key }],
  // `src/cli/commands/revert.test.ts` checks the permissions for the writes of a revert.
  'HistoryService/Revert': ['read', { key, dryRun: true }],
  'HistoryService/RevertRange': ['read', { range: {}, dryRun: true }],
  'BucketService/GetBucket': ['any', { name: '' }],
  'BucketService/ListBuckets': ['somewhere'],
  'TopologyService/GetTopology': ['somewhere'],
  'TopologyService/WatchTopology': ['somewhere'],
  'TopologyService/Locate': ['any', { key }],
  'TopologyService/GetPlacement': ['any', { bucket: '' }],
  'DiagnosticService/InspectKey': ['inspect', { key }],
  'DiagnosticService/GetNodeStatus': ['inspect'],
  'DiagnosticService/GetClusterHealth': ['inspect'],
  'DiagnosticService/GetHotSpots': ['inspect'],
  'DiagnosticService/MeasureDivergence': ['inspect', { sampleKeys: 1 }],
  'OperationService/StartRepair': ['operate', { bucket: 'default', dryRun: true }],
  'OperationService/StartDelete': ['delete', { range: { bucket: '', prefix: Buffer.from('none') } }],
  'OperationService/StartBarrier': ['operate', { region: 'nowhere' }],
  'OperationService/GetOperation': ['inspect', { id: 'x' }],
  'OperationService/ListOperations': ['inspect'],
  'OperationService/CancelOperation': ['operate', { id: 'x' }],
  'OperationService/WatchOperation': ['inspect', { id: 'x' }],
  'ClusterService/InitCluster': ['administer'],
  'ClusterService/PlanChange': ['administer'],
  'ClusterService/ApplyChange': ['administer', { planId: 'x' }],
  'ClusterService/AbortChange': ['administer'],
  'ClusterService/RecoverCluster': ['administer'],
  'ClusterService/GetClusterStatus': ['inspect'],
  'ClusterService/CreateBucket': ['administer', { name: 'default', settings }],
  'ClusterService/UpdateBucket': ['administer', { name: 'default', settings }],
  'ClusterService/DeleteBucket': ['administer', { name: 'default' }],
  'ClusterService/ExportConfiguration': ['inspect'],
  'ClusterService/AdvanceRevisions': ['operate', { bucket: 'default' }],
  'ExportService/Export': ['read, inspect', { range: {} }],
  'ExportService/Import': ['write, delete, operate', { records: [{ key }] }],
  'ExportService/Rewind': ['write, delete', { record: { key, versions: [{}] } }],
  'AccessService/GetAccess': ['administer'],
  'AccessService/ChangeAccess': ['administer'],
  'AccessService/WhoAmI': ['nothing'],
  'ProbeService/Probe': ['nothing'],
  'Health/Check': ['nothing'],
  'Health/Watch': ['nothing'],
};

const definitions = [
  KeyValueServiceDefinition,
  BucketServiceDefinition,
  TopologyServiceDefinition,
  DiagnosticServiceDefinition,
  OperationServiceDefinition,
  ClusterServiceDefinition,
  AccessServiceDefinition,
  ExportServiceDefinition,
  WatchServiceDefinition,
  HistoryServiceDefinition,
  ProbeServiceDefinition,
  HealthDefinition,
];

type Caller =
  | 'nobody'
  | 'a wrong token'
  | 'a revoked token'
  | 'an expired token'
  | 'no roles'
  | 'other keys'
  | 'other bucket'
  | 'admin'
  | Lowercase<VerbName>;
type VerbName = 'READ' | 'WRITE' | 'DELETE' | 'INSPECT' | 'OPERATE' | 'ADMINISTER';

const verbs = ['read', 'write', 'delete', 'inspect', 'operate', 'administer'] as const;
const wireVerb = (verb: Lowercase<VerbName>): Verb => Verb[`VERB_${verb.toUpperCase() as VerbName}`];

let cluster: LocalNodes;
/** The token that each kind of caller presents. */
const tokens = new Map<Caller, string>([['a wrong token', newToken().text]]);

/** Returns the changes that create an identity, a role and a token for this kind of caller. */
function identityFor(
  caller: Caller,
  grant: { readonly verbs: readonly Verb[]; readonly bucket: string; readonly prefix?: string } | undefined,
  expireTime?: { readonly seconds: number; readonly nanos: number },
): NonNullable<AccessChange['change']>[] {
  const name = caller.replaceAll(' ', '-');
  const { id, text, hash } = newToken();
  tokens.set(caller, text);
  const grants = grant && [
    { verbs: [...grant.verbs], bucket: grant.bucket, keyPrefix: Buffer.from(grant.prefix ?? '') },
  ];
  const roles = grants !== undefined ? [name] : caller === 'no roles' ? [] : ['admin'];
  return [
    ...(grants === undefined ? [] : [{ $case: 'role', value: { name, grants } } as const]),
    { $case: 'identity', value: { name, roles, certificates: [], quota: undefined } },
    { $case: 'token', value: { id, identity: name, hash, createTime: undefined, expireTime } },
  ];
}

const authorization = (caller: Caller): Metadata => {
  const token = tokens.get(caller);
  return new Metadata(token === undefined ? {} : { authorization: `Bearer ${token}` });
};

beforeAll(async () => {
  cluster = await startLocalNodes(1, { http: { api: true } });
  const { access } = (cluster.nodes[0] as LocalNode).clients;
  const changes = [
    ...verbs.flatMap((verb) => identityFor(verb, { verbs: [wireVerb(verb)], bucket: '*' })),
    ...identityFor('other bucket', { verbs: verbs.map(wireVerb), bucket: 'other' }),
    ...identityFor('other keys', { verbs: verbs.map(wireVerb), bucket: 'default', prefix: 'z' }),
    ...identityFor('admin', undefined),
    ...identityFor('no roles', undefined),
    ...identityFor('a revoked token', undefined),
    ...identityFor('an expired token', undefined, { seconds: 1, nanos: 0 }),
    { $case: 'revokeToken', value: tokens.get('a revoked token')?.split('_')[1] ?? '' } as const,
  ];
  await access.changeAccess({ changes: changes.map((change) => ({ change })) });
  const enforce = [{ change: { $case: 'mode', value: AccessMode.ACCESS_MODE_ENFORCE } as const }];
  await access.changeAccess({ changes: enforce }, { metadata: authorization('admin') });
});
afterAll(() => cluster.stop());

function definitionOf(name: string) {
  const [service = '', method = ''] = name.split('/');
  const definition = definitions.find(({ fullName }) => fullName.endsWith(`.${service}`));
  const described = Object.entries(definition?.methods ?? {}).find(([, one]) => one.name === method);
  if (definition === undefined || described === undefined)
    throw new Error(`${name} is not in the service definitions`);
  return { definition, described };
}

/** Calls a method and returns its status code. For a stream, returns the code of the first item in the first response. */
async function codeOf(name: string, caller: Caller): Promise<number> {
  const { definition, described } = definitionOf(name);
  const metadata = authorization(caller);
  const { channel } = (cluster.nodes[0] as LocalNode).clients;
  const client = createClientFactory().create(definition as typeof KeyValueServiceDefinition, channel);
  const call = client[described[0] as 'get'] as unknown as (
    request: unknown,
    options: CallOptions,
  ) => unknown;
  const [, request = {}] = methods[name] ?? [];
  const { requestStream, responseStream } = described[1];
  const sent = requestStream
    ? (async function* () {
        yield request;
      })()
    : request;
  const ending = new AbortController();
  try {
    const responding = call(sent, { metadata, signal: ending.signal });
    if (!responseStream) return await (responding as Promise<unknown>).then(() => 0);
    for await (const response of responding as AsyncIterable<Response>) {
      return (response.results?.[0] ?? response.failures?.[0] ?? response).status?.code ?? 0;
    }
    return 0;
  } catch (error) {
    if (!(error instanceof ClientError)) throw error;
    return error.code;
  } finally {
    ending.abort();
  }
}

const registry = createFileRegistry(fromBinary(FileDescriptorSetSchema, descriptors));
const httpOrigin = (): string => (cluster.nodes[0] as LocalNode).httpOrigin;
const headersOf = (caller: Caller): Record<string, string> =>
  tokens.has(caller) ? { authorization: `Bearer ${tokens.get(caller)}` } : {};

/** Like `codeOf`, but uses a connect-web client. */
async function connectCodeOf(name: string, caller: Caller): Promise<number> {
  const { definition, described } = definitionOf(name);
  const [localName, { requestType, responseStream }] = described;
  const service = registry.getService(definition.fullName) as DescService;
  const [, request = {}] = methods[name] ?? [];
  const bytes = requestType.encode(requestType.fromPartial(request)).finish();
  const input = service.method[localName]?.input;
  const client = createClient(service, createConnectTransport({ baseUrl: httpOrigin() }));
  const call = client[localName] as unknown as (request: unknown, options: object) => unknown;
  const ending = new AbortController();
  try {
    const responding = call(input && fromBinary(input, bytes), {
      headers: headersOf(caller),
      signal: ending.signal,
    });
    const responses = responseStream ? responding : [responding];
    for await (const response of responses as AsyncIterable<Response>)
      return (response.failures?.[0] ?? response).status?.code ?? 0;
    return 0;
  } catch (error) {
    if (!(error instanceof ConnectError) || error.code === Code.Unimplemented) throw error;
    return error.code;
  } finally {
    ending.abort();
  }
}

interface Response {
  readonly results?: readonly Response[];
  readonly failures?: readonly Response[];
  readonly status?: { readonly code?: number };
}

test('the table covers every client RPC', () => {
  const set = fromBinary(FileDescriptorSetSchema, descriptors);
  const all = set.file.flatMap((file) =>
    file.service.flatMap((service) => service.method.map((method) => `${service.name}/${method.name}`)),
  );
  expect(Object.keys(methods).sort()).toEqual(all.sort());
});

const strangers: readonly Caller[] = ['nobody', 'a wrong token', 'a revoked token', 'an expired token'];
const others: readonly Caller[] = [...verbs, 'no roles', 'other bucket', 'other keys', 'admin'];

/** Returns the callers that may call a method with this requirement. */
function admitted(takes: string, name: string): readonly Caller[] {
  if (takes === 'nothing') return [...strangers, ...others];
  if (takes === 'somewhere') return others.filter((caller) => caller !== 'no roles');
  if (takes.includes(',')) return ['admin'];
  if (takes !== 'any') return [takes as Caller, 'admin'];
  // These methods describe the whole bucket, so a grant on any of its keys is enough.
  const isOfBucket = name.endsWith('GetBucket') || name.endsWith('GetPlacement');
  return [...verbs, 'admin', ...(isOfBucket ? (['other keys'] as const) : [])];
}

async function expectAdmitted(name: string, takes: string, call: typeof codeOf): Promise<void> {
  const allowed = admitted(takes, name);
  const found: Record<string, string> = {};
  const expected: Record<string, string> = {};
  for (const caller of [...strangers, ...others]) {
    const code = await call(name, caller);
    found[caller] = code === 16 ? 'unauthenticated' : code === 7 ? 'denied' : 'admitted';
    expected[caller] = allowed.includes(caller)
      ? 'admitted'
      : strangers.includes(caller)
        ? 'unauthenticated'
        : 'denied';
  }
  expect(found).toEqual(expected);
}

test.each(Object.entries(methods))('%s', (name, [takes]) => expectAdmitted(name, takes, codeOf));

/** HTTP/1.1 can't carry a stream of requests, and the health service isn't part of `kindred.v1`. */
const connectMethods = Object.entries(methods).filter(
  ([name]) => !name.startsWith('Health/') && !definitionOf(name).described[1].requestStream,
);

test.each(connectMethods)('%s over Connect', { tags: 'gate' }, (name, [takes]) =>
  expectAdmitted(name, takes, connectCodeOf),
);

/** The permission that each plain HTTP route requires, and the body of a harmless request for it. */
const routes: Readonly<Record<string, readonly [takes: string, body?: string, query?: string]>> = {
  'GET /v1/buckets/{bucket}/keys/{key}': ['read'],
  'HEAD /v1/buckets/{bucket}/keys/{key}': ['read'],
  'PUT /v1/buckets/{bucket}/keys/{key}': ['write', 'x'],
  'PATCH /v1/buckets/{bucket}/keys/{key}': ['write', '{"count": 1}'],
  'DELETE /v1/buckets/{bucket}/keys/{key}': ['delete'],
  'GET /v1/buckets/{bucket}/keys': ['read'],
  'HEAD /v1/buckets/{bucket}/keys': ['read'],
  'GET /v1/buckets/{bucket}/watch': ['read'],
  'HEAD /v1/buckets/{bucket}/watch': ['read'],
  'POST /v1/buckets/{bucket}/transaction': ['write', '{"writes": [{"key": "a", "put": "x"}]}'],
  'POST /v1/buckets/{bucket}/touch/{key}': ['write', '', '?never=true'],
  'GET /v1/buckets/{bucket}/history/{key}': ['read'],
  'HEAD /v1/buckets/{bucket}/history/{key}': ['read'],
  'POST /v1/buckets/{bucket}/revert/{key}': ['read', '', '?dry-run=true'],
  'POST /v1/buckets/{bucket}/revert': ['read', '', '?dry-run=true&to=2027-01-01T00:00Z'],
};

test('the table covers every route in the OpenAPI document, which needs no token', async () => {
  const { paths } = (await (await fetch(`${httpOrigin()}/v1/openapi.json`)).json()) as {
    paths: Record<string, object>;
  };
  const all = Object.entries(paths).flatMap(([path, operations]) =>
    Object.keys(operations).map((method) => `${method.toUpperCase()} ${path}`),
  );
  expect(Object.keys(routes).sort()).toEqual(all.sort());
});

async function routeCodeOf(name: string, caller: Caller): Promise<number> {
  const [method = '', path = ''] = name.split(' ');
  // Each method has its own key, so that a PATCH doesn't find a plain value.
  const url = httpOrigin() + path.replace('{bucket}', 'default').replace('{key}', method);
  const { status, body } = await fetch(url + (routes[name]?.[2] ?? ''), {
    method,
    headers: headersOf(caller),
    body: routes[name]?.[1] ?? null,
  });
  await body?.cancel();
  // The default bucket isn't linearizable and keeps no history, so it rejects an admitted transaction with 400, and a history with 409.
  const admitted = /history|revert/.test(path) ? 409 : method === 'POST' ? 400 : 200;
  expect([admitted, 204, 401, 403, 404]).toContain(status);
  return status === 401 ? Code.Unauthenticated : status === 403 ? Code.PermissionDenied : 0;
}

test.each(Object.entries(routes))('%s', (name, [takes]) => expectAdmitted(name, takes, routeCodeOf));

test('a caller can follow a range deletion if it may delete that range', async () => {
  const operations = createClientFactory().create(
    OperationServiceDefinition,
    (cluster.nodes[0] as LocalNode).clients.channel,
  );
  const as = (caller: Caller) => ({ metadata: authorization(caller) });
  const deleted = async (prefix: string, caller: Caller) => {
    let { operation } = await operations.startDelete({ range: { prefix: Buffer.from(prefix) } }, as(caller));
    for await ({ operation } of operations.watchOperation({ id: operation?.id ?? '' }, as(caller)));
    expect(operation?.finishedAt).toBeDefined();
    return { id: operation?.id ?? '' };
  };
  const running = async () =>
    (await operations.listOperations({ runningOnly: true }, as('admin'))).operations;
  await expect.poll(running).toEqual([]);

  // This caller's grants cover only the keys that start with "z".
  const own = await deleted('zz', 'other keys');
  expect((await operations.getOperation(own, as('other keys'))).operation).toMatchObject(own);

  const { id } = await deleted('a', 'delete');
  for (const caller of ['other keys', 'other bucket', 'read'] as const)
    await expect(operations.getOperation({ id }, as(caller))).rejects.toMatchObject({ code: 7 });
});
