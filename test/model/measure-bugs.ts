import type { Model } from './models.ts';

/** Enough to distinguish a reliable detection from a lucky one. */
const findingsWanted = 5;

/** Prints a Markdown table row for each bug. Returns true if all bugs were found. */
export function measureBugs({ play }: Model, bugs: readonly string[], seed: number, runs: number): boolean {
  let isAllFound = true;
  console.log(`| Planted bug | Runs to find it ${findingsWanted} times | First found in run | Symptom |`);
  console.log('|---|---:|---:|---|');
  for (const bug of bugs) {
    const kinds = new Set<string>();
    let played = 0;
    let found = 0;
    let first: number | undefined;
    while (played < runs && found < findingsWanted) {
      const kind = play(seed + played, bug);
      played++;
      if (kind === undefined) continue;
      found++;
      first ??= played;
      kinds.add(kind);
    }
    if (first === undefined) isAllFound = false;
    const count = found < findingsWanted ? `${found} in ${number(played)}` : number(played);
    console.log(
      `| \`${bug}\` | ${count} | ${first === undefined ? '' : number(first)} | ${[...kinds].join(', ')} |`,
    );
  }
  return isAllFound;
}

function number(value: number): string {
  return value.toLocaleString('en');
}
