// @module-tag gate

/** Ctrl-C while an import reads from a pipe that stays open, or whose writer the same Ctrl-C kills. */

import { PassThrough } from 'node:stream';
import { afterAll, afterEach, beforeAll, expect, test, vi } from 'vitest';
import { type LocalNodes, startLocalNodes } from '../../test/support/clusters/local-nodes.ts';
import { runCommandLine } from '../../test/support/fakes/scripted-node.ts';
import { runKindred } from '../cli/program.ts';

let cluster: LocalNodes;
let endpoint: string;

beforeAll(async () => {
  cluster = await startLocalNodes(3);
  endpoint = cluster.nodes[0]?.address as string;
});
afterAll(() => cluster?.stop());
afterEach(() => void vi.restoreAllMocks());

const patient = { timeout: 30_000 };
/** Enough text for the import to detect the format and start. */
const rows = (prefix: string): string =>
  `key,value\n${Array.from({ length: 100 }, (_, n) => `${prefix}${n},${'v'.repeat(1000)}\n`).join('')}`;

function startImport(input: string): { stdin: PassThrough; err: () => string; code: Promise<number> } {
  const stdin = new PassThrough();
  stdin.write(input);
  let err = '';
  const terminal = {
    stdin,
    out: () => {},
    err: (text: string) => {
      err += text;
    },
    outIsTerminal: true,
    errIsTerminal: true,
    columns: 100,
    environment: { KINDRED_ENDPOINT: endpoint },
  };
  return { stdin, err: () => err, code: runKindred(['import'], terminal, { version: '1.2.3' }) };
}

test('an import says that it waits for its first rows, and that Ctrl-C imported none', async () => {
  const kill = vi.spyOn(process, 'kill').mockReturnValue(true);
  const { stdin, err, code } = startImport('');
  await expect.poll(err, patient).toContain('waiting for standard input');
  process.emit('SIGINT');
  expect(err()).toContain('interrupted: nothing was imported');
  expect(kill).toHaveBeenCalledWith(process.pid, 'SIGINT');
  stdin.end();
  await code;
});

test('the progress line catches up while the pipe is idle', async () => {
  const { stdin, err, code } = startImport(rows('idle'));
  await expect.poll(err, patient).toContain('100 rows, ');
  stdin.end();
  expect(await code).toBe(0);
});

test('a row that Ctrl-C cut off is neither stored nor skipped', async () => {
  const { stdin, err, code } = startImport(`${rows('whole')}cut,hal`);
  await expect
    .poll(async () => (await runCommandLine(endpoint, ['count', '--prefix', 'whole'])).out, patient)
    .toMatch(/^100\b/);
  // The event loop can report the end of the pipe before the signal.
  stdin.once('end', () => setImmediate(() => process.emit('SIGINT'))).end();
  expect([await code, err()]).toEqual([1, expect.stringContaining('--skip 100 ')]);
  expect((await runCommandLine(endpoint, ['get', 'cut'])).code).toBe(4);
});

test('Ctrl-C ends an import that waits for more records of an export', async () => {
  await runCommandLine(endpoint, ['import'], { input: rows('record') });
  const { out } = await runCommandLine(endpoint, ['export', '--prefix', 'record']);
  const listeners = process.listenerCount('SIGINT');
  const { err, code } = startImport(out.slice(0, -1000));
  // An import adds a second listener once it catches Ctrl-C.
  await expect.poll(() => process.listenerCount('SIGINT'), patient).toBe(listeners + 2);
  process.emit('SIGINT');
  expect([await code, err()]).toEqual([1, expect.stringMatching(/To resume: kindred import\n$/)]);
});
