/**
 * Profiles, private certificate authorities and proxies.
 *
 * @module-tag gate
 */

import { mkdtempSync, rmSync, writeFileSync } from 'node:fs';
import { createServer } from 'node:http';
import { createServer as createTlsServer } from 'node:https';
import { connect } from 'node:net';
import { devNull, tmpdir } from 'node:os';
import { join } from 'node:path';
import { afterAll, expect, onTestFinished, test } from 'vitest';
import { failure, serve, success, testStore } from '../../../test/support/fakes/scripted-s3.ts';
import { type IssueTestOptions, TestAuthority } from '../../../test/support/tls/test-authority.ts';
import { readAwsProfile } from './aws-profile.ts';
import { s3Connection } from './s3-connection.ts';
import { proxySettings } from './s3-proxy.ts';

const directory = mkdtempSync(join(tmpdir(), 'kindred-s3-'));
afterAll(() => rmSync(directory, { recursive: true }));
const authority = await TestAuthority.create();
const bundle = file('ca.pem', authority.certificate);
/** The SDK chooses another agent for uploads of this size. */
const large = Buffer.alloc(2 * 1024 * 1024);

function file(name: string, text: string): string {
  writeFileSync(join(directory, name), text);
  return join(directory, name);
}

async function tlsServer(options?: IssueTestOptions) {
  const { certificate, key } = await authority.issue('node', 's3', options);
  const server = await serve(createTlsServer({ cert: certificate, key }), success());
  return { ...server, environment: { AWS_ENDPOINT_URL: `https://127.0.0.1:${server.port}` } };
}

/** Responds to each CONNECT with the next status, and tunnels only to `targetPort`. */
async function tunnelingProxy(targetPort: number, ...statuses: number[]) {
  const logins: (string | undefined)[] = [];
  const server = createServer().on('connect', (request, socket) => {
    const status = statuses[logins.push(request.headers['proxy-authorization']) - 1] ?? statuses.at(-1);
    onTestFinished(() => void socket.destroy());
    socket.on('error', () => socket.destroy()).write(`HTTP/1.1 ${status} Status\r\n\r\n`);
    if (status !== 200) return void socket.end();
    const target = connect(targetPort, '127.0.0.1').on('error', () => socket.destroy());
    socket
      .on('close', () => target.destroy())
      .pipe(target)
      .pipe(socket);
  });
  return { logins, address: `127.0.0.1:${(await serve(server)).port}` };
}

const config = `\ufeff[default]
region = eu-west-1
[profile garage] # A comment
endpoint_url = https://garage.example.com ; Another one
region=garage
[profile nested]\r
services = local\r
endpoint_url = https://other.example.com\r
s3 =\r
  addressing_style = virtual\r
region = nested\r
[services local]
sts =
  endpoint_url = https://sts.example.com
s3 =
  endpoint_url = https://s3.example.com
`;

test.each([
  [{}, undefined, 'eu-west-1', undefined],
  [{ AWS_PROFILE: 'garage' }, 'https://garage.example.com', 'garage', true],
  [{ AWS_PROFILE: 'garage', AWS_REGION: 'auto' }, 'https://garage.example.com', 'auto', true],
  [{ AWS_PROFILE: 'garage', AWS_IGNORE_CONFIGURED_ENDPOINT_URLS: 'true' }, undefined, 'garage', undefined],
  [
    { AWS_ENDPOINT_URL: 'http://minio', AWS_IGNORE_CONFIGURED_ENDPOINT_URLS: 'true' },
    undefined,
    'eu-west-1',
    undefined,
  ],
  [{ AWS_PROFILE: 'nested' }, 'https://s3.example.com', 'nested', false],
  [{ AWS_PROFILE: 'nested', AWS_ENDPOINT_URL: 'http://minio' }, 'http://minio', 'us-east-1', true],
])('chooses the server with a profile and %o', async (variables, ...expected) => {
  const environment = { HOME: devNull, AWS_CONFIG_FILE: file('config', config), ...variables };
  const profile = await readAwsProfile(environment);
  const { endpoint, region, forcePathStyle } = s3Connection(
    environment,
    profile,
    'acme',
    expect.unreachable,
  ).config;
  expect([endpoint, region, forcePathStyle]).toEqual(expected);
});

