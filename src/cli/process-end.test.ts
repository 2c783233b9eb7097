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
  'every command fails if its output does not fit on the disk',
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
      expect([args, code, errors]).toEqual([
        args,
        6,
        expect.stringMatching(/cannot write the result .*ENOSPC/),
      ]);
    }
  },
  60_000,
);

test('a command exits silently if its reader closes the pipe', async () => {
  const child = kindred(['status', '--watch', '10ms', '--json'], 'pipe');
  const end = once(child, 'close');
  const errors = errorsOf(child);
  await once(child.stdout as NodeJS.ReadableStream, 'data');
  child.stdout?.destroy();
  expect([await end, await errors]).toEqual([[141, null], '']);
});

test('Ctrl-C during a write prints how to retry it', async () => {
  node.hangs = true;
  const child = kindred(['put', 'k', 'v'], 'pipe');
  const end = once(child, 'close');
  const errors = errorsOf(child);
  await expect.poll(() => node.asked.puts).toHaveLength(1);
  child.kill('SIGINT');
  const id = Buffer.from(node.asked.puts[0]?.options?.requestId ?? []).toString('hex');
  expect([await end, await errors]).toEqual([
    [null, 'SIGINT'],
    expect.stringContaining(`--request-id ${id},`),
  ]);
});
