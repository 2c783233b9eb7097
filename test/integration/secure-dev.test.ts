/**
 * The commands that `kindred dev --secure` prints work verbatim, and nodes join over TLS.
 *
 * @module-tag slow
 */

import { execFile } from 'node:child_process';
import { mkdtempSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { promisify } from 'node:util';
import { expect, onTestFinished, test } from 'vitest';
import { freePortBase } from '../../tools/free-ports.ts';
import { program } from '../support/clusters/program.ts';
import { quickFlags } from '../support/clusters/real-cluster.ts';
import { Conversation } from '../support/docs/conversation.ts';
import { RawConnection, send } from '../support/http/http-client.ts';

const run = promisify(execFile);

test('the printed commands work against a secure cluster, and a new node joins it', async () => {
  const folder = mkdtempSync(join(tmpdir(), 'kindred secure-'));
  onTestFinished(() => rmSync(folder, { recursive: true, force: true }));
  const portBase = await freePortBase(4);
  const args = ['dev', '--secure', '--nodes', '2', '--commands', '--engine', 'memory'];
  const more = ['--data', join(folder, 'data'), '--port-base', String(portBase), ...quickFlags];
  const dev = new Conversation(process.execPath, [program, ...args, ...more], { NO_COLOR: '1' });
  onTestFinished(() => dev.end('SIGTERM'));
  await dev.until((line) => line.startsWith('Try these in another terminal'), 0);
  const from = dev.lines.findIndex((line) => line.startsWith('Try these in another terminal'));
  const printed = await dev.until((line) => line.startsWith('Here:'), from + 1);
  const lines = printed.map((line) => line.trim()).filter((line) => line !== '');
  const shell = async (...commands: readonly string[]): Promise<string> => {
    const text = commands.join('\n').replaceAll('npx kindred', `"${process.execPath}" "${program}"`);
    const { KINDRED_ENDPOINT: _, ...env } = process.env;
    return (await run('sh', ['-ec', text], { env })).stdout;
  };
  const [exported, putAndGet, grpcurl, status, curl] = lines as [string, string, string, string, string];
  expect(lines).toHaveLength(5);
  expect(await shell(exported, putAndGet)).toMatch(/hello$/);
  expect(await shell(exported, status)).toMatch(/2 of 2 nodes up(.|\n)*certificate(.|\n)*36[45]d/);
  expect(grpcurl).toMatch(/^grpcurl -cacert '.*ca\.crt' -cert .* -key .* -d /);
  if (await run('grpcurl', ['--version']).catch(() => undefined)) await shell(grpcurl);
  expect(curl).toMatch(/^curl .* --cacert .* https:/);
  // A client without a certificate is rejected.
  await expect(shell(`npx kindred get greeting -e 127.0.0.1:${portBase}`)).rejects.toThrow(/takes TLS only/);

  // The console presents the client certificate only for a browser that has opened the printed link, which works once.
  const link = /Open the console: (\S+)/.exec(dev.lines.join('\n'))?.[1] as string;
  const greeting = new URL('/v1/buckets/default/keys/greeting', link);
  const state = new URL('/playground/state', link);
  for (const url of [greeting, state, new URL('/sign-in/guess', link)])
    expect((await fetch(url)).status).toBe(403);
  const signedIn = await fetch(link, { redirect: 'manual' });
  // A browser would send a cookie to every other port of this host.
  expect(signedIn.headers.has('set-cookie')).toBe(false);
  const headers = { 'kindred-session': /[0-9a-f]{32}/.exec(await signedIn.text())?.[0] as string };
  // Connections that never sign in don't lock out the browser.
  const idle = Array.from({ length: 300 }, () => new RawConnection(Number(greeting.port)));
  await Promise.race(idle.map(({ closed }) => closed));
  expect(await send(Number(greeting.port), greeting.pathname, { headers })).toMatchObject({ text: 'hello' });
  for (const { socket } of idle) socket.destroy();
  expect(await (await fetch(state, { headers })).json()).toMatchObject({ kind: 'state' });
  expect((await fetch(link, { redirect: 'manual' })).status).toBe(403);
  await dev.until((line) => line.includes('To sign in another, open: http'), from);

  const joinsFrom = dev.lines.length;
  dev.say('add');
  await dev.until((line) => /n3 holds \d+ % of the keys/.test(line), joinsFrom);
  expect(await shell(exported, status)).toMatch(/3 of 3 nodes up/);
});
