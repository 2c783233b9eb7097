/**
 * A step's baseline is a commit that passed the whole step in a release run. The gate skips the step's tests whose inputs haven't changed
 * since then. Only the runner writes the file, and a checksum exposes any other edit.
 */
import { createHash } from 'node:crypto';
import { readFileSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { root, runCommand } from '../command.ts';
import type { Step } from './step.ts';

export const baselineFile: string = join(root, '.ci/baseline');

/** The commits by step. A job's entry applies to those of its steps that have none. */
export type Baselines = Readonly<Record<string, string>>;

export function baselineText(baselines: Baselines): string {
  const checksum = createHash('sha256').update(JSON.stringify(baselines)).digest('hex').slice(0, 16);
  return `${JSON.stringify({ ...baselines, checksum }, undefined, 2)}\n`;
}

/** Returns `undefined` if the entries aren't those that the runner wrote. */
export function parseBaselines(text: string): Baselines | undefined {
  const { checksum, ...baselines } = JSON.parse(text);
  return checksum === JSON.parse(baselineText(baselines)).checksum ? baselines : undefined;
}

export function readBaselines(): Baselines {
  const baselines = parseBaselines(readFileSync(baselineFile, 'utf8'));
  if (baselines === undefined)
    console.error('.ci/baseline was edited by hand, so it is ignored. Restore it from Git.');
  return baselines ?? {};
}

export async function currentCommit(): Promise<string> {
  return (await runCommand('git', ['rev-parse', 'HEAD'])).stdout.trim();
}

/** Returns true if the working tree isn't the current commit, so that a passing step proves nothing about that commit. */
export async function hasUncommittedChanges(): Promise<boolean> {
  const { exitCode, stdout } = await runCommand('git', [
    'status',
    '--porcelain',
    '--',
    '.',
    ':!.ci/baseline',
  ]);
  return exitCode !== 0 || stdout !== '';
}

export function saveBaseline(step: string, commit: string): void {
  writeFileSync(baselineFile, baselineText({ ...readBaselines(), [step]: commit }));
}

export function baselineOf(
  baselines: Baselines,
  { name, job }: Pick<Step, 'name' | 'job'>,
): string | undefined {
  return baselines[name] ?? baselines[job];
}

/** Returns the files in the working tree that differ from a commit. Returns undefined if the clone lacks that commit. */
export async function changedFiles(base: string | undefined): Promise<readonly string[] | undefined> {
  if (base === undefined) return undefined;
  const changed = await runCommand('git', ['diff', '--name-only', '--no-renames', '-z', base, '--']);
  const added = await runCommand('git', ['ls-files', '--others', '--exclude-standard', '-z']);
  if (changed.exitCode === 0 && added.exitCode === 0) return (changed.stdout + added.stdout).split('\0');
  console.error(`Git can't compare the files with ${base}, so all of them count as changed.`);
  return undefined;
}
