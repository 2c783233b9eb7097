/**
 * `npm run simulate:broken` prints a Markdown table of how many seeds the simulator needs to detect each planted bug.
 *
 *     node test/simulation/broken/measure.ts [NAME...] [--seeds 500] [--jobs 2] [--json] [--write]
 *
 * A detection counts only if the same seed passes without the bug. `--write` updates the table in test/simulation/README.md and the
 * seeds in found-by.json, which the tests replay. Exits with code 1 if a bug wasn't detected.
 */

import { readFile, writeFile } from 'node:fs/promises';
import { join } from 'node:path';
import { parseArgs } from 'node:util';
import { allBrokenVersions, brokenVersionOf } from './all-broken-versions.ts';
import type { BrokenVersion } from './broken-version.ts';
import { type Finding, tableOf, withTable } from './finding.ts';
import { hunt } from './hunt.ts';

const root = join(import.meta.dirname, '../../..');
const documentFile = join(root, 'test/simulation/README.md');
const foundByFile = join(import.meta.dirname, 'found-by.json');

process.exitCode = await main();

async function measure(version: BrokenVersion, seeds: number): Promise<Finding> {
  const spoiled: number[] = [];
  for (let from = 1; from <= seeds; ) {
    const { profile } = version;
    const sighting = await hunt({ version: version.name, profile, from, to: seeds });
    if (sighting === undefined) break;
    const { seed } = sighting;
    if ((await hunt({ version: undefined, profile, from: seed, to: seed })) === undefined) {
      return { version, seeds, sighting, spoiled };
    }
    spoiled.push(seed);
    from = seed + 1;
  }
  return { version, seeds, sighting: undefined, spoiled };
}

/** Measures `jobs` bugs in parallel. The seeds of one bug run sequentially. */
async function measureAll(
  versions: readonly BrokenVersion[],
  { seeds, jobs }: { readonly seeds: number; readonly jobs: number },
): Promise<readonly Finding[]> {
  const findings: Finding[] = [];
  let next = 0;
  const work = async (): Promise<void> => {
    for (let at = next++; at < versions.length; at = next++) {
      const finding = await measure(versions[at] as BrokenVersion, seeds);
      findings[at] = finding;
      console.error(progressText(finding));
    }
  };
  await Promise.all(Array.from({ length: jobs }, work));
  return findings;
}

function progressText({ version, seeds, sighting, spoiled }: Finding): string {
  const aside = spoiled.length === 0 ? '' : ` (the unpatched source fails at ${spoiled.join(', ')})`;
  if (sighting === undefined) return `${version.name}: not found in ${seeds} seeds${aside}`;
  const { seed, checkers, message } = sighting;
  return `${version.name}: seed ${seed}, ${checkers.join(', ')}: ${message.split('\n', 1)[0]}${aside}`;
}

/** Updates the seeds of the measured bugs, and keeps the rest. */
async function writeFoundBy(findings: readonly Finding[]): Promise<void> {
  const known = JSON.parse(await readFile(foundByFile, 'utf8')) as Record<string, number>;
  for (const { version, sighting } of findings) {
    if (sighting === undefined) delete known[version.name];
    else known[version.name] = sighting.seed;
  }
  const inOrder = allBrokenVersions.flatMap(({ name }) =>
    known[name] === undefined ? [] : [[name, known[name]]],
  );
  await writeFile(foundByFile, `${JSON.stringify(Object.fromEntries(inOrder), undefined, 2)}\n`);
}

interface Options {
  readonly versions: readonly BrokenVersion[];
  readonly seeds: number;
  readonly jobs: number;
  readonly json: boolean;
  readonly write: boolean;
}

/** Returns the options, or an error message. */
function readOptions(): Options | string {
  try {
    const { values, positionals } = parseArgs({
      allowPositionals: true,
      options: {
        seeds: { type: 'string', default: '500' },
        jobs: { type: 'string', default: '2' },
        json: { type: 'boolean', default: false },
        write: { type: 'boolean', default: false },
      },
    });
    const [seeds, jobs] = [Number(values.seeds), Number(values.jobs)];
    if (![seeds, jobs].every((number) => Number.isSafeInteger(number) && number >= 1))
      return '--seeds and --jobs must be positive integers';
    if (values.write && positionals.length > 0) return '--write measures all bugs, so it takes no names';
    const versions = positionals.length === 0 ? allBrokenVersions : positionals.map(brokenVersionOf);
    return { versions, seeds, jobs, json: values.json, write: values.write };
  } catch (error) {
    return (error as Error).message;
  }
}

async function main(): Promise<number> {
  const options = readOptions();
  if (typeof options === 'string') {
    console.error(options);
    return 2;
  }
  const { versions, seeds, jobs, json, write } = options;
  // Check the markers before the search, which takes hours.
  if (write) withTable(await readFile(documentFile, 'utf8'), '');
  const findings = await measureAll(versions, { seeds, jobs });
  const table = tableOf(findings);
  console.log(json ? JSON.stringify(findings, undefined, 2) : table);
  if (write) {
    await writeFile(documentFile, withTable(await readFile(documentFile, 'utf8'), table));
    await writeFoundBy(findings);
  }
  return findings.every(({ sighting }) => sighting !== undefined) ? 0 : 1;
}
