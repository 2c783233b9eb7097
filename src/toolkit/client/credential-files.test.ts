/** Token, certificate and clusters files as users save and rotate them. */

import { execFile } from 'node:child_process';
import { createPrivateKey } from 'node:crypto';
import { rmSync, truncateSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { promisify } from 'node:util';
import { createServer, ServerError, Status } from 'nice-grpc';
import { afterAll, beforeAll, expect, onTestFinished, test } from 'vitest';
import { skipDelays } from '../../../test/support/fakes/process-clock.ts';
import { type CommandResult, runCommandLine } from '../../../test/support/fakes/scripted-node.ts';
import {
  type SecureClientPort,
  startSecureClientPort,
} from '../../../test/support/tls/secure-client-port.ts';
import { TestAuthority, TestCredentials } from '../../../test/support/tls/test-authority.ts';
import { chainCertificate, pemVariants } from '../../../test/support/tls/test-chain.ts';
import { WatchResponse, WatchServiceDefinition } from '../../gen/kindred/v1/watch.ts';
import type { KeyPair } from '../../tls/issue-certificate.ts';
import { mainPath } from '../main-path.ts';
import { tokenSource } from './token-source.ts';

const scratch = new TestCredentials();
let authority: TestAuthority;
let alice: KeyPair;
let port: SecureClientPort;
beforeAll(async () => {
  authority = await TestAuthority.create();
  alice = await authority.issue('client', 'alice');
  port = await startSecureClientPort(authority, { certificates: 'optional' });
});
afterAll(async () => {
  await port.stop();
  scratch.remove();
});

function file(name: string, content: string | Buffer): string {
  const path = join(scratch.folder, name);
  writeFileSync(path, content);
  return path;
}

const put = (args: string[], environment: Record<string, string> = {}): Promise<CommandResult> =>
  runCommandLine(port.address, ['put', 'k', 'v', ...args], { environment });
const usageError = (message: RegExp): object => ({ code: 2, err: expect.stringMatching(message) });
const benchPipeline = ['bench', '--duration', '50ms', '--pipeline'];

test.each(pemVariants)('PEM files are read: %s', async (_, save) => {
  const files = { ca: authority.certificate, cert: alice.certificate, key: alice.key };
  const flags = Object.entries(files).flatMap(([name, pem]) => [`--${name}`, file(name, save(pem))]);
  expect(await put(flags)).toMatchObject({ code: 0, err: '' });
});

test('reports an invalid client key', async () => {
  const withKey = (key: string | Buffer): Promise<CommandResult> =>
    put(['--cert', file('alice.crt', alice.certificate), '--key', file('some.key', key)]);
  const format = { type: 'pkcs8', format: 'pem', cipher: 'aes-256-cbc', passphrase: 'secret' } as const;
  expect(await withKey(createPrivateKey(alice.key).export(format))).toMatchObject(
    usageError(/--key: .*some\.key is protected by a passphrase/),
  );
  expect(await withKey((await authority.issue('client', 'ben')).key)).toMatchObject(
    usageError(/--key: .*some\.key does not belong to .*alice\.crt/),
  );
});

test('unary calls and streams trust an intermediate without its root', async () => {
  const issuer = await chainCertificate('issuing', { issuer: await chainCertificate('root') });
  const own = await chainCertificate('n1', { issuer, usages: ['serverAuth'] });
  const other = await startSecureClientPort(authority, {}, {}, own);
  onTestFinished(() => other.stop());
  for (const command of [['put', 'k', 'v'], benchPipeline]) {
    const result = await runCommandLine(other.address, [...command, '--ca', file('ca', issuer.certificate)]);
    expect(result.code, result.err).toBe(0);
  }
});

test('a stream checks the certificate against the IP address', async () => {
  const own = await authority.issue('node', 'n1', { hosts: ['localhost'] });
  const other = await startSecureClientPort(authority, {}, {}, own);
  onTestFinished(() => other.stop());
  const result = await runCommandLine(other.address, [
    ...benchPipeline,
    '--ca',
    file('ca', authority.certificate),
  ]);
  expect(result.err).toContain('is for localhost, not for 127.0.0.1');
});

// SSL_CERT_FILE selects the trust store only on Linux, and Node reads it once per process.
test.runIf(process.platform === 'linux')(
  '--ca system uses the trust store of the machine, and an IP address is not sent as the server name',
  { tags: 'gate' },
  async () => {
    const env = { SSL_CERT_FILE: file('system.crt', authority.certificate) };
    const args = [mainPath, ...benchPipeline, '-e', port.address, '--ca', 'system'];
    const { stderr } = await promisify(execFile)(process.execPath, args, { env });
    // Node 24 warns about what later versions reject.
    expect(stderr).not.toContain('DEP0123');
  },
);

test('a huge file is rejected by its size', async () => {
  const huge = file('huge', '');
  truncateSync(huge, 2 ** 31);
  for (const args of [
    ['--ca', huge],
    ['--token', `@${huge}`],
  ]) {
    expect(await put(args)).toMatchObject(usageError(/huge is larger than 4 MiB/));
  }
});

test('reads a UTF-16 token file, and reports invalid contents', () => {
  expect(tokenSource(`@${file('token', Buffer.from('\ufeffabc\r\n', 'utf16le'))}`)()).toBe('abc');
  expect(() => tokenSource(`@${file('token', 'abc\ndef\n')}`)).toThrow('contains several lines');
  expect(() => tokenSource(`@${file('token', Buffer.from('abcé', 'latin1'))}`)).toThrow(
    'token:1: the text is not valid UTF-8',
  );
  expect(() => tokenSource(`@${file('token', '\n')}`)).toThrow('token is empty');
  expect(() => tokenSource(file('ops.token', 'abc'))).toThrow(/use --token '@.*ops\.token/);
});

test('the last token stays in use while its file is being replaced', () => {
  const path = file('token', 'first');
  const token = tokenSource(`@${path}`);
  rmSync(path);
  expect(token()).toBe('first');
  file('token', '');
  expect(token()).toBe('first');
  file('token', 'second');
  expect(token()).toBe('second');
});

test('a watch resumes with a rotated token, and ends if there is no new one', async () => {
  skipDelays(500);
  const path = file('token', 'first');
  const calls: string[] = [];
  const server = createServer();
  server.add(WatchServiceDefinition, {
    async *watch({ resumeToken }, { metadata }) {
      calls.push(`${metadata.get('authorization')} from ${resumeToken.join()}`);
      yield WatchResponse.create({ resumeToken: Uint8Array.of(calls.length) });
      file('token', 'second');
      throw new ServerError(Status.UNAUTHENTICATED, 'the token has expired');
    },
  });
  const address = `127.0.0.1:${await server.listen('127.0.0.1:0')}`;
  onTestFinished(() => server.forceShutdown());
  const result = await runCommandLine(address, ['watch', '--token', `@${path}`]);
  expect(calls).toEqual(['Bearer first from ', 'Bearer second from 1']);
  expect(result).toMatchObject({ code: 1, err: expect.stringContaining('the token has expired') });
});

test('reads a UTF-16 clusters file, and reports invalid contents', async () => {
  const ca = file('ca', authority.certificate);
  const text = `default: dev\nclusters:\n  dev:\n    endpoints: [${port.address}]\n    ca: ${ca}\n`;
  const using = (path: string): Promise<CommandResult> =>
    put([], { KINDRED_CLUSTERS: path, KINDRED_ENDPOINT: '' });
  expect(await using(file('c.yaml', Buffer.from(`\ufeff${text}`, 'utf16le')))).toMatchObject({ code: 0 });
  expect(await using(file('c.yaml', text.replace(': dev', ':\u00a0dev')))).toMatchObject(
    usageError(/c\.yaml:1: .*U\+00A0/),
  );
  expect(await using(join(scratch.folder, 'typo.yaml'))).toMatchObject(
    usageError(/KINDRED_CLUSTERS is set to .*typo\.yaml, which does not exist/),
  );
  expect(await using(file('c.yaml', ''))).toMatchObject(usageError(/c\.yaml is empty/));
  const plain = await put(['-e', port.address], { KINDRED_CLUSTERS: file('c.yaml', text) });
  expect(plain.err).toMatch(/takes TLS only.*add --cluster dev/);
});