test.each(['büro', 'missing'])(
  'a backup never goes to AWS because the profile %s is unreadable',
  async (name) => {
    const AWS_CONFIG_FILE = file('config', '[profile büro]\nendpoint_url = https://garage.example.com');
    const AWS_SHARED_CREDENTIALS_FILE = file('credentials', '[büro]\naws_access_key_id = a');
    const environment = { HOME: devNull, AWS_CONFIG_FILE, AWS_SHARED_CREDENTIALS_FILE, AWS_PROFILE: name };
    await expect(readAwsProfile(environment)).rejects.toThrow(`cannot read the profile "${name}"`);
    await expect(readAwsProfile({ ...environment, AWS_ENDPOINT_URL: 'http://minio' })).resolves.toBeDefined();
  },
);

test("uses a profile's endpoint, region and CA bundle", async () => {
  const { environment, requests, headers } = await tlsServer();
  const profile = `[default]\nendpoint_url = ${environment.AWS_ENDPOINT_URL}\nregion = garage\nca_bundle = ${bundle}`;
  const read = await readAwsProfile({ HOME: devNull, AWS_CONFIG_FILE: file('config', profile) });
  await testStore({}, 'acme', read).store.delete('a');
  expect(requests).toEqual([expect.stringContaining('DELETE /acme/shop/a')]);
  expect(headers[0]?.authorization).toContain('/garage/s3/');
});

test('trusts the authorities in AWS_CA_BUNDLE, even if the file is indented and has Windows line endings', async () => {
  const { environment, requests } = await tlsServer();
  const AWS_CA_BUNDLE = file('pasted.pem', `\ufeff${authority.certificate.replaceAll('\n', '\r\n  ')}`);
  await testStore({ ...environment, AWS_CA_BUNDLE }).store.put('a', large);
  expect(requests).toHaveLength(1);
});

test.each([
  [{}, '', /is not trusted. Set AWS_CA_BUNDLE/],
  [{ hosts: ['other'] }, bundle, /is for another host/],
  [{ from: -9, until: -1 }, bundle, /has expired.* Renew it/],
])('explains a rejected certificate: %o', async (options, AWS_CA_BUNDLE, message) => {
  const { environment } = await tlsServer(options);
  const { store, delaysMs } = testStore({ ...environment, AWS_CA_BUNDLE });
  await expect(store.get('a')).rejects.toThrow(message);
  expect(delaysMs).toEqual([]);
});

test('explains an https URL whose port lacks TLS', async () => {
  const { port } = await serve(createServer());
  const { store } = testStore({ AWS_ENDPOINT_URL: `https://127.0.0.1:${port}` });
  await expect(store.get('a')).rejects.toThrow("doesn't use TLS");
});

test.each([
  [join(directory, 'missing.pem'), /^AWS_CA_BUNDLE is ignored: ENOENT/],
  [
    file('cut.pem', authority.certificate.slice(0, 200)),
    /^AWS_CA_BUNDLE is ignored: .*not written completely/,
  ],
])('reports an invalid bundle, and still checks certificates: %#', async (AWS_CA_BUNDLE, message) => {
  const { environment } = await tlsServer();
  const { store, notes } = testStore({ ...environment, AWS_CA_BUNDLE });
  expect(notes).toEqual([expect.stringMatching(message)]);
  await expect(store.get('a')).rejects.toThrow('is not trusted');
});

test("rejects a profile's endpoint that is not a URL", () => {
  expect(() => testStore({}, 'acme', { endpoint_url: 'minio:9000' })).toThrow('endpoint_url must be a URL');
});

test('tunnels through https_proxy with its credentials, and retries when the proxy fails', async () => {
  const { environment, port, requests } = await tlsServer();
  const { address, logins } = await tunnelingProxy(port, 503, 200);
  const { store } = testStore({
    ...environment,
    AWS_CA_BUNDLE: bundle,
    HTTPS_PROXY: `http://ann:a%40b%@${address}`,
  });
  await store.put('a', large);
  expect([requests.length, logins]).toEqual([1, Array(2).fill(`Basic ${btoa('ann:a@b%')}`)]);
});

