/**
 * Follows docs/operating/security.md to create certificates, start three nodes with TLS and connect to them. Also runs the grpcurl and
 * buf curl commands of access-control.md, which need TLS.
 *
 * @module-tag slow
 */

import { execFile } from 'node:child_process';
import { mkdtempSync, readFileSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { delimiter, join } from 'node:path';
import { promisify } from 'node:util';
import { expect, onTestFinished, test } from 'vitest';
import { parse } from 'yaml';
import { root } from '../../tools/command.ts';
import { startLocalNodes } from '../support/clusters/local-nodes.ts';
import { program } from '../support/clusters/program.ts';
import { runCommandLine } from '../support/fakes/scripted-node.ts';

const run = promisify(execFile);
const whoAmI = 'kindred.v1.AccessService/WhoAmI';
const pages = ['security.md', 'access-control.md']
  .map((name) => readFileSync(join(root, 'docs/operating', name), 'utf8'))
  .join('\n');

function commandsLike(pattern: RegExp): readonly string[] {
  return pages.split('\n').filter((line) => pattern.test(line));
}

test('the CLI, grpcurl and buf curl connect to a cluster that is secured as the page describes', async () => {
  const folder = mkdtempSync(join(tmpdir(), 'kindred-page-'));
  onTestFinished(() => rmSync(folder, { recursive: true }));
  const certs = join(folder, 'certs');
  let address = '';
  let token = '';
  const path = [join(root, 'node_modules/.bin'), process.env['PATH']].join(delimiter);
  const shell = async (line: string): Promise<string> => {
    const env = { ...process.env, PATH: path, KINDRED_TOKEN: token };
    const command = line
      .replace('10.0.0.1:7400', address)
      .replace(/^kindred/, `"${process.execPath}" "${program}"`);
    return (await run('sh', ['-ec', command], { cwd: folder, env })).stdout;
  };
  for (const command of commandsLike(/^kindred certs /)) await shell(command);

  const { tls } = parse((/^```yaml\n(.*?)^```/ms.exec(pages)?.[1] ?? '').replaceAll('/etc/kindred', certs));
  const cluster = await startLocalNodes(3, {
    cluster: { id: 'shop-eu', partitions: 64 },
    // The test's own clients use plaintext, and the commands with a token present no certificate.
    tls: { ...tls, clients: 'optional', client_certificates: 'optional' },
  });
  onTestFinished(() => cluster.stop());
  address = cluster.nodes[0]?.address ?? '';
  const [status = ''] = commandsLike(/^kindred status /);
  expect(await shell(status)).toMatch(/3 of 3 nodes up.*certificate/s);

  const kindred = async (line: string): Promise<string> => {
    const environment = { KINDRED_TOKEN: token };
    const { code, out, err } = await runCommandLine(address, line.split(' '), { environment });
    expect([code, err]).toEqual([0, '']);
    return out.trim();
  };
  await kindred('access identity alice --role admin');
  token = await kindred('token create alice');
  await kindred('access mode enforce');

  const commands = commandsLike(/^(grpcurl|buf curl) /);
  const hasGrpcurl = await run('grpcurl', ['--version']).then(
    () => true,
    () => false,
  );
  if (!hasGrpcurl) process.stderr.write('skipping grpcurl, which is not installed\n');
  expect(commands).toHaveLength(4);
  for (const [index, command] of commands.entries()) {
    if (command.startsWith('grpcurl') && !hasGrpcurl) continue;
    expect(JSON.parse(await shell(command))).toMatchObject({ identity: 'alice', roles: ['admin'] });
    const call = (method: string, message: object): Promise<string> => {
      const flags = `$1 -d '${JSON.stringify(message)}'`;
      const methodCommand = command.replace(whoAmI, `kindred.v1.KeyValueService/${method}`);
      return shell(methodCommand.replace(/^(grpcurl|buf curl)/, flags));
    };
    const name = { key: Buffer.from(`k${index}`).toString('base64') };
    const value = { data: Buffer.from('hello').toString('base64') };
    await call('Put', { key: name, value });
    expect(JSON.parse(await call('Get', { key: name }))).toMatchObject({ versions: [{ value }] });
    const unauthenticated = command.replace(/ (-H "[^"]*"|--?cert \S+ --?key \S+)/, '');
    await expect(
      shell(unauthenticated.replace(whoAmI, 'kindred.v1.AccessService/GetAccess')),
    ).rejects.toThrow(/authentication is required/);
  }
});
