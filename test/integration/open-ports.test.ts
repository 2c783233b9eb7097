/** A node that other hosts can reach serves only authenticated callers, unless it has the setting `insecure`. */

import { mkdtempSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { ChannelCredentials } from '@grpc/grpc-js';
import { afterAll, beforeAll, expect, onTestFinished, test } from 'vitest';
import { newToken } from '../../src/cli/new-token.ts';
import { root } from '../../tools/command.ts';
import { checkoutOfRelease, previousCommit } from '../../tools/releases.ts';
import { freeAddress, type LocalNode, startLocalNode } from '../support/clusters/local-nodes.ts';
import { RealCluster } from '../support/clusters/real-cluster.ts';
import { testWithAndWithoutShards } from '../support/clusters/with-shards.ts';
import { clientsOf } from '../support/grpc/client-port.ts';
import { call, type SendOptions, send } from '../support/http/http-client.ts';
import { seeminglyPublicHost } from '../support/tls/seemingly-public-host.ts';
import { TestAuthority, TestCredentials } from '../support/tls/test-authority.ts';

const credentials = new TestCredentials();
let stranger: SendOptions & { readonly ca: string };
let admin: SendOptions;
let scraper: SendOptions;

beforeAll(async () => {
  const authority = await TestAuthority.create();
  credentials.write(await authority.issue('node', 'n1'), authority.certificate);
  const { certificate: cert, key } = await authority.issue('client', 'admin');
  stranger = { ca: authority.certificate };
  admin = { ...stranger, cert, key };
  const monitoring = await authority.issue('client', 'prometheus');
  scraper = { ...stranger, cert: monitoring.certificate, key: monitoring.key };
});
afterAll(() => credentials.remove());

async function start(clientCertificates: string, settings: object = {}): Promise<LocalNode> {
  const node = await startLocalNode({
    cluster: { id: 'test', partitions: 64 },
    members: [{ id: 'n1', ...(await freeAddress()) }],
    listen: { host: seeminglyPublicHost },
    http: { api: true },
    tls: { ...credentials.files, client_certificates: clientCertificates },
    ...settings,
  });
  onTestFinished(node.stop);
  return node;
}

async function change({ node }: LocalNode, caller: SendOptions, ...changes: object[]): Promise<void> {
  const reply = await call(node.addresses.http, 'AccessService/ChangeAccess', { changes }, caller);
  expect(reply.status, reply.text).toBe(200);
}

function bearer(token: string): SendOptions {
  return { ...stranger, headers: { authorization: `Bearer ${token}` } };
}

async function createToken(node: LocalNode, identity: string, roles: string[]): Promise<SendOptions> {
  const { id, text, hash } = newToken();
  const token = { id, identity, hash: Buffer.from(hash).toString('base64') };
  await change(node, admin, { identity: { name: identity, roles } }, { token });
  return bearer(text);
}

/** Returns each caller's status codes for a scan and for the metrics. */
function statuses({ node }: LocalNode, ...callers: SendOptions[]): Promise<string[]> {
  const status = async (path: string, caller: SendOptions): Promise<unknown> =>
    (await send(node.addresses.http, path, caller)).status;
  return Promise.all(
    callers.map(
      async (one) => `${await status('/v1/buckets/default/keys', one)} ${await status('/metrics', one)}`,
    ),
  );
}

testWithAndWithoutShards('a node without TLS exits with advice', { tags: 'slow' }, async (shards) => {
  await using cluster = await RealCluster.plan({
    nodes: 1,
    shards,
    flags: ['--listen', seeminglyPublicHost],
  });
  const node = cluster.node(0);
  node.start();
  expect(await node.exited).toBe(2);
  expect(node.log).toMatch(/the client port \d+, peer port \d+, and HTTP port \d+ on .* add --insecure/);
});

test('callers need credentials from the first request, and in every access mode', {
  tags: 'slow',
}, async () => {
  const node = await start('optional');
  const options = { 'grpc.ssl_target_name_override': 'localhost' };
  const grpc = clientsOf(node.address, options, ChannelCredentials.createSsl(Buffer.from(stranger.ca)));
  onTestFinished(() => grpc.channel.close());
  const expectStrangersRejected = async (): Promise<void> => {
    expect(await statuses(node, stranger, bearer(newToken().text))).toEqual(['401 403', '401 403']);
    await expect(grpc.keyValue.get({ key: { key: Buffer.from('k') } })).rejects.toThrow(/UNAUTHENTICATED/);
    // The console signs its user in if it sees this mode.
    expect((await call(node.node.addresses.http, 'AccessService/WhoAmI', {}, stranger)).json).toMatchObject({
      mode: 'ACCESS_MODE_ENFORCE',
    });
    for (const caller of [{}, stranger])
      expect(await send(node.node.addresses.http, '/readyz', caller)).toMatchObject({ status: 200 });
  };
  await expectStrangersRejected();
  expect(await statuses(node, admin)).toEqual(['200 200']);

  const [operator, tenant] = [
    await createToken(node, 'admin', ['admin']),
    await createToken(node, 'tenant', []),
  ];
  await change(node, admin, { mode: 'ACCESS_MODE_ENFORCE' });
  await expectStrangersRejected();
  expect(await statuses(node, admin, operator, tenant)).toEqual(['200 200', '200 200', '403 403']);

  // A certificate needs the same permission as a token.
  expect(await statuses(node, scraper)).toEqual(['401 403']);
  await change(node, admin, {
    role: { name: 'monitor', grants: [{ verbs: ['VERB_INSPECT'], bucket: '*' }] },
  });
  await change(node, admin, { identity: { name: 'prometheus', roles: ['monitor'] } });
  expect(await statuses(node, scraper)).toEqual(['403 200']);
  await change(node, admin, { identity: { name: 'prometheus' } });
  expect(await statuses(node, scraper)).toEqual(['403 403']);

  // Outside the mode `enforce`, this identity would have every permission.
  await change(node, admin, { identity: { name: 'anonymous' } });
  for (const mode of ['ACCESS_MODE_REPORT', 'ACCESS_MODE_OPEN']) {
    await change(node, admin, { mode });
    await expectStrangersRejected();
    expect(await statuses(node, admin, operator, tenant, scraper)).toEqual(Array(4).fill('200 200'));
  }
});

test('without client certificates, a node starts once its cluster enforces permissions', {
  tags: 'slow',
}, async () => {
  const path = mkdtempSync(join(tmpdir(), 'kindred-open-ports-'));
  onTestFinished(() => rmSync(path, { recursive: true, force: true }));
  const same = { storage: { engine: 'lsm', path }, members: [{ id: 'n1', ...(await freeAddress()) }] };
  await expect(start('off', same)).rejects.toThrow('would serve other hosts without authenticating them');

  const open = await start('optional', { ...same, insecure: true });
  expect(await statuses(open, stranger)).toEqual(['200 200']);
  const operator = await createToken(open, 'admin', ['admin']);
  await change(open, operator, { mode: 'ACCESS_MODE_ENFORCE' });
  await open.stop();

  const node = await start('off', same);
  expect(await statuses(node, stranger, operator)).toEqual(['401 403', '200 200']);
  await change(node, operator, { mode: 'ACCESS_MODE_OPEN' });
  expect(await statuses(node, stranger, operator)).toEqual(['401 403', '200 200']);
  await node.stop();

  // A change of the mode must not keep a node from coming back after a crash.
  expect(await statuses(await start('off', same), stranger, operator)).toEqual(['401 403', '200 200']);
});

test('an upgrade that would lock out callers without credentials fails at the start, and can be rolled back', {
  tags: 'slow',
}, async () => {
  const previous = await checkoutOfRelease(previousCommit);
  const settings = Object.entries({ ...credentials.files, client_certificates: 'optional' }).flatMap(
    ([name, value]) => ['--set', `tls.${name}=${value}`],
  );
  await using cluster = await RealCluster.plan({
    nodes: 1,
    engine: 'lsm',
    checkout: previous,
    flags: ['--listen', seeminglyPublicHost, '--set', 'http.api=true', ...settings],
  });
  const node = cluster.node(0);
  const servesStrangers = async (checkout: string, ...flags: string[]): Promise<void> => {
    node.runsFrom(checkout);
    node.start(flags);
    await node.ready();
    expect((await send(node.ports.http, '/v1/buckets/default/keys', stranger)).status).toBe(200);
    await node.kill('SIGTERM');
  };
  await servesStrangers(previous);
  node.runsFrom(root);
  node.start();
  await expect(node.ready()).rejects.toThrow(/exited with 2.*would now be rejected.*add --insecure/s);
  await servesStrangers(previous);
  await servesStrangers(root, '--insecure');
});