test.each([
  [407, /The proxy http:\S+ requires a valid user name and password.* no_proxy/],
  [403, /403.* Check the proxy http:\S+, or add the server to no_proxy/],
])('explains the status %i of a proxy, without its password', async (status, message) => {
  const { environment, port } = await tlsServer();
  const { address, logins } = await tunnelingProxy(port, status);
  const { store } = testStore({ ...environment, https_proxy: `http://ann:hunter2@${address}` });
  const error = await store.get('a').catch((error) => error);
  expect(error.message).toMatch(message);
  expect([error.message.includes('hunter2'), logins.length]).toEqual([false, 1]);
});

test.each([
  ['', 'proxy'],
  ['example.com, 10.0.0.0/8,127.0.0.1:1', 'proxy'],
  ['localhost, 127.0.0.1', 'server'],
  ['127.0.0.0/8', 'server'],
  ['*', 'server'],
])('with http_proxy and no_proxy="%s", a request goes to the %s', async (no_proxy, receiver) => {
  const server = await serve(createServer(), success('server'));
  const proxy = await serve(createServer(), success('proxy'));
  const AWS_ENDPOINT_URL = `http://127.0.0.1:${server.port}`;
  const { store } = testStore({ AWS_ENDPOINT_URL, http_proxy: `127.0.0.1:${proxy.port}`, no_proxy });
  expect(Buffer.from((await store.get('a')) ?? []).toString()).toBe(receiver);
});

test('moves the bucket into the host name if the server asks for that', async () => {
  const rejection = failure(403, 'SecondLevelDomainForbidden');
  const { port, headers } = await serve(createServer(), rejection, success(), rejection);
  const host = `localhost:${port}`;
  // The server is its own proxy, so that the bucket's host name needs no lookup.
  const { store } = testStore({ AWS_ENDPOINT_URL: `http://${host}`, http_proxy: `127.0.0.1:${port}` });
  await store.get('a');
  await expect(store.get('a')).rejects.toThrow('SecondLevelDomainForbidden');
  expect(headers.map((sent) => sent.host)).toEqual([host, `acme.${host}`, `acme.${host}`]);
});

test("blames the proxy instead of the credentials for the proxy's own error page", async () => {
  const server = await serve(createServer(), success());
  const proxy = await serve(createServer(), (response) =>
    response.writeHead(403).end('<html>Blocked<br></html>'),
  );
  const { store } = testStore({
    AWS_ENDPOINT_URL: `http://127.0.0.1:${server.port}`,
    http_proxy: `http://127.0.0.1:${proxy.port}`,
  });
  await expect(store.get('a')).rejects.toThrow(/HTTP 403.* Check the proxy/);
});

test.each([
  ['amazonaws.com', undefined],
  ['*.AmazonAWS.com', undefined],
  ['.s3.us-east-1.amazonaws.com', undefined],
  ['aws.com', 'http://proxy:3128'],
])('no_proxy=%s applies to whole domains', (NO_PROXY, proxy) => {
  const environment = { HOME: devNull, https_proxy: 'proxy:3128', NO_PROXY };
  expect(s3Connection(environment, {}, 'acme', expect.unreachable).proxy).toBe(proxy);
});

test.each([
  ['socks5://ann:hunter2@proxy', '24.5.0', 'it is not a URL such as http://proxy.example.com:3128'],
  ['http://proxy', '22.18.0', 'proxies require Node.js 22.21, 24.5 or later'],
])('does not bypass the proxy %s on Node.js %s', (https_proxy, version, reason) => {
  const server = new URL('https://s3.example.com');
  expect(() => proxySettings({ https_proxy }, server, version)).toThrow(
    `https_proxy can't be used, because ${reason}. To connect directly, unset it, or add s3.example.com to no_proxy`,
  );
  expect(proxySettings({ https_proxy, no_proxy: 's3.example.com' }, server, version)).toEqual({});
});
