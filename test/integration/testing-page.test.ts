/** Checks that the commands in docs/internals/simulation.md succeed. */

import { execFile } from 'node:child_process';
import { readFileSync } from 'node:fs';
import { join } from 'node:path';
import { promisify } from 'node:util';
import { expect, test } from 'vitest';
import manifest from '../../package.json' with { type: 'json' };
import { root } from '../../tools/command.ts';

const scripts: Readonly<Record<string, string>> = manifest.scripts;
const page = readFileSync(join(root, 'docs/internals/simulation.md'), 'utf8');
const commands = [...page.matchAll(/^npm run (\S+) -- (.+?) +#/gm)].map(([, script = '', flags = '']) => ({
  script,
  flags,
}));

test('the page contains at least four commands', () => {
  expect(commands.length).toBeGreaterThanOrEqual(4);
});

test.each(commands)('npm run $script -- $flags', { tags: 'slow' }, async ({ script, flags }) => {
  const [program, ...args] = `${scripts[script]} ${flags}`.split(' ');
  expect(program).toBe('node');
  // Use fixed seeds so that the test is deterministic.
  if (args.includes('--seeds')) args.push('--first', '1');
  const { stdout } = await promisify(execFile)(process.execPath, args, { cwd: root, maxBuffer: 2 ** 28 });
  expect(stdout).not.toBe('');
});
