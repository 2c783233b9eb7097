/** The results of searching for planted bugs, and their Markdown table. */

import type { BrokenVersion } from './broken-version.ts';
import type { Sighting } from './hunt.ts';

/** The result of the search for one bug. */
export interface Finding {
  readonly version: BrokenVersion;
  readonly seeds: number;
  readonly sighting: Sighting | undefined;
  /** Earlier seeds that also fail without the bug, and so prove nothing. */
  readonly spoiled: readonly number[];
}

const begin = '<!-- broken-versions:begin -->';
const end = '<!-- broken-versions:end -->';

export function tableOf(findings: readonly Finding[]): string {
  const rows = findings.map(({ version, seeds, sighting }) => {
    const needed = sighting === undefined ? `not within ${seeds}` : String(sighting.seed);
    const checkers = sighting?.checkers.join(', ') ?? '';
    return `| \`${version.name}\` | ${version.bug} | ${version.repeats} | ${needed} | ${checkers} |`;
  });
  return [
    '| Planted bug | Behavior | Precedent | Seeds needed | Detected by |',
    '|---|---|---|---:|---|',
    ...rows,
  ].join('\n');
}

/** Returns the document with `table` between its markers. Throws if they are missing. */
export function withTable(document: string, table: string): string {
  const from = document.indexOf(begin);
  const to = document.indexOf(end);
  if (from < 0 || to < from) throw new Error(`the document must contain the markers ${begin} and ${end}`);
  return `${document.slice(0, from + begin.length)}\n${table}\n${document.slice(to)}`;
}
