import { Metadata } from 'nice-grpc';
import { expect, test } from 'vitest';
import { FakeEnv } from '../../test/support/fakes/fake-env.ts';
import { clientsOf, failureOf, startClientPort } from '../../test/support/grpc/client-port.ts';
import { portForTest } from '../../test/support/grpc/connected-port.ts';
import { newToken } from '../cli/new-token.ts';
import type { AccessPolicy, AccessToken, Identity } from '../core/cluster-map/access-policy.ts';
import type { CallerRights, PresentedCredentials } from '../grpc-server/core/caller-rights.ts';
import { callerOf } from '../tls/core/caller.ts';
import { AccessControl, type AccessControlDependencies } from './access-control.ts';
import type { RejectedAccess } from './access-observer.ts';
import type { VerifiedToken } from './core/identify-caller.ts';

const identity = (name: string, more: Partial<Identity> = {}): Identity => ({
  name,
  roles: ['admin'],
  certificates: [],
  ...more,
});
const tokenOf = (
  holder: string,
  more: Partial<AccessToken> = {},
): AccessToken & { readonly text: string } => {
  const { id, text, hash } = newToken();
  return { id, identity: holder, hash: Buffer.from(hash).toString('hex'), createdAt: 0, ...more, text };
};
const alice = tokenOf('alice');
const enforced: AccessPolicy = {
  mode: 'enforce',
  roles: [],
  identities: [
    identity('alice', { certificates: ['jwt:ann'] }),
    identity('bob', { certificates: ['spiffe://shop/bob'] }),
  ],
  tokens: [alice],
};

class World {
  readonly env = new FakeEnv();
  policy: AccessPolicy | undefined = enforced;
  readonly rejected: RejectedAccess[] = [];
  readonly moved: (readonly [identity: string, bytes: number])[] = [];
  jwt: AccessControlDependencies['jwt'];
  readonly members = ['n1', 'n2'];

  get map(): AccessControlDependencies['layout']['map'] {
    return { clusterId: 'shop', access: this.policy };
  }

  controlled(trustLoopback = false): AccessControl {
    return new AccessControl(
      {
        clock: this.env.clock,
        layout: this,
        observer: {
          rejected: (rejected) => this.rejected.push(rejected),
          operationStarted: () => {},
          bytesTransferred: (identity, bytes) => this.moved.push([identity, bytes]),
        },
        jwt: this.jwt,
      },
      { trustLoopback },
    );
  }

  caller(shown: Partial<PresentedCredentials>, trustLoopback = false): CallerRights {
    const nothing = { authorization: undefined, certificate: undefined, address: '10.0.0.1' };
    return this.controlled(trustLoopback).rightsOf({ ...nothing, ...shown });
  }
}

const certificate = (name: string, uri: string): Partial<PresentedCredentials> => ({
  certificate: callerOf(name, `URI:${uri}`),
});
const bearer = (text: string): Partial<PresentedCredentials> => ({ authorization: `Bearer ${text}` });

test.each<[string, Partial<PresentedCredentials>, string, string]>([
  ['a token', bearer(alice.text), 'alice', ''],
  ['a lowercase scheme', { authorization: `bearer  ${alice.text}` }, 'alice', ''],
  ['a certificate of this cluster', certificate('alice', 'kindred://shop/client/alice'), 'alice', ''],
  ['a name that the identity lists', certificate('x', 'spiffe://shop/bob'), 'bob', ''],
  [
    'a certificate of another cluster',
    certificate('x', 'kindred://blog/client/alice'),
    '',
    '--certificate kindred://blog/client/alice',
  ],
  ['a certificate of a node', certificate('alice', 'kindred://shop/node/alice'), '', 'names "alice"'],
  ['a certificate with the name of a subject', certificate('x', 'jwt:ann'), '', 'names "x"'],
  ['no credentials', {}, '', 'authentication is required'],
  ['another scheme', { authorization: 'Basic YTpi' }, '', 'must be "Bearer" followed by a token'],
  ['a token with another secret', bearer(`${alice.text.slice(0, -2)}-_`), '', 'with this secret'],
  [
    'an invalid token with a valid certificate',
    { ...certificate('alice', 'kindred://shop/client/alice'), ...bearer(tokenOf('alice').text) },
    '',
    'it was revoked',
  ],
])('%s', (_, shown, who, problem) => {
  const caller = new World().caller(shown);
  expect(caller.describe()).toMatchObject({ identity: who, problem: expect.stringContaining(problem) });
  expect(caller.objection()?.kind).toBe(who === '' ? 'unauthenticated' : undefined);
});

