/** Runs the cases with one client at a time on a shared cluster. */

import { relative } from 'node:path';
import { root } from '../../tools/command.ts';
import { type Case, type Group, titleOf } from './case-file.ts';
import { runCase } from './case-run.ts';
import { type KnownFailures, knownFailuresOf } from './known-failures.ts';
import { flagsOf, folderOf, type Language, missingFor, testeeOf } from './languages.ts';
import type { CaseResult, ClientResult, LeftOut } from './report.ts';
import type { TestBed } from './test-bed.ts';
import { Testee } from './testee.ts';

export interface SuiteOptions {
  readonly groups: readonly Group[];
  /** Called after each case. */
  readonly onCase: (client: Language, result: CaseResult) => void;
  /** Skips the cases after the first one that fails. */
  readonly stopsAtFailure?: boolean;
}

/** Keeps only the cases whose title contains `text`, and drops empty groups. */
export function groupsWith(groups: readonly Group[], text: string): readonly Group[] {
  return groups
    .map((group) => ({ ...group, cases: group.cases.filter((each) => titleOf(each).includes(text)) }))
    .filter(({ cases }) => cases.length > 0);
}

/** Runs all cases with one client, or returns why the client was skipped. */
export async function runClient(
  client: Language,
  bed: TestBed,
  { groups, onCase, stopsAtFailure = false }: SuiteOptions,
): Promise<ClientResult | LeftOut> {
  const why = await missingFor(client);
  if (why !== undefined) return { client, why };
  let started: Awaited<ReturnType<typeof startTestee>>;
  try {
    started = await startTestee(client, bed);
  } catch (error) {
    return {
      client,
      why: `the client is not set up (run ${relative(root, folderOf(client))}/run/setup): ${(error as Error).message}`,
    };
  }
  const { hello } = started;
  let { testee } = started;
  const known = knownFailuresOf(client);
  const startedMs = performance.now();
  const results: CaseResult[] = [];
  for (const testCase of groups.flatMap(({ cases }) => cases)) {
    const result = await oneCase(testCase, testee, bed, known);
    results.push(result);
    onCase(client, result);
    if (stopsAtFailure && result.status === 'failed') break;
    // Restart a crashed client, so that the crash fails only one case.
    if (testee.hasEnded) ({ testee } = await startTestee(client, bed));
  }
  await testee.end();
  const seconds = (performance.now() - startedMs) / 1000;
  return { client, version: String(hello['version'] ?? ''), seconds, cases: results };
}

export function startTestee(
  client: Language,
  { environment }: Pick<TestBed, 'environment'>,
): ReturnType<typeof Testee.start> {
  return Testee.start(testeeOf(client), flagsOf(client), folderOf(client), environment);
}

async function oneCase(
  testCase: Case,
  testee: Testee,
  bed: TestBed,
  known: KnownFailures,
): Promise<CaseResult> {
  const { problem, ms } = await runCase(testCase, testee, bed);
  const title = titleOf(testCase);
  const isKnown = title in known;
  const status = problem === undefined ? (isKnown ? 'unexpected' : 'passed') : isKnown ? 'known' : 'failed';
  return { group: testCase.group, title, status, problem, ms };
}
