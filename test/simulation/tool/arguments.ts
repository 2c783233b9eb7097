/** Parses and validates the flags of `npm run simulate`. */

import { parseArgs } from 'node:util';
import type { TraceKind } from '../kernel/trace.ts';
import { planProfiles } from '../plan/draw-profile.ts';
import type { PlanProfile } from '../plan/seed-plan.ts';
import type { TraceFilter } from './trace-filter.ts';

export type Command =
  | { readonly kind: 'help' }
  | ({ readonly kind: 'campaign' } & Campaign)
  | ({ readonly kind: 'single' } & Single)
  /** Invalid flags, with a message for the user. */
  | { readonly kind: 'wrong'; readonly problem: string };

/** A run of many seeds in several processes. */
export interface Campaign {
  /** If `undefined`, the first seed is random and is printed. */
  readonly first: number | undefined;
  readonly seeds: number;
  readonly jobs: number;
  readonly broken: string | undefined;
  /** Overrides the profile of every seed. */
  readonly profile: PlanProfile | undefined;
  readonly output: 'text' | 'json' | 'hashes';
  /** No more seeds start after this many failures. */
  readonly failuresMax: number;
  /** No more seeds start after this many minutes. */
  readonly minutesMax: number | undefined;
}

/** A run of one plan in this process. */
export interface Single {
  readonly source:
    | { readonly kind: 'seed'; readonly seed: number }
    | { readonly kind: 'file'; readonly path: string };
  readonly broken: string | undefined;
  /** Overrides the seed's profile. */
  readonly profile: PlanProfile | undefined;
  readonly output: 'text' | 'json' | 'hashes';
  /** If `undefined`, no trace is printed. */
  readonly trace: TraceFilter | undefined;
  /** The chart's filter, which equals the trace's if there is one. */
  readonly filter: TraceFilter;
  /** The output file for the chart. */
  readonly chart: string | undefined;
  /** The output file for the shrunk plan. */
  readonly shrinkTo: string | undefined;
  readonly keep: { readonly name: string; readonly bug: string } | undefined;
}

export const usage = `npm run simulate -- [flags]

Many seeds
  --seeds 100          number of seeds (default: 100)
  --first 1            first seed (default: random)
  --jobs 2             number of parallel processes (default: 2)
  --failures 20        stop after this many failures (default: 20)
  --minutes 10         stop starting seeds after this many minutes

One run
  --seed 42            run this seed
  --plan file.json     run a shrunk plan or a regression from a file
  --trace              print every event, optionally filtered by:
    --only client,fault    kinds: fault, process, client, frame, stream, disk, log, check
    --key default/k1       one key (plus events without a key, with --only)
    --node n2              one node or client, at either end
    --from-ms, --to-ms     a window of virtual time, for the trace and the chart
  --chart out.html     draw a sequence chart of the time around the violation, or of --from-ms to --to-ms
  --shrink             remove faults, clients and operations while the plan still fails
    --out file.json        where to write the shrunk plan (default: kindred-seed-N.json)
  --keep name --bug "what was wrong"
                       save the failing plan (after --shrink, if given) as a regression test

Both
  --broken name        enable a planted bug (an unknown name lists them all)
  --profile deletes    use this profile for every seed (an unknown name lists them all)
  --hashes             print "seed hash" lines only, to compare machines and versions of Node
  --json               print one JSON object per line instead of text
  --help

Exit codes: 0 success, 1 a guarantee was violated, 2 invalid flags, 130 interrupted.
`;

const kinds: readonly TraceKind[] = ['fault', 'process', 'client', 'frame', 'stream', 'disk', 'log', 'check'];

const flags = {
  seeds: { type: 'string' },
  first: { type: 'string' },
  jobs: { type: 'string' },
  failures: { type: 'string' },
  minutes: { type: 'string' },
  seed: { type: 'string' },
  plan: { type: 'string' },
  trace: { type: 'boolean' },
  only: { type: 'string' },
  key: { type: 'string' },
  node: { type: 'string' },
  'from-ms': { type: 'string' },
  'to-ms': { type: 'string' },
  chart: { type: 'string' },
  shrink: { type: 'boolean' },
  out: { type: 'string' },
  keep: { type: 'string' },
  bug: { type: 'string' },
  broken: { type: 'string' },
  profile: { type: 'string' },
  hashes: { type: 'boolean' },
  json: { type: 'boolean' },
  help: { type: 'boolean', short: 'h' },
} as const;

