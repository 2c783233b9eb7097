/** Runs cases against servers with planted bugs. Each bug must make its case fail with the expected symptom. */

import { join } from 'node:path';
import { pathToFileURL } from 'node:url';
import { type Case, type Group, titleOf } from './case-file.ts';
import type { Language } from './languages.ts';
import type { Mutation } from './mutations.ts';
import type { CaseResult } from './report.ts';
import { runClients } from './suite.ts';
import { TestBed } from './test-bed.ts';

/** Uses the first available client. Returns true if the suite caught every mutation. */
export async function huntMutations(
  chosen: readonly Mutation[],
  groups: readonly Group[],
  clients: readonly Language[],
  say: (line: string) => void,
): Promise<boolean> {
  let found = 0;
  for (const number of new Set(chosen.map(({ batch }) => batch))) {
    const batch = chosen.filter((mutation) => mutation.batch === number);
    const results = await hunt(batch, groups, clients);
    if (results === undefined) {
      say('no client can run on this machine\n');
      return false;
    }
    for (const { name, bug, caughtBy, symptom } of batch) {
      const { title, problem } = results.find((each) => each.title.startsWith(caughtBy)) as CaseResult;
      const isFound = problem !== undefined && symptom.test(problem);
      if (isFound) found++;
      say(
        `${isFound ? 'found' : 'MISSED'} ${name}: ${bug}\n  ${title}: ${problem?.split('\n')[0] ?? 'passed'}\n`,
      );
      if (!isFound) say(`  expected a failure that matches ${symptom}\n`);
    }
  }
  say(`${found} of ${chosen.length} mutations make the suite fail\n`);
  return found === chosen.length;
}

/** Returns the case that must catch the mutation. Throws unless exactly one case matches. */
export function caseOf({ name, caughtBy }: Mutation, groups: readonly Group[]): Case {
  const matching = groups.flatMap(({ cases }) => cases).filter((each) => titleOf(each).startsWith(caughtBy));
  if (matching.length !== 1)
    throw new Error(`${name}: ${matching.length} titles start with "${caughtBy}", expected 1`);
  return matching[0] as Case;
}

/** Runs the mutations' cases in the order of the suite. */
async function hunt(
  batch: readonly Mutation[],
  groups: readonly Group[],
  clients: readonly Language[],
): Promise<readonly CaseResult[] | undefined> {
  const module = pathToFileURL(join(import.meta.dirname, 'mutate.ts'));
  for (const { name } of batch) module.searchParams.append('name', name);
  const catching = batch.map((mutation) => caseOf(mutation, groups));
  const cases = groups.flatMap((group) => group.cases).filter((each) => catching.includes(each));
  await using bed = await TestBed.start(['--import', module.href]);
  for (const client of clients) {
    const [result] = (await runClients([client], bed, cases)).results;
    if (result !== undefined) return result.cases;
  }
  return undefined;
}
