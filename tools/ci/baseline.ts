/** The baseline is the latest commit that passed the release run. The gate skips slow tests whose inputs haven't changed since then. */
import { readFileSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { root, runCommand } from '../command.ts';

const baselineFile = join(root, '.ci/baseline');

export async function currentCommit(): Promise<string> {
  return (await runCommand('git', ['rev-parse', 'HEAD'])).stdout.trim();
}

/** If a job was repeated after a fix, the baseline is the oldest of the tested commits, so that the gate still covers the fix. */
export async function saveBaseline(commits: readonly string[]): Promise<void> {
  const { exitCode, stdout, output } = await runCommand('git', [
    'merge-base',
    '--octopus',
    ...new Set(commits),
  ]);
  if (exitCode !== 0) throw new Error(`The tested commits have no common ancestor. ${output}`);
  writeFileSync(baselineFile, `${stdout.trim()}\n`);
  console.log('Commit .ci/baseline, so that the gate can skip the tests of unchanged files.');
}

/**
 * Returns the files in the working tree that differ from `CI_BASE`, or from the baseline if that variable isn't set. Returns undefined
 * if the clone lacks that commit.
 */
export async function changedFiles(): Promise<readonly string[] | undefined> {
  const base = process.env['CI_BASE'] || readFileSync(baselineFile, 'utf8').trim();
  const changed = await runCommand('git', ['diff', '--name-only', '--no-renames', '-z', base, '--']);
  const added = await runCommand('git', ['ls-files', '--others', '--exclude-standard', '-z']);
  if (changed.exitCode === 0 && added.exitCode === 0) return (changed.stdout + added.stdout).split('\0');
  console.error(`Git can't compare the files with ${base}, so all of them count as changed.`);
  return undefined;
}
