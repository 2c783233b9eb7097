/**
 * Tests validation, exit codes and Ctrl-C by running `npm run simulate` as a process.
 *
 * @module-tag slow
 */

import { spawn } from 'node:child_process';
import { existsSync, mkdtempSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { afterAll, expect, test } from 'vitest';

const folder = mkdtempSync(join(tmpdir(), 'kindred-tool-'));
afterAll(() => rmSync(folder, { recursive: true, force: true }));

interface Ended {
  readonly code: number | null;
  readonly stdout: string;
  readonly stderr: string;
}

/** Sends Ctrl-C as soon as stderr matches `interruptAt`. */
function simulate(flags: readonly string[], interruptAt?: RegExp): Promise<Ended> {
  return new Promise((resolve) => {
    const env = { ...process.env, NO_COLOR: '1', INIT_CWD: folder };
    const child = spawn(process.execPath, [join(import.meta.dirname, 'main.ts'), ...flags], { env });
    let [stdout, stderr] = ['', ''];
    let isInterrupted = false;
    child.stdout.setEncoding('utf8').on('data', (text: string) => {
      stdout += text;
    });
    child.stderr.setEncoding('utf8').on('data', (text: string) => {
      stderr += text;
      if (interruptAt === undefined || isInterrupted || !interruptAt.test(stderr)) return;
      isInterrupted = true;
      child.kill('SIGINT');
    });
    child.once('close', (code) => resolve({ code, stdout, stderr }));
  });
}

writeFileSync(join(folder, 'wrong.json'), '{ "seed": -1, "nodes": 3 }');

test.each<[flags: string, problem: RegExp]>([
  ['--seed 1 --chart no/such/a.html', /^--chart no\/such\/a\.html: no such directory .*\/no\/such\n$/],
  ['--seed 1 --chart .', /^--chart \.: is a directory\n$/],
  ['--seed 1 --shrink --out no/a.json', /^--out no\/a\.json: no such directory .*\/no\n$/],
  [
    '--seed 1 --keep late-greeting-accuses --bug x',
    /^--keep late-greeting-accuses: a regression with that name already exists\n$/,
  ],
  ['--seed 1 --trace --node n99', /^--node n99: expected one of n1, n2, .*, c1, .*final\n$/],
  ['--seed 1 --trace --key default/none', /^--key default\/none: expected one of [a-z-]+\/k\d+, /],
  ['--plan none.json', /^--plan none\.json: no such file\n$/],
  ['--plan .', /^--plan \.: is a directory\n$/],
  ['--plan wrong.json', /^--plan wrong\.json: invalid plan\n {2}seed: .*\n {2}nodes: .*\n/],
])('rejects %s before running', async (flags, problem) => {
  const { code, stdout, stderr } = await simulate(flags.split(' '));
  expect(stderr).toMatch(problem);
  expect({ code, stdout }).toEqual({ code: 2, stdout: '' });
});

test('shrinking a passing plan prints a notice and writes nothing', async () => {
  const { code, stdout } = await simulate(['--seed', '1', '--shrink', '--out', 'small.json']);
  expect(stdout).toContain('The plan passed, so there is nothing to shrink. No file was written.');
  expect(code).toBe(0);
  expect(existsSync(join(folder, 'small.json'))).toBe(false);
});

test('Ctrl-C during a search writes the smallest plan so far and exits with 130', async () => {
  const flags = ['--seed', '1', '--broken', 'quorum-of-one-less', '--shrink', '--out', 'least.json'];
  const { code, stderr } = await simulate(flags, /shrinking/);
  expect(stderr).toContain('stopping with the smallest plan so far');
  expect(code).toBe(130);
  expect(existsSync(join(folder, 'least.json'))).toBe(true);
});
