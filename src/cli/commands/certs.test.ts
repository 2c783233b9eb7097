import { createPrivateKey, X509Certificate } from 'node:crypto';
import { mkdtempSync, readdirSync, readFileSync, rmSync, statSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { afterEach, beforeEach, expect, onTestFinished, test, vi } from 'vitest';
import { useScriptedNode } from '../../../test/support/fakes/scripted-node.ts';
import { WorkDirectory } from '../../toolkit/work-directory.ts';

const { run } = useScriptedNode();

let folder: string;
beforeEach(() => {
  folder = join(mkdtempSync(join(tmpdir(), 'kindred-certs-')), 'made');
});
afterEach(() => rmSync(join(folder, '..'), { recursive: true, force: true }));

const certs = (...args: string[]) => run(['certs', ...args, '--folder', folder]);
const read = (name: string): X509Certificate => new X509Certificate(readFileSync(join(folder, name)));

test('the CA signs node and client certificates, and only the owner can read the files', async () => {
  expect((await certs('init', '--cluster-id', 'shop')).out).toMatch(
    /ca\.crt: CA certificate of cluster shop/,
  );
  expect((await certs('node', 'n1', '--host', '10.0.0.1', '--host', 'n1.example.com')).code).toBe(0);
  expect((await certs('client', 'Alice.B')).out).toMatch(/client Alice\.B of cluster shop/);
  const authority = read('ca.crt');
  const node = read('n1.crt');
  const client = read('Alice.B.crt');
  for (const certificate of [node, client]) {
    expect(certificate.verify(authority.publicKey)).toBe(true);
    expect(certificate.checkIssued(authority)).toBe(true);
    expect(certificate.ca).toBe(false);
  }
  expect(node.subjectAltName).toContain('URI:kindred://shop/node/n1');
  for (const host of ['n1', 'n1.example.com', 'localhost']) expect(node.checkHost(host)).toBe(host);
  expect(node.checkIP('10.0.0.1')).toBe('10.0.0.1');
  expect(client.subjectAltName).toBe('URI:kindred://shop/client/Alice.B');
  expect(node.keyUsage).toHaveLength(2);
  expect(client.keyUsage).toHaveLength(1);
  expect(readdirSync(folder)).toHaveLength(6);
  // Windows has no file modes.
  if (process.platform === 'win32') return;
  for (const name of readdirSync(folder)) expect(statSync(join(folder, name)).mode & 0o777).toBe(0o600);
  expect(statSync(folder).mode & 0o777).toBe(0o700);
});

test('nothing is replaced without --force, and a node keeps its hosts', async () => {
  await certs('init');
  await certs('node', 'n1', '--host', '10.0.0.1', '--host', 'fd00::1');
  const before = readFileSync(join(folder, 'n1.crt'), 'utf8');
  expect(await certs('node', 'n1')).toMatchObject({
    code: 2,
    err: expect.stringContaining('--force replaces it'),
  });
  expect(await certs('init')).toMatchObject({ code: 2, err: expect.stringContaining('--force replaces it') });
  expect(readFileSync(join(folder, 'n1.crt'), 'utf8')).toBe(before);
  expect(await certs('node', 'n1', '--force')).toMatchObject({
    code: 0,
    out: expect.stringContaining('for localhost, 127.0.0.1, ::1, n1, 10.0.0.1, fd00::1, valid until'),
  });
  expect(readFileSync(join(folder, 'n1.crt'), 'utf8')).not.toBe(before);
});

test('no certificate outlives its CA', async () => {
  await certs('init', '--days', '10');
  await certs('client', 'alice', '--days', '365');
  expect(read('alice.crt').validTo).toBe(read('ca.crt').validTo);
});

test.each([
  [['node', 'N1'], /the node ID is "N1", but must be/],
  [['node', 'n1', '--host', 'https://n1'], /--host "https:\/\/n1" must be a host name/],
  [['client', 'a b'], /the client name must be/],
  [['client', 'ca'], /"ca" is reserved for the CA/],
  [['client', 'alice', '--days', '40000'], /at most 36500/],
  [['client', 'alice'], /has no CA: create one with "kindred certs init --cluster-id ID"/],
])('a usage error includes advice: %j', async (args, message) => {
  const result = await certs(...args);
  expect(result.err).toMatch(message);
  expect(result.code).toBe(2);
});

test('fails if the directory is not writable', async () => {
  writeFileSync(folder, 'a file');
  const result = await certs('init');
  expect(result.code).toBe(1);
  expect(result.err).toMatch(/^error: E/);
});

test('of two commands that create a CA at the same time, only one succeeds', async () => {
  const runs = await Promise.all(['shop', 'bank'].map((id) => certs('init', '--cluster-id', id)));
  expect(runs.map(({ code }) => code).sort()).toEqual([0, 2]);
});

test('a command that fences another between its key and its certificate completes the CA', async () => {
  const { use } = WorkDirectory;
  const [keyPublished, secondEnded] = [Promise.withResolvers<void>(), Promise.withResolvers<void>()];
  const spy = vi.spyOn(WorkDirectory, 'use');
  onTestFinished(() => spy.mockRestore());
  const bothStarted = Promise.withResolvers<void>();
  spy.mockImplementationOnce(async (options, work) => {
    await bothStarted.promise;
    return await use(options, (directory) => {
      const publish = directory.publish.bind(directory);
      directory.publish = async (name) => {
        await publish(name);
        keyPublished.resolve();
        await secondEnded.promise;
      };
      return work(directory);
    });
  });
  spy.mockImplementationOnce(async (options, work) => {
    bothStarted.resolve();
    await keyPublished.promise;
    return await use(options, work).finally(secondEnded.resolve);
  });
  const runs = await Promise.all(['shop', 'bank'].map((id) => certs('init', '--cluster-id', id)));
  expect(runs.map(({ code }) => code).sort()).toEqual([0, 2]);
  expect(read('ca.crt').checkPrivateKey(createPrivateKey(readFileSync(join(folder, 'ca.key'))))).toBe(true);
});

test('init --config certifies every machine of the file, and an administrator', async () => {
  const file = join(folder, '..', 'shop.yaml');
  const members = '[{ id: a, host: 10.0.0.1, shards: 2 }, { id: b, host: b.example.com }]';
  writeFileSync(file, `cluster: { id: shop }\nmembers: ${members}\n`);
  expect((await certs('init', '--config', `${file}.missing`)).err).toMatch(/^error: .*cannot be read/s);
  expect((await certs('init', '--config', file)).code).toBe(0);
  expect(
    readdirSync(folder)
      .filter((name) => name.endsWith('.crt'))
      .sort(),
  ).toEqual(['a.crt', 'admin.crt', 'b.crt', 'ca.crt']);
  expect(read('a.crt').subjectAltName).toContain('URI:kindred://shop/node/a');
  expect(read('a.crt').checkIP('10.0.0.1')).toBe('10.0.0.1');
  expect(read('b.crt').checkHost('b.example.com')).toBe('b.example.com');
  expect(read('admin.crt').subjectAltName).toBe('URI:kindred://shop/client/admin');
  expect(read('admin.crt').validToDate.getTime()).toBeLessThan(read('ca.crt').validToDate.getTime());
});