type Values = ReturnType<typeof parseValues>;

const forOneRun = ['trace', 'only', 'key', 'node', 'from-ms', 'to-ms', 'chart', 'shrink', 'out'] as const;
const forMany = ['seeds', 'first', 'jobs', 'failures', 'minutes'] as const;

class WrongFlag extends Error {}

/** Parses the flags. Rejects conflicting flags and flags that would have no effect. */
export function readArguments(argv: readonly string[]): Command {
  try {
    const values = parseValues(argv);
    if (values.help === true) return { kind: 'help' };
    if (values.seed === undefined && values.plan === undefined)
      return { kind: 'campaign', ...campaign(values) };
    return { kind: 'single', ...single(values) };
  } catch (error) {
    if (error instanceof WrongFlag) return { kind: 'wrong', problem: error.message };
    const code = (error as { readonly code?: string }).code ?? '';
    if (code.startsWith('ERR_PARSE_ARGS')) return { kind: 'wrong', problem: (error as Error).message };
    throw error;
  }
}

function parseValues(argv: readonly string[]) {
  // A negative number looks like a flag. Pass it as a value, so that it gets a useful error.
  const args: string[] = [];
  for (const word of argv) {
    const last = args.at(-1) ?? '';
    if (/^-\d/.test(word) && /^--[a-z-]+$/.test(last)) args[args.length - 1] = `${last}=${word}`;
    else args.push(word);
  }
  const { values, tokens } = parseArgs({ args, options: flags, allowPositionals: false, tokens: true });
  const names = tokens.flatMap((token) => (token.kind === 'option' ? [token.name] : []));
  const twice = names.find((name, index) => names.indexOf(name) !== index);
  if (twice !== undefined) throw new WrongFlag(`--${twice} was given twice`);
  return values;
}

function campaign(values: Values): Campaign {
  for (const flag of [...forOneRun, 'keep', 'bug'] as const) {
    if (values[flag] !== undefined)
      throw new WrongFlag(`--${flag} requires a single run: add --seed NUMBER or --plan FILE`);
  }
  return {
    first: whole(values, 'first', undefined),
    seeds: whole(values, 'seeds', 100),
    jobs: whole(values, 'jobs', 2),
    broken: values.broken,
    profile: profile(values),
    output: output(values),
    failuresMax: whole(values, 'failures', 20),
    minutesMax: whole(values, 'minutes', undefined),
  };
}

