/** The HTTP API is exactly as hard to reach as the client port, whatever `tls.metrics` says. */

import { writeFileSync } from 'node:fs';
import { Agent } from 'node:https';
import { exportJWK, generateKeyPair, SignJWT } from 'jose';
import { afterAll, beforeAll, expect, onTestFinished, test } from 'vitest';
import { newToken } from '../../src/cli/new-token.ts';
import { freeAddress, startLocalNode } from '../support/clusters/local-nodes.ts';
import { call, RawConnection, type SendOptions, send } from '../support/http/http-client.ts';
import { TestAuthority, TestCredentials } from '../support/tls/test-authority.ts';

const credentials = new TestCredentials();
/** Plaintext, TLS without a certificate, TLS with a valid certificate, and TLS with a certificate from another CA. */
let callers: readonly [SendOptions, SendOptions, SendOptions, SendOptions];

beforeAll(async () => {
  const authority = await TestAuthority.create();
  const ca = authority.certificate;
  credentials.write(await authority.issue('node', 'n1', { hosts: ['127.0.0.1', 'db.example.com'] }), ca);
  const alice = await authority.issue('client', 'alice');
  const other = await (await TestAuthority.create()).issue('client', 'alice');
  callers = [
    {},
    { ca },
    { ca, cert: alice.certificate, key: alice.key },
    { ca, cert: other.certificate, key: other.key },
  ];
});
afterAll(() => credentials.remove());

async function start(tls: object, settings: object = {}): Promise<number> {
  const { node, stop } = await startLocalNode({
    cluster: { id: 'test', partitions: 64 },
    members: [{ id: 'n1', ...(await freeAddress()) }],
    http: { api: true, console: true },
    tls: { ...credentials.files, ...tls },
    ...settings,
  });
  onTestFinished(stop);
  return node.addresses.http;
}

test.for([
  [{}, [401, 200, 200, 200], 403],
  [{ metrics: 'off' }, [401, 200, 200, 200], 200],
  [{ client_certificates: 'optional' }, [401, 200, 200, 401], 403],
  [{ client_certificates: 'required' }, [401, 401, 200, 401], 403],
  [{ client_certificates: 'required', metrics: 'off' }, [401, 401, 200, 401], 200],
  [{ client_certificates: 'required', clients: 'optional', metrics: 'required' }, [200, 401, 200, 401], 403],
] as const)('with %o, the API responds %o', async ([tls, expected, plainMetrics]) => {
  const port = await start(tls);
  const replies = await Promise.all(
    callers.map((caller) => call(port, 'TopologyService/GetTopology', {}, caller)),
  );
  expect(replies.map(({ status }) => status)).toEqual(expected);
  const pages = await Promise.all(callers.map((caller) => send(port, '/console/', caller)));
  expect(pages.map(({ status }) => status)).toEqual([expected[0], 200, 200, 200]);
  expect(await send(port, '/metrics')).toMatchObject({ status: plainMetrics });
  expect(await send(port, '/healthz')).toMatchObject({ status: 200 });
});

test('a caller is identified by its certificate or its token, under any name of the node', async () => {
  const port = await start({ client_certificates: 'optional' });
  const [, anonymous, certified] = callers;
  const alice = { ...certified, headers: { host: 'db.example.com' } };
  const change = async (one: object): Promise<void> => {
    const reply = await call(port, 'AccessService/ChangeAccess', { changes: [one] }, alice);
    expect(reply.status, reply.text).toBe(200);
  };
  await change({ identity: { name: 'alice', roles: ['admin'] } });
  await change({ mode: 'ACCESS_MODE_ENFORCE' });
  const { id, text, hash } = newToken();
  await change({ token: { id, identity: 'alice', hash: Buffer.from(hash).toString('base64') } });
  const bearer = { ...anonymous, headers: { authorization: `Bearer ${text}` } };
  const replies = await Promise.all(
    [alice, bearer, anonymous].map((caller) => call(port, 'TopologyService/GetTopology', {}, caller)),
  );
  expect(replies.map(({ status }) => status)).toEqual([200, 200, 401]);
});

test('a JWT identifies only the request that carries it', async () => {
  const [provider, other] = [await generateKeyPair('ES256'), await generateKeyPair('ES256')];
  const keys = `${credentials.files.ca}.jwks`;
  writeFileSync(keys, JSON.stringify({ keys: [await exportJWK(provider.publicKey)] }));
  const jwt = { issuer: 'https://id.example.com', audience: 'kindred', keys };
  const port = await start({}, { access: { jwt } });
  const agent = new Agent({ keepAlive: true, maxSockets: 1 });
  onTestFinished(() => agent.destroy());
  const as = async (sub: string, { privateKey } = provider, expiry = '1h'): Promise<SendOptions> => {
    const token = await new SignJWT({ sub, iss: jwt.issuer, aud: jwt.audience })
      .setProtectedHeader({ alg: 'ES256' })
      .setExpirationTime(expiry)
      .sign(privateKey);
    return { ...callers[1], agent, headers: { authorization: `Bearer ${token}` } };
  };
  const alice = await as('alice');
  const changes = [
    { identity: { name: 'alice', roles: ['admin'], certificates: ['jwt:alice'] } },
    { identity: { name: 'bob', certificates: ['jwt:bob'] } },
    { mode: 'ACCESS_MODE_ENFORCE' },
  ];
  expect(await call(port, 'AccessService/ChangeAccess', { changes }, alice)).toMatchObject({ status: 200 });
  const expected: [SendOptions, number][] = [
    [await as('bob'), 403],
    [await as('alice', other), 401],
    [await as('alice', provider, '1h ago'), 401],
    [{ ...callers[1], agent }, 401],
  ];
  for (const [caller, status] of expected) {
    expect(await send(port, '/v1/buckets/default/keys', await as('alice'))).toMatchObject({ status: 200 });
    expect(await send(port, '/v1/buckets/default/keys', caller)).toMatchObject({ status });
    expect(await send(port, '/v1/buckets/default/keys/k', { ...caller, method: 'PUT' })).toMatchObject({
      status,
      json: { outcome: 'not_applied' },
    });
  }
});

test('slow headers time out on a port that accepts TLS', { tags: 'slow' }, async () => {
  const slow = new RawConnection(
    await start({ clients: 'optional' }, { http: {} }),
    'GET /metrics HTTP/1.1\r\n',
  );
  await slow.closed;
  expect(slow.received).toMatch(/^HTTP\/1.1 408/);
});