test('applies policy changes and token expiry to an existing caller', () => {
  const world = new World();
  const caller = world.caller(bearer(alice.text));
  const mayRead = (): string | undefined => caller.rejection('read', { kind: 'cluster' })?.kind;
  expect(mayRead()).toBeUndefined();
  world.policy = { ...enforced, identities: [identity('alice', { roles: [] })] };
  expect(mayRead()).toBe('permission-denied');
  world.policy = { ...enforced, tokens: [] };
  expect(mayRead()).toBe('unauthenticated');
  const expiresAt = world.env.clock.wallMicros() + 1_000_000;
  world.policy = { ...enforced, tokens: [{ ...alice, expiresAt }] };
  expect(mayRead()).toBeUndefined();
  world.env.advance(1_000);
  expect(mayRead()).toBe('unauthenticated');
  expect(world.rejected.map(({ identity: who }) => who)).toEqual(['alice', '', '']);
  world.policy = undefined;
  expect(mayRead()).toBeUndefined();
});

test('reports the grants that apply to a caller', () => {
  const world = new World();
  const carts = { verbs: ['read'], bucket: 'carts', prefix: 'eu/' } as const;
  const everything = [
    expect.objectContaining({ bucket: '*', verbs: expect.arrayContaining(['administer']) }),
  ];
  const policy = {
    ...enforced,
    roles: [{ name: 'reader', grants: [carts] }],
    identities: [identity('alice', { roles: ['reader'] })],
  };
  world.policy = policy;
  expect(world.caller(bearer(alice.text)).grants()).toEqual([carts]);
  expect(world.caller({}).grants()).toEqual([]);
  expect(world.caller({ address: '127.0.0.1' }, true).grants()).toEqual(everything);
  world.policy = { ...policy, mode: 'report' };
  expect(world.caller({}).grants()).toEqual(everything);
});

test('unauthenticated callers have the roles of "anonymous"', () => {
  const world = new World();
  world.policy = { ...enforced, identities: [identity('anonymous')] };
  expect(world.caller({}).describe().identity).toBe('anonymous');
  expect(world.caller(certificate('carol', 'kindred://shop/client/carol')).objection()).toBeUndefined();
  expect(world.caller(bearer(tokenOf('anonymous').text)).objection()?.kind).toBe('unauthenticated');
});

test('report mode allows requests that it reports', () => {
  const world = new World();
  world.policy = { ...enforced, mode: 'report' };
  const stranger = world.caller({});
  expect([stranger.objection(), stranger.rejection('write', { kind: 'cluster' })]).toEqual([
    undefined,
    undefined,
  ]);
  expect(world.rejected).toMatchObject([{ identity: '', permission: 'write:*', isEnforced: false }]);
  expect(stranger.allows('write', { kind: 'cluster' })).toBe(true);
  expect(stranger.holds('write', { kind: 'cluster' })).toBe(false);
});

test.each(['127.0.0.1', '127.8.0.1', '::1', '::ffff:127.0.0.1'])(
  '%s is trusted if trustLoopback is set',
  (address) => {
    expect(new World().caller({ address }).objection()?.kind).toBe('unauthenticated');
    expect(new World().caller({ address }, true).objection()).toBeUndefined();
    expect(new World().caller({ address: '::ffff:10.0.0.1' }, true).objection()?.kind).toBe(
      'unauthenticated',
    );
  },
);

test.each(['own', 'node'] as const)(
  'a watch ends when its permission is revoked (HTTP/2: %s)',
  async (http2) => {
    const world = new World();
    const { port, clients } = await portForTest({ access: world.controlled(), http2 });
    const { topology } = clients;
    const rejected = await failureOf((options) => topology.getTopology({}, options));
    expect(rejected).toMatchObject({
      code: 16,
      details: expect.stringContaining('authentication is required'),
    });
    const metadata = new Metadata({ authorization: `Bearer ${alice.text}` });
    const watch = topology.watchTopology({}, { metadata })[Symbol.asyncIterator]();
    expect((await watch.next()).done).toBe(false);
    world.policy = { ...enforced, tokens: [] };
    port.see([]);
    await expect(watch.next()).rejects.toMatchObject({ code: 16 });
    await expect.poll(() => port.viewListeners).toBe(0);
  },
);

test('report mode reports a watch only once', async () => {
  const world = new World();
  world.policy = undefined;
  const port = await startClientPort({ access: world.controlled() });
  const { channel, topology } = clientsOf(port.address);
  const watch = topology.watchTopology({})[Symbol.asyncIterator]();
  await watch.next();
  // Access control is enabled during the call.
  world.policy = { ...enforced, mode: 'report' };
  for (const failed of ['n1', 'n2', 'n3']) {
    port.see([failed]);
    await watch.next();
  }
  expect(world.rejected).toMatchObject([{ permission: 'read:*', isEnforced: false }]);
  world.policy = enforced;
  port.see([]);
  await expect(watch.next()).rejects.toMatchObject({ code: 16 });
  expect(world.rejected).toMatchObject([{ isEnforced: false }, { isEnforced: true }]);
  channel.close();
  await port.stop();
});

