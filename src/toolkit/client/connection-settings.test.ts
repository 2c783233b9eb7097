/** Tests how commands find their certificates, and how they report TLS failures. */

import { mkdirSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { afterEach, beforeAll, expect, test } from 'vitest';
import { type CommandResult, runCommandLine } from '../../../test/support/fakes/scripted-node.ts';
import { type ClientPort, startClientPort } from '../../../test/support/grpc/client-port.ts';
import {
  type SecureClientPort,
  startSecureClientPort,
} from '../../../test/support/tls/secure-client-port.ts';
import { TestAuthority, TestCredentials } from '../../../test/support/tls/test-authority.ts';
import type { GateOptions } from '../../tls/gate.ts';
import type { KeyPair } from '../../tls/issue-certificate.ts';
import { clusterCommand } from '../output/suggested-command.ts';
import { connectionSettings } from './connection-settings.ts';

let authority: TestAuthority;
let alice: KeyPair;
beforeAll(async () => {
  authority = await TestAuthority.create();
  alice = await authority.issue('client', 'alice');
});

const cleanups: (() => unknown)[] = [];
afterEach(async () => {
  for (const cleanup of cleanups.splice(0).reverse()) await cleanup();
});

async function start(rules: Partial<GateOptions> = {}, own?: KeyPair): Promise<SecureClientPort> {
  const port = await startSecureClientPort(authority, rules, {}, own);
  cleanups.push(() => port.stop());
  return port;
}

function filesOf(
  pair: KeyPair,
  ca = authority.certificate,
): Record<'ca' | 'cert' | 'key' | 'folder', string> {
  const credentials = new TestCredentials();
  cleanups.push(() => credentials.remove());
  credentials.write(pair, ca);
  const { certificate, key, ca: trusted } = credentials.files;
  return { ca: trusted as string, cert: certificate, key, folder: credentials.folder };
}

const put = (
  port: ClientPort,
  args: string[],
  environment: Record<string, string> = {},
): Promise<CommandResult> => runCommandLine(port.address, ['put', 'k', 'v', ...args], { environment });

test('certificates come from flags or the environment', async () => {
  const port = await start({ certificates: 'required' });
  const { ca, cert, key } = filesOf(alice);
  expect(await put(port, ['--ca', ca, '--cert', cert, '--key', key])).toMatchObject({ code: 0, err: '' });
  expect(await put(port, [], { KINDRED_CA: ca, KINDRED_CERT: cert, KINDRED_KEY: key })).toMatchObject({
    code: 0,
  });
  expect(
    await runCommandLine(port.address, [
      'bench',
      '--duration',
      '50ms',
      '--pipeline',
      '--ca',
      ca,
      '--cert',
      cert,
      '--key',
      key,
    ]),
  ).toMatchObject({ code: 0 });
  expect(await put(port, ['--ca', ca])).toMatchObject({
    code: 1,
    err: expect.stringMatching(
      /this port requires a client certificate.*--cert.*UNAUTHENTICATED(.|\n)*NOT APPLIED/,
    ),
  });
});

test('reads named clusters from the clusters file', async () => {
  const port = await start({ certificates: 'required' });
  const { folder } = filesOf(alice);
  const clusters = { shop: { endpoints: [port.address], ca: 'ca.crt', cert: 'tls.crt', key: 'tls.key' } };
  const path = join(folder, 'kindred', 'clusters.yaml');
  mkdirSync(join(folder, 'kindred'));
  const write = (content: unknown): void => writeFileSync(path, JSON.stringify(content));
  const own = { shop: { ...clusters.shop, ca: '../ca.crt', cert: '../tls.crt', key: '../tls.key' } };
  write({ clusters: own });
  const home = { XDG_CONFIG_HOME: folder };
  // The environment points to a different endpoint.
  const elsewhere = (args: string[], environment: Record<string, string> = {}): Promise<CommandResult> =>
    runCommandLine('127.0.0.1:1', ['put', 'k', 'v', ...args], {
      environment: { ...home, ...environment },
    });
  expect(await elsewhere(['--cluster', 'shop'])).toMatchObject({ code: 0, err: '' });
  expect(await elsewhere([], { KINDRED_CLUSTER: 'shop', KINDRED_ENDPOINT: '' })).toMatchObject({ code: 0 });
  write({ default: 'shop', clusters: own });
  expect(await elsewhere([], { KINDRED_ENDPOINT: '' })).toMatchObject({ code: 0 });
  // The default cluster is ignored if the user specifies an endpoint.
  expect(await elsewhere([])).toMatchObject({ code: 1, err: expect.stringContaining('connection refused') });
  expect(await elsewhere(['--cluster', 'ship'])).toMatchObject({
    code: 2,
    err: expect.stringMatching(/clusters\.yaml has no cluster "ship"; defined clusters: shop/),
  });
  write({ clusters: { shop: { endpoint: 'x' } } });
  expect(await elsewhere(['--cluster', 'shop'])).toMatchObject({
    code: 2,
    err: expect.stringContaining('clusters.shop'),
  });
  expect(await elsewhere(['--cluster', 'shop'], { KINDRED_CLUSTERS: '/nowhere' })).toMatchObject({
    code: 2,
    err: expect.stringContaining('/nowhere does not exist'),
  });
});

test('a token does not disable the default cluster', async () => {
  const { folder, ca } = filesOf(alice);
  const path = join(folder, 'clusters.yaml');
  const shop = { endpoints: ['127.0.0.1:7999'], ca, token: 'of-the-file' };
  writeFileSync(path, JSON.stringify({ default: 'shop', clusters: { shop } }));
  const environment = { KINDRED_CLUSTERS: path };
  const found = { endpoints: shop.endpoints, tls: { ca: authority.certificate } };
  for (const [flags, variables, token] of [
    [{}, {}, 'of-the-file'],
    [{}, { KINDRED_TOKEN: 'mine' }, 'mine'],
    [{ token: 'mine' }, {}, 'mine'],
  ] as const) {
    const settings = await connectionSettings({ endpoint: [], ...flags }, { ...environment, ...variables });
    expect({ ...settings, token: settings.token?.() }).toMatchObject({ ...found, token });
  }
});

test('a URL selects the endpoints and TLS, wherever it is given', async () => {
  const { folder, ca } = filesOf(alice);
  const path = join(folder, 'clusters.yaml');
  const clusters = { one: { endpoints: 'kindreds://a,b:1' }, list: { endpoints: ['kindred://a', 'b:1'] } };
  writeFileSync(path, JSON.stringify({ clusters }));
  const system = { ca: undefined, cert: undefined, key: undefined };
  for (const [flags, variables, tls] of [
    [{ endpoint: ['kindred://a, b:1/'] }, { KINDRED_ENDPOINT: 'kindreds://c' }, undefined],
    [{ endpoint: ['kindred://a', 'kindreds://b:1'] }, {}, system],
    [{ endpoint: ['kindreds://a,b:1'], ca }, {}, { ca: authority.certificate }],
    [{}, { KINDRED_ENDPOINT: 'kindreds://a,b:1' }, system],
    [{ cluster: 'list' }, {}, undefined],
    [{ cluster: 'one' }, {}, system],
    [{ cluster: 'one', endpoint: ['a:7400,b:1'] }, {}, system],
  ] as const) {
    const environment = { KINDRED_CLUSTERS: path, ...variables };
    const settings = await connectionSettings({ endpoint: [], ...flags }, environment);
    expect([settings.endpoints, settings.tls]).toEqual([['a:7400', 'b:1'], tls]);
    expect(await settings.secureClusterAt('a:7400')).toBe('one');
  }
});

test('kindreds:// verifies the node, and a URL with a secret is rejected without printing it', async () => {
  const port = await start();
  const url = `kindreds://${port.address}`;
  expect(await put(port, ['-e', url, '--ca', filesOf(alice).ca])).toMatchObject({ code: 0, err: '' });
  expect(await put(port, ['-e', url])).toMatchObject({ code: 1, err: expect.stringContaining('untrusted') });
  for (const endpoint of [`kindred://ann:hunter2@${port.address}`, `ann:hunter2@${port.address}`]) {
    const { code, err } = await put(port, ['-e', endpoint]);
    expect([code, err.includes('KINDRED_TOKEN'), err.includes('hunter2')]).toEqual([2, true, false]);
  }
});

test('a suggested command keeps each URL separate', () => {
  expect(clusterCommand({ endpoint: ['kindreds://a', 'b:1'] }, 'status')).toBe(
    'kindred status --endpoint kindreds://a --endpoint b:1',
  );
});

test('an invalid file is a usage error', async () => {
  const port = await start();
  const { ca, cert, key } = filesOf(alice);
  for (const [args, message] of [
    [['--cert', cert], /--cert and --key must be used together/],
    [['--ca', '/nowhere'], /--ca: ENOENT/],
    [['--ca', key], /--ca: .*PEM/],
  ] as const) {
    const result = await put(port, [...args]);
    expect(result.err).toMatch(message);
    expect(result.code).toBe(2);
  }
  expect(await put(port, ['--ca', ca])).toMatchObject({ code: 0 });
});

test('a TLS failure reports its cause', { tags: 'gate' }, async () => {
  const stranger = await TestAuthority.create();
  const { ca } = filesOf(alice);
  const foreign = filesOf(alice, stranger.certificate).ca;
  const expired = await authority.issue('node', 'n1', { from: -10, until: -1 });
  const early = await authority.issue('node', 'n1', { from: 1, until: 2 });
  const elsewhere = await authority.issue('node', 'n1', { hosts: ['n1.example.com'] });
  const plain = await startClientPort();
  cleanups.push(() => plain.stop());
  const cases: [ClientPort, string[], RegExp][] = [
    [await start(), [], /this port takes TLS only, but the connection is plaintext.*--ca/],
    [plain, ['--ca', ca], /the port uses plaintext instead of TLS: omit --ca/],
    [
      await start(),
      ['--ca', foreign],
      /the certificate of the node is signed by an untrusted certificate authority.*--ca/,
    ],
    [await start(), ['--ca', 'system'], /is signed by an untrusted certificate authority/],
    [await start({}, expired), ['--ca', ca], /the certificate of the node has expired/],
    [
      await start({}, early),
      ['--ca', ca],
      /the certificate of the node or its CA is not valid yet.*compare the clocks/,
    ],
    [await start({}, elsewhere), ['--ca', ca], /is for n1\.example\.com, not for 127\.0\.0\.1: connect with/],
    [
      await start({}, alice),
      ['--ca', ca],
      /was issued for another purpose: issue a node certificate with "kindred certs node/,
    ],
  ];
  for (const [port, args, message] of cases) {
    const result = await put(port, args);
    expect(result.err).toMatch(message);
    expect(result.err).toMatch(/NOT APPLIED/);
    expect(result.err).not.toMatch(/try again|is a node running/);
    expect(result.code).toBe(1);
    expect(port.coordination.writes).toBe(0);
  }
  // The TLS error takes precedence over another node being down.
  const port = await start({}, expired);
  const either = await put(port, ['--ca', ca, '-e', `${port.address},127.0.0.1:1`]);
  expect(either.err).toMatch(/the certificate of the node has expired/);
});