function single(values: Values): Single {
  if (values.seed !== undefined && values.plan !== undefined)
    throw new WrongFlag('--seed cannot be used with --plan, because a plan includes its seed');
  for (const flag of forMany) {
    if (values[flag] !== undefined) throw new WrongFlag(`--${flag} cannot be used with --seed or --plan`);
  }
  if (values.plan !== undefined && values.profile !== undefined)
    throw new WrongFlag('--profile cannot be used with --plan');
  const filter = traceFilter(values);
  const filtered = (['only', 'key', 'node'] as const).find((flag) => values[flag] !== undefined);
  if (filtered !== undefined && values.trace !== true)
    throw new WrongFlag(`--${filtered} filters the trace: add --trace`);
  if (values.trace !== true && values.chart === undefined && (filter.fromMs ?? filter.toMs) !== undefined)
    throw new WrongFlag('--from-ms and --to-ms require --trace or --chart FILE');
  if (values.out !== undefined && values.shrink !== true) throw new WrongFlag('--out requires --shrink');
  if ((values.keep === undefined) !== (values.bug === undefined))
    throw new WrongFlag('--keep NAME and --bug TEXT must be used together');
  if (values.keep !== undefined && !/^[a-z0-9]+(-[a-z0-9]+)*$/.test(values.keep))
    throw new WrongFlag(`--keep: expected a name like late-write-taken-for-lost; found ${values.keep}`);
  if (values.bug?.trim() === '') throw new WrongFlag('--bug: expected a one-sentence description of the bug');
  if (values.keep !== undefined && values.broken !== undefined)
    throw new WrongFlag('--keep cannot be used with --broken, because it saves only real failures');
  for (const flag of ['plan', 'chart', 'out'] as const)
    if (values[flag] === '') throw new WrongFlag(`--${flag}: expected a file name`);
  const mode = output(values);
  if (mode !== 'text' && (values.trace ?? values.shrink) !== undefined)
    throw new WrongFlag(`--${mode} cannot be used with --trace or --shrink`);
  const source =
    values.plan !== undefined
      ? ({ kind: 'file', path: values.plan } as const)
      : ({ kind: 'seed', seed: whole(values, 'seed', 0) } as const);
  const name = source.kind === 'seed' ? `seed-${source.seed}` : 'plan';
  return {
    source,
    broken: values.broken,
    profile: profile(values),
    output: mode,
    trace: values.trace === true ? filter : undefined,
    filter,
    chart: values.chart,
    shrinkTo: values.shrink === true ? (values.out ?? `kindred-${name}.json`) : undefined,
    keep:
      values.keep === undefined || values.bug === undefined
        ? undefined
        : { name: values.keep, bug: values.bug },
  };
}

function profile({ profile: name }: Values): PlanProfile | undefined {
  if (name === undefined) return undefined;
  const found = planProfiles.find((one) => one === name);
  if (found === undefined)
    throw new WrongFlag(`--profile: expected one of ${planProfiles.join(', ')}; found ${name}`);
  return found;
}

function output(values: Values): 'text' | 'json' | 'hashes' {
  if (values.json === true && values.hashes === true)
    throw new WrongFlag('--json cannot be used with --hashes');
  if (values.json === true) return 'json';
  return values.hashes === true ? 'hashes' : 'text';
}

function traceFilter(values: Values): TraceFilter {
  const only = values.only
    ?.split(',')
    .map((kind) => kind.trim())
    .filter((kind) => kind !== '');
  if (only?.length === 0)
    throw new WrongFlag(`--only: expected one or more of ${kinds.join(', ')}; found nothing`);
  const unknown = only?.filter((kind) => !kinds.includes(kind as TraceKind)) ?? [];
  if (unknown.length > 0)
    throw new WrongFlag(`--only: ${unknown.join(', ')} is not one of ${kinds.join(', ')}`);
  if (values.key !== undefined && !values.key.includes('/'))
    throw new WrongFlag(`--key: expected a bucket and a key, like default/k1; found ${values.key}`);
  const fromMs = whole(values, 'from-ms', undefined, 0);
  const toMs = whole(values, 'to-ms', undefined, 0);
  if (fromMs !== undefined && toMs !== undefined && toMs <= fromMs)
    throw new WrongFlag(`--to-ms must be after --from-ms; found ${fromMs} to ${toMs}`);
  return {
    ...(only !== undefined && { only: only as TraceKind[] }),
    ...(values.key !== undefined && { key: values.key }),
    ...(values.node !== undefined && { node: values.node }),
    ...(fromMs !== undefined && { fromMs }),
    ...(toMs !== undefined && { toMs }),
  };
}

function whole<Default extends number | undefined>(
  values: Values,
  flag: 'seeds' | 'first' | 'jobs' | 'failures' | 'minutes' | 'seed' | 'from-ms' | 'to-ms',
  otherwise: Default,
  least = 1,
): number | Default {
  const text = values[flag];
  if (text === undefined) return otherwise;
  const number = /^\d{1,15}$/.test(text) ? Number(text) : Number.NaN;
  if (!(number >= least) || (flag === 'jobs' && number > 64))
    throw new WrongFlag(
      `--${flag}: expected an integer from ${least}${flag === 'jobs' ? ' to 64' : ''}; found ${text}`,
    );
  return number;
}
