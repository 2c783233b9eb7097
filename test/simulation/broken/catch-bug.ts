/** The two ways to catch a planted bug. Each function rejects with an explanation if it has no valid evidence. */

import { mkdtempDisposable, readFile } from 'node:fs/promises';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import type { JsonTestResults } from 'vitest/node';
import { runCommand } from '../../../tools/command.ts';
import type { BrokenVersion } from './broken-version.ts';
import { hunt, type Sighting } from './hunt.ts';

/** The runs of the unpatched source, by profile and seed. Many bugs are caught by the same seed. */
const controlRuns = new Map<string, Promise<Sighting | undefined>>();

/** Finds a seed that fails with the bug and passes without it. */
export async function catchWithSeeds(
  { name: version, profile }: BrokenVersion,
  seedsMax: number,
  likelySeed = 1,
): Promise<Sighting> {
  const firstSeeds = Array.from({ length: seedsMax }, (_, index) => index + 1);
  const sighting = await hunt({ version, profile, seeds: [...new Set([likelySeed, ...firstSeeds])] });
  if (sighting === undefined) throw new Error(`the first ${seedsMax} seeds pass`);
  rejectOutdatedPatch(sighting.message);
  // A busy machine can make any seed time out.
  if (sighting.checkers.includes('hang')) throw new Error(`no checker failed, but ${sighting.message}`);

  const { seed } = sighting;
  const key = `${profile} ${seed}`;
  if (!controlRuns.has(key)) controlRuns.set(key, hunt({ version: undefined, profile, seeds: [seed] }));
  const control = await controlRuns.get(key);
  if (control !== undefined) throw new Error(`seed ${seed} also fails without the bug: ${control.message}`);
  return sighting;
}

/** Runs a test file with the bug, and returns the name of the first test that fails. */
export async function catchWithTest(name: string, file: string): Promise<string> {
  await using folder = await mkdtempDisposable(join(tmpdir(), 'kindred-planted-'));
  const report = join(folder.path, 'report.json');
  const preload = `NODE_OPTIONS=--import=${import.meta.resolve('./register.ts')}?version=${name}`;
  const flags = ['--bail=1', '--reporter=json', `--outputFile=${report}`];
  await runCommand('env', [preload, 'vitest', 'run', file, ...flags]);
  const { testResults } = JSON.parse(await readFile(report, 'utf8')) as JsonTestResults;
  const failed = testResults
    .flatMap((each) => each.assertionResults)
    .find(({ status }) => status === 'failed');
  if (failed === undefined) throw new Error(`no test in ${file} fails`);
  rejectOutdatedPatch(String(failed.failureMessages));
  return failed.fullName;
}

function rejectOutdatedPatch(failure: string): void {
  if (/ReferenceError|is not a function/.test(failure))
    throw new Error(`the patch uses a name that no longer exists: ${failure}`);
}
