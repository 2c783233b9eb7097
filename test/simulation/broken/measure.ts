/** `npm run simulate:broken` plants each bug in turn, and exits with code 1 unless all of them are caught. */

import { readFileSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { Command, InvalidArgumentError } from 'commander';
import { forEachConcurrently } from '../../../src/env/async.ts';
import { allBrokenVersions, brokenVersionOf } from './all-broken-versions.ts';
import type { BrokenVersion } from './broken-version.ts';
import { catchWithSeeds, catchWithTest } from './catch-bug.ts';

function positiveInteger(text: string): number {
  if (!/^[1-9]\d*$/.test(text)) throw new InvalidArgumentError('Expected a positive integer.');
  return Number(text);
}

function addBug(name: string, bugs: readonly BrokenVersion[] = []): readonly BrokenVersion[] {
  try {
    return [...bugs, brokenVersionOf(name)];
  } catch (error) {
    throw new InvalidArgumentError((error as Error).message);
  }
}

const program = new Command('npm run simulate:broken --')
  .argument('[bug...]', 'plant only these bugs', addBug)
  .option('--seeds <count>', 'the most seeds to try for each bug', positiveInteger, 500)
  .option('--jobs <count>', 'how many bugs to search for at once', positiveInteger, 2)
  .exitOverride(({ exitCode }) => process.exit(exitCode === 0 ? 0 : 2))
  .parse();
const { seeds, jobs } = program.opts<{ seeds: number; jobs: number }>();
const bugs: readonly BrokenVersion[] = program.args.length > 0 ? program.processedArgs[0] : allBrokenVersions;

/** The seed that last caught each bug is tried first. A stale entry only costs time. */
const seedsFile = join(import.meta.dirname, 'likely-seeds.json');
const likelySeeds: Record<string, number> = JSON.parse(readFileSync(seedsFile, 'utf8'));
const bugNames = allBrokenVersions.map(({ name }) => name).sort();

/** Returns what caught the bug. */
async function catchBug(bug: BrokenVersion): Promise<string> {
  if (bug.caughtBy !== undefined) return `${bug.caughtBy}: ${await catchWithTest(bug.name, bug.caughtBy)}`;
  const { seed, checkers } = await catchWithSeeds(bug, seeds, likelySeeds[bug.name]);
  likelySeeds[bug.name] = seed;
  writeFileSync(seedsFile, `${JSON.stringify(likelySeeds, bugNames, 2)}\n`);
  return `seed ${seed}: ${checkers.join(', ')}`;
}

let caught = 0;
await forEachConcurrently(bugs, jobs, async (bug) => {
  try {
    console.log(`caught ${bug.name} with ${await catchBug(bug)}`);
    caught++;
  } catch (error) {
    console.log(`MISSED ${bug.name}: ${(error as Error).message}`);
  }
});
console.log(`${caught} of ${bugs.length} planted bugs were caught.`);
process.exitCode = caught === bugs.length ? 0 : 1;
