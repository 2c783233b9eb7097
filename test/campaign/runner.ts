/** The runner behind `npm run chaos`, `npm run crash` and `npm run survive`. */

import { availableParallelism, loadavg } from 'node:os';
import { inspect } from 'node:util';
import { type ExemptionCounts, takeUses, usesText } from '../checkers/exemptions.ts';
import { type Campaign, type Figure, figureTable, none, type Sizes, usualSizes } from './campaign.ts';
import { RunDirectory, removeDeadRuns } from './run-directory.ts';

export interface Run {
  readonly campaign: Campaign;
  /** Overrides the campaign's defaults. */
  readonly sizes: Partial<Sizes>;
}

export interface Plan {
  readonly runs: readonly Run[];
  /** The campaigns that this machine doesn't support. */
  readonly skipped?: readonly { readonly kind: string; readonly reason: string }[];
  /** Prints the results as JSON to stdout, and everything else to stderr. */
  readonly json?: boolean;
}

interface Result extends Sizes {
  readonly name: string;
  readonly figures: readonly Figure[];
  readonly exemptions: ExemptionCounts;
  readonly passed: boolean;
}

const exitCodes =
  'Exit codes: 0 if all guarantees held, 1 for a violation or a failed run, 2 for a usage error, 130 if interrupted.';

/** Runs the campaigns that `planOf` chooses, and exits. `planOf` throws on a usage error, and may return a text to print instead. */
export async function runScript(
  help: string,
  planOf: (args: string[]) => Promise<Plan | string>,
): Promise<void> {
  const args = process.argv.slice(2);
  const wantsHelp = args.includes('--help') || args.includes('-h');
  const plan = wantsHelp ? `${help}\n${exitCodes}` : await planOf(args).catch((error: Error) => error);
  if (typeof plan === 'string') console.log(plan);
  else if (plan instanceof Error) {
    console.error(`${plan.message}\n\n${help}`);
    process.exitCode = 2;
  } else process.exitCode = await runAll(plan);
  // Exit explicitly, because gRPC connections to stopped nodes can keep retrying for a long time.
  process.stdout.write('', () => process.exit());
}

async function runAll({ runs, skipped = [], json }: Plan): Promise<number> {
  const print = json ? console.error : console.log;
  const interruption = Promise.withResolvers<undefined>();
  const interrupt = (): void => {
    print('stopping and cleaning up; interrupt again to leave the cleanup to the next run');
    for (const signal of ['SIGINT', 'SIGTERM']) process.once(signal, () => process.exit(130));
    interruption.resolve(undefined);
  };
  process.once('SIGINT', interrupt).once('SIGTERM', interrupt);
  await removeDeadRuns();
  const results: Result[] = [];
  for (const run of runs) {
    await using directory = new RunDirectory();
    const result = await Promise.race([runOne(run, directory, print), interruption.promise]);
    if (result === undefined) break;
    results.push(result);
  }
  for (const { name, engine, passed } of results) print(`${passed ? 'passed' : 'FAILED'}: ${name} ${engine}`);
  for (const { kind, reason } of skipped) print(`skipped: ${kind}: ${reason}`);
  if (json) console.log(JSON.stringify({ results, skipped }, undefined, 2));
  if (results.length < runs.length) return 130;
  return results.every(({ passed }) => passed) ? 0 : 1;
}

async function runOne(run: Run, directory: RunDirectory, print: (line: string) => void): Promise<Result> {
  const { name, describes, defaults } = run.campaign;
  const sizes = { ...usualSizes, ...defaults, ...run.sizes };
  const startedMs = performance.now();
  const say = (line: string): void => {
    const seconds = ((performance.now() - startedMs) / 1000).toFixed(1).padStart(7);
    print(`${name} ${sizes.engine} ${seconds} s  ${line}`);
  };
  say(describes);
  const figures = await run.campaign.run({ ...sizes, directory, say }).catch((error: unknown) => {
    say(`FAILED: ${inspect(error)}`);
    return [none('errors that ended the run', 1)];
  });
  print(`\n${figureTable(name, figures)}`);
  const exemptions = takeUses();
  print(usesText(exemptions));
  // The load average puts the timings in context. Five nodes and their clients alone produce about 4.
  print(`load average of the last minute: ${loadavg()[0]?.toFixed(1)} on ${availableParallelism()} cores\n`);
  return { name, ...sizes, figures, exemptions, passed: figures.every(({ kept }) => kept) };
}

export function named<Item extends { readonly name: string }>(
  what: string,
  name: string,
  items: readonly Item[],
): Item {
  const item = items.find((known) => known.name === name);
  if (item !== undefined) return item;
  throw new Error(`unknown ${what} ${name}; choose from ${items.map((known) => known.name).join(', ')}`);
}

export function whole(
  flag: string,
  text: string,
  least: number,
  most: number = Number.MAX_SAFE_INTEGER,
): number {
  const value = Number(text);
  if (text.trim() === '' || !Number.isSafeInteger(value) || value < least || value > most) {
    throw new Error(`${flag} ${text}: must be a whole number from ${least} to ${most}`);
  }
  return value;
}

export function oneOf<const Value extends string>(
  flag: string,
  text: string,
  values: readonly Value[],
): Value {
  const value = values.find((known) => known === text);
  if (value === undefined) throw new Error(`${flag} ${text}: must be ${values.join(' or ')}`);
  return value;
}
