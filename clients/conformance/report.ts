/** Formats the results of a run. */

import Table from 'cli-table3';
import type { Group } from './case-file.ts';
import type { Language } from './languages.ts';

export interface CaseResult {
  readonly group: string;
  readonly title: string;
  /** `known` is an expected failure. `unexpected` is a case that was expected to fail but passed. */
  readonly status: 'passed' | 'failed' | 'known' | 'unexpected';
  readonly problem: string | undefined;
  readonly ms: number;
}

export interface ClientResult {
  readonly client: Language;
  readonly version: string;
  readonly seconds: number;
  readonly cases: readonly CaseResult[];
}

/** A skipped client and the reason. */
export interface LeftOut {
  readonly client: Language;
  readonly why: string;
}

export function failuresOf({ cases }: ClientResult): readonly CaseResult[] {
  return cases.filter(({ status }) => status === 'failed' || status === 'unexpected');
}

/** Returns one row per client and one column per group. A cell is `12` if all 12 cases passed, and otherwise `11/12`. */
function rowsOf(results: readonly ClientResult[], groups: readonly Group[]): readonly (readonly string[])[] {
  return results.map(({ client, version, cases }) => [
    `${client} ${version}`,
    ...groups.map(({ group }) => {
      const own = cases.filter((each) => each.group === group);
      const passed = own.filter(({ status }) => status === 'passed').length;
      return passed === own.length ? String(own.length) : `${passed}/${own.length}`;
    }),
  ]);
}

/** Formats a table with one row per group, because there are more groups than clients. */
export function terminalTable(results: readonly ClientResult[], groups: readonly Group[]): string {
  const rows = rowsOf(results, groups);
  const table = new Table({
    head: ['cases passed', ...rows.map(([name = '']) => name)],
    style: { head: [], border: [] },
  });
  for (const [index, { group }] of groups.entries()) {
    table.push([group, ...rows.map((row) => row[index + 1] ?? '')]);
  }
  table.push(['seconds', ...results.map(({ seconds }) => seconds.toFixed(0))]);
  return table.toString();
}

/** The sentence in clients/README.md, which is written only after every client has passed every case. */
export function markdownSummary(results: readonly ClientResult[], groups: readonly Group[]): string {
  const count = groups.reduce((sum, { cases }) => sum + cases.length, 0);
  const clients = results.map(({ client, version }) => `${client} ${version}`);
  return `These clients pass all ${count} cases: ${clients.join(', ')}.`;
}

/** Describes each failure and each skipped client. */
export function failureText(results: readonly ClientResult[], leftOut: readonly LeftOut[]): string {
  const failures = results.flatMap((result) =>
    failuresOf(result).map(({ title, problem, status }) =>
      status === 'unexpected'
        ? `UNEXPECTED ${result.client}, ${title}: passed, but is listed in known-failures.json\n`
        : `FAILED ${result.client}, ${title}:\n  ${problem?.replaceAll('\n', '\n  ')}\n`,
    ),
  );
  const skipped = leftOut.map(({ client, why }) => `LEFT OUT ${client}: ${why}\n`);
  return [...failures, ...skipped].join('');
}