test.each(['own', 'node'] as const)('calls wait until a new JWT is verified (HTTP/2: %s)', async (http2) => {
  const world = new World();
  const checked = new Set<string>();
  world.jwt = {
    revision: 0,
    verify: (text) =>
      checked.has(text)
        ? undefined
        : new Promise((resolve) => setImmediate(() => resolve(void checked.add(text)))),
    resultOf: (text) =>
      checked.has(text)
        ? { kind: 'valid', subject: text.split('.')[0] as string, untilMicros: Number.POSITIVE_INFINITY }
        : undefined,
  };
  const { clients } = await portForTest({ access: world.controlled(), http2 });
  const { keyValue } = clients;
  const metadata = (text: string) => ({ metadata: new Metadata({ authorization: `Bearer ${text}` }) });
  const key = { key: Buffer.from('k') };
  await keyValue.put({ key, value: { data: Buffer.alloc(100) } }, metadata('ann.1'));
  for await (const { result } of keyValue.batchGet({ keys: [key] }, metadata('ann.2')))
    expect(result?.versions).toHaveLength(1);
  expect(world.moved).toEqual([
    ['alice', 101],
    ['alice', 101],
  ]);
  const rejected = await failureOf((options) => keyValue.get({ key }, { ...options, ...metadata('bob.1') }));
  expect(rejected).toMatchObject({
    code: 16,
    details: expect.stringContaining('names "bob", which no identity lists'),
  });
});

test('an unverified JWT is not treated as invalid, and a valid one can be revoked', () => {
  const world = new World();
  let result: VerifiedToken | undefined;
  const jwt = { revision: 0, verify: () => undefined, resultOf: () => result };
  world.jwt = jwt;
  const caller = world.caller(bearer('a.b.c'));
  const mayRead = (): string | undefined => caller.rejection('read', { kind: 'cluster' })?.kind;
  expect(caller.objection()).toMatchObject({ kind: 'overloaded', retryAfterMs: 1_000 });
  expect(mayRead()).toBe('overloaded');
  const untilMicros = Number.POSITIVE_INFINITY;
  result = { kind: 'keys-unavailable', untilMicros };
  expect(caller.objection()).toMatchObject({
    kind: 'overloaded',
    problem: expect.stringContaining('provider'),
  });
  expect(world.rejected).toEqual([]);
  result = { kind: 'valid', subject: 'ann', untilMicros };
  expect([caller.objection(), mayRead()]).toEqual([undefined, undefined]);
  // The verifier has evicted the result.
  result = undefined;
  expect(mayRead()).toBeUndefined();
  result = { kind: 'invalid', problem: 'unknown key', untilMicros };
  jwt.revision++;
  expect([caller.objection()?.kind, mayRead()]).toEqual(['unauthenticated', 'unauthenticated']);
});

test('each node enforces its share of identity and bucket quotas', () => {
  const world = new World();
  world.policy = {
    ...enforced,
    identities: [
      identity('alice', { quota: { operations: 20 } }),
      identity('bob', { quota: { bytes: 2_000 } }),
    ],
    bucketQuotas: [{ bucket: 'small', quota: { operations: 4 } }],
  };
  const control = world.controlled();
  const shown = { authorization: undefined, address: '10.0.0.1' };
  const callerNamed = (name: string): CallerRights =>
    control.rightsOf({ ...shown, certificate: callerOf(name, `URI:kindred://shop/client/${name}`) });
  const [alice, bob] = [callerNamed('alice'), callerNamed('bob')];
  const begun = (caller: CallerRights, bucket: string): number => {
    let count = 0;
    while (caller.begin(bucket) === undefined && count < 100) count++;
    return count;
  };
  expect(begun(alice, 'default')).toBe(10);
  expect(alice.begin('default')).toMatchObject({
    kind: 'overloaded',
    // This is the second rejection, so it also waits for the first.
    retryAfterMs: 200,
    isQuota: true,
    problem: expect.stringContaining('identity alice'),
  });
  world.env.advance(500);
  expect(begun(callerNamed('alice'), 'default')).toBe(5);

  expect(begun(bob, 'default')).toBe(100);
  bob.moved('default', 3_000);
  expect(bob.begin('default')).toMatchObject({ kind: 'overloaded', retryAfterMs: 2_001 });
  world.env.advance(2_001);
  expect(begun(bob, 'small')).toBe(2);
  expect(bob.begin('small')).toMatchObject({ problem: expect.stringContaining('bucket small') });
  expect(bob.begin('default')).toBeUndefined();
});
