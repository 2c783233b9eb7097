import { type ChildProcess, spawn } from 'node:child_process';
import { once } from 'node:events';
import { closeSync, existsSync, openSync } from 'node:fs';
import { fileURLToPath } from 'node:url';
import { expect, test } from 'vitest';
import { found, useScriptedNode } from '../../test/support/fakes/scripted-node.ts';

const MAIN = fileURLToPath(new URL('../main.ts', import.meta.url));
const { node } = useScriptedNode();

function kindred(args: readonly string[], output: number | 'pipe'): ChildProcess {
  const env = { ...process.env, KINDRED_ENDPOINT: node.endpoint };
  return spawn(process.execPath, [MAIN, ...args], { stdio: ['ignore', output, 'pipe'], env });
}

async function errorsOf(child: ChildProcess): Promise<string> {
  let text = '';
  for await (const chunk of child.stderr ?? []) text += String(chunk);
  return text;
}

// Writes to this device fail as on a full disk.
test.skipIf(!existsSync('/dev/full'))(
  'an answer that does not fit on the disk is an error of every command',
  async () => {
    node.responses.get = () => found('red');
    for (const args of [
      ['get', 'k'],
      ['put', 'k', 'v'],
      ['completion', 'bash'],
      ['server', '--print-config'],
      ['--help'],
    ]) {
      const full = openSync('/dev/full', 'w');
      const child = kindred(args, full);
      closeSync(full);
      const [errors, [code]] = await Promise.all([errorsOf(child), once(child, 'close')]);
      expect([args, code, errors]).toEqual([args, 6, expect.stringMatching(/could not be written .*ENOSPC/)]);
    }
  },
  60_000,
);

test('a command whose reader has gone ends silently, as other tools do', async () => {
  const child = kindred(['status', '--watch', '10ms', '--json'], 'pipe');
  const end = once(child, 'close');
  const errors = errorsOf(child);
  await once(child.stdout as NodeJS.ReadableStream, 'data');
  child.stdout?.destroy();
  expect([await end, await errors]).toEqual([[141, null], '']);
});

test('Ctrl-C during a write tells how to send it again', async () => {
  node.hangs = true;
  const child = kindred(['put', 'k', 'v'], 'pipe');
  const end = once(child, 'close');
  const errors = errorsOf(child);
  await expect.poll(() => node.asked.puts).toHaveLength(1);
  child.kill('SIGINT');
  const id = Buffer.from(node.asked.puts[0]?.options?.requestId ?? []).toString('hex');
  expect([await end, await errors]).toEqual([
    [null, 'SIGINT'],
    expect.stringContaining(`--request-id ${id}:`),
  ]);
});
