/**
 * `npm run simulate:hashes` checks that the same seeds give the same hashes on two versions of Node.
 *
 *   node test/simulation/tool/compare-hashes.ts [--seeds 100] [--first N] [--node 22]
 *
 * It installs the other version into a temporary directory with npm. If that fails, it warns and compares two processes of the
 * current version. The exit code is 1 if the hashes differ, and 2 if there was nothing to compare.
 */

import { randomInt } from 'node:crypto';
import { mkdtemp, rm } from 'node:fs/promises';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { parseArgs } from 'node:util';
import { runCommand } from '../../../tools/command.ts';
import { type HashRun, hashComparisonText } from './hash-comparison.ts';

const installMs = 180_000;
/** This limit only catches hangs. */
const seedMs = 60_000;
const simulate = join(import.meta.dirname, 'main.ts');

process.exitCode = await main();

/** Returns the path of the installed Node binary, or the reason for the failure. */
async function installNode(major: string, folder: string): Promise<{ path: string } | { problem: string }> {
  const install = ['install', '--no-save', '--no-audit', '--no-fund', '--prefix', folder, `node@${major}`];
  const { exitCode, output } = await runCommand('npm', install, { folder, timeoutMs: installMs });
  if (exitCode !== 0) return { problem: output.trim().split('\n').slice(0, 3).join(' ') };
  const path = join(folder, 'node_modules/.bin/node');
  const version = await runCommand(path, ['--version'], { timeoutMs: 10_000 });
  if (version.exitCode === 0 && version.stdout.startsWith(`v${major}.`)) return { path };
  return { problem: `npm did not install Node ${major}: ${version.output.trim()}` };
}

async function hashesOn(path: string, first: number, seeds: number): Promise<HashRun> {
  const version = await runCommand(path, ['--version'], { timeoutMs: 10_000 });
  const flags = ['--hashes', '--first', String(first), '--seeds', String(seeds), '--jobs', '1'];
  // Don't stop at failing seeds, because only the hashes matter here.
  const run = await runCommand(path, [simulate, ...flags, '--failures', String(seeds)], {
    timeoutMs: 60_000 + seeds * seedMs,
  });
  return { version: version.stdout.trim(), lines: run.stdout.trim().split('\n'), output: run.output };
}

async function main(): Promise<number> {
  const { values } = parseArgs({
    options: {
      seeds: { type: 'string', default: '100' },
      first: { type: 'string', default: String(randomInt(1, 1_000_000_000)) },
      node: { type: 'string', default: '22' },
    },
  });
  const [seeds, first] = [Number(values.seeds), Number(values.first)];
  if (![seeds, first, Number(values.node)].every((number) => Number.isSafeInteger(number) && number >= 1)) {
    console.error('--seeds, --first and --node must be positive integers');
    return 2;
  }
  const folder = await mkdtemp(join(tmpdir(), 'kindred-node-'));
  try {
    const other = await installNode(values.node, folder);
    if ('problem' in other) {
      console.log(`Node ${values.node} could not be installed: ${other.problem}`);
      console.log('comparing two processes of the same version instead');
    }
    const paths = [process.execPath, 'path' in other ? other.path : process.execPath];
    const [mine, theirs] = await Promise.all(paths.map((path) => hashesOn(path, first, seeds)));
    const { text, exitCode } = hashComparisonText(mine as HashRun, theirs as HashRun, { first, seeds });
    console.log(text);
    return exitCode;
  } finally {
    await rm(folder, { recursive: true, force: true });
  }
}
