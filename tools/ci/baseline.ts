/** A release job's baseline is a commit that passed it or the gate. The gate skips the job's slow tests whose inputs haven't changed since then. */
import { readFileSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { root, runCommand } from '../command.ts';

const baselineFile = join(root, '.ci/baseline');

/** Returns the commits by job. */
function readBaselines(): Record<string, string> {
  return JSON.parse(readFileSync(baselineFile, 'utf8'));
}

export async function currentCommit(): Promise<string> {
  return (await runCommand('git', ['rev-parse', 'HEAD'])).stdout.trim();
}

/** If the job was resumed after a fix, the baseline is the oldest of the tested commits, so that the gate still covers the fix. */
export async function saveBaseline(job: string, commits: readonly string[]): Promise<void> {
  const { exitCode, stdout, output } = await runCommand('git', [
    'merge-base',
    '--octopus',
    ...new Set(commits),
  ]);
  if (exitCode !== 0) throw new Error(`The tested commits have no common ancestor. ${output}`);
  writeFileSync(
    baselineFile,
    `${JSON.stringify({ ...readBaselines(), [job]: stdout.trim() }, undefined, 2)}\n`,
  );
  console.log(
    `The job ${job} has passed. Commit .ci/baseline, so that the gate can skip its tests of unchanged files.`,
  );
}

/**
 * Returns the files in the working tree that differ from `CI_BASE`, or from the job's baseline if that variable isn't set. Returns undefined
 * if the clone lacks that commit.
 */
export async function changedFiles(job: string): Promise<readonly string[] | undefined> {
  const base = process.env['CI_BASE'] || readBaselines()[job];
  if (base === undefined) return undefined;
  const changed = await runCommand('git', ['diff', '--name-only', '--no-renames', '-z', base, '--']);
  const added = await runCommand('git', ['ls-files', '--others', '--exclude-standard', '-z']);
  if (changed.exitCode === 0 && added.exitCode === 0) return (changed.stdout + added.stdout).split('\0');
  console.error(`Git can't compare the files with ${base}, so all of them count as changed.`);
  return undefined;
}
