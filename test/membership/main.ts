/**
 * `npm run membership` simulates membership-only clusters and measures how quickly failures become known.
 *
 *   node test/membership/main.ts [--nodes 3,10,100,1000] [--seconds 60] [--seed 1] [--json] [--write]
 *
 * `--write` updates the table of docs/internals/gossip.md. The exit code is 1 if a node missed a failure or declared a
 * live node failed, and 2 if a flag is invalid.
 */

import { readFile, writeFile } from 'node:fs/promises';
import { join } from 'node:path';
import { parseArgs } from 'node:util';
import { complaintsOf, type MeasuredResult, tableOf, withResults } from './membership-report.ts';
import { runMembership } from './membership-run.ts';

const documents = join(import.meta.dirname, '../../docs/internals');

process.exitCode = await main(process.argv.slice(2));

async function main(args: readonly string[]): Promise<number> {
  const options = readOptions(args);
  if (typeof options === 'string') {
    console.error(options);
    return 2;
  }
  const results: MeasuredResult[] = [];
  for (const nodes of options.nodes) {
    const before = process.cpuUsage();
    const result = await runMembership({ nodes, seconds: options.seconds, seed: options.seed });
    const { user, system } = process.cpuUsage(before);
    results.push({ ...result, cpuSeconds: (user + system) / 1e6 });
    for (const complaint of complaintsOf(result)) console.error(complaint);
  }
  console.log(options.json ? JSON.stringify(results, undefined, 2) : tableOf(results));
  if (options.write) {
    const file = join(documents, 'gossip.md');
    await writeFile(file, withResults(await readFile(file, 'utf8'), results));
  }
  return results.every((result) => complaintsOf(result).length === 0) ? 0 : 1;
}

interface Options {
  readonly nodes: readonly number[];
  readonly seconds: number;
  readonly seed: number;
  readonly json: boolean;
  readonly write: boolean;
}

/** Returns the options, or an error message. */
function readOptions(args: readonly string[]): Options | string {
  try {
    const { values } = parseArgs({
      args: [...args],
      options: {
        nodes: { type: 'string', default: '3,10,100,1000' },
        seconds: { type: 'string', default: '60' },
        seed: { type: 'string', default: '1' },
        json: { type: 'boolean', default: false },
        write: { type: 'boolean', default: false },
      },
    });
    const nodes = values.nodes.split(',').map(Number);
    const seconds = Number(values.seconds);
    const seed = Number(values.seed);
    if (!nodes.every((count) => Number.isInteger(count) && count >= 3 && count <= 1_000))
      return '--nodes: expected comma-separated sizes from 3 to 1000';
    if (!Number.isInteger(seconds) || seconds < 20 || seconds > 3_600)
      return '--seconds: expected an integer from 20 to 3600';
    if (!Number.isInteger(seed) || seed < 1) return '--seed: expected an integer from 1';
    return { nodes, seconds, seed, json: values.json, write: values.write };
  } catch (error) {
    return (error as Error).message;
  }
}
