/** The options of `npm run chaos`. */

import { parseArgs } from 'node:util';
import { removeDeadRuns } from '../campaign/run-directory.ts';
import { named, oneOf, type Plan, type Run, whole } from '../campaign/runner.ts';
import { chaosCampaign } from './chaos-run.ts';
import { FAULT_KINDS, type FaultKind } from './fault-kinds.ts';
import { inspectMachine, type Missing } from './machine.ts';
import type { NetworkKind } from './network.ts';

export const CHAOS_HELP = `npm run chaos -- [options]     inject every kind of fault (about 45 minutes)

Requires two idle cores and 2 GB of memory.

  --kind NAME       run only this kind of fault; may be repeated (default: all)
  --rounds N        rounds per fault (default: 3)
  --seconds S       duration of each fault (default: 30)
  --engine KIND     lsm or btree (default: both for disk faults, lsm for the rest)
  --nodes N         cluster size, from 3 to 9 (default: 5)
  --seed N          random seed (default: 1); runs still depend on operating system timing
  --network KIND    namespaces or proxies (default: namespaces if available)
  --list            list the kinds of faults and whether this machine supports them
  --json            print the results as JSON to stdout, and progress to stderr
  --clean-up        clean up after runs that were killed, then exit
`;

export async function planChaos(args: string[]): Promise<Plan | string> {
  const { values } = parseArgs({
    args,
    options: {
      kind: { type: 'string', multiple: true, default: [] },
      rounds: { type: 'string', default: '3' },
      seconds: { type: 'string', default: '30' },
      engine: { type: 'string' },
      nodes: { type: 'string', default: '5' },
      seed: { type: 'string', default: '1' },
      network: { type: 'string' },
      list: { type: 'boolean', default: false },
      json: { type: 'boolean', default: false },
      'clean-up': { type: 'boolean', default: false },
    },
  });
  if (values.list) return list(await inspectMachine(), values.json);
  if (values['clean-up']) return `removed ${(await removeDeadRuns()).join(', ') || 'nothing'}`;
  const kinds = values.kind.map((name) => named('--kind', name, FAULT_KINDS));
  const engine = values.engine && oneOf('--engine', values.engine, ['lsm', 'btree']);
  const network = values.network && oneOf('--network', values.network, ['namespaces', 'proxies']);
  const sizes = {
    rounds: whole('--rounds', values.rounds, 1, 1_000),
    seconds: whole('--seconds', values.seconds, 1, 3_600),
    nodes: whole('--nodes', values.nodes, 3, 9),
    seed: whole('--seed', values.seed, 0),
  };
  const missing = await inspectMachine();
  const runs: Run[] = [];
  const skipped = [];
  for (const kind of kinds.length === 0 ? FAULT_KINDS : kinds) {
    const place = placeOf(kind, missing, network || undefined);
    if (place.kind === 'nowhere') {
      skipped.push({ kind: kind.name, reason: place.reason });
      continue;
    }
    const campaign = chaosCampaign(kind, place.network);
    runs.push({ campaign, sizes: { ...sizes, engine: engine || 'lsm' } });
    if (!engine && kind.disk !== undefined) runs.push({ campaign, sizes: { ...sizes, engine: 'btree' } });
  }
  return { runs, skipped, json: values.json };
}

function list(missing: Missing, json: boolean): string {
  const kinds = FAULT_KINDS.map((kind) => {
    const place = placeOf(kind, missing);
    const here = place.kind === 'on' ? place.network : `unavailable: ${place.reason}`;
    return { name: kind.name, describes: kind.describes, engines: kind.disk ? 'each' : 'lsm', here };
  });
  if (json) return JSON.stringify(kinds, undefined, 2);
  const lines = kinds.map(
    ({ name, describes, engines, here }) =>
      `${name.padEnd(18)} ${describes}${engines === 'each' ? '; each engine' : ''} [${here}]`,
  );
  return lines.join('\n');
}

type Place =
  | { readonly kind: 'on'; readonly network: NetworkKind }
  | { readonly kind: 'nowhere'; readonly reason: string };

/** Returns the network to use for a fault on this machine, or the reason that the fault can't run. */
function placeOf({ needs = [], ...kind }: FaultKind, missing: Missing, wanted?: NetworkKind): Place {
  const reasons = ['linux' as const, ...needs].flatMap((ability) => missing.get(ability) ?? []);
  const network = kind.network ?? wanted ?? (missing.has('namespaces') ? 'proxies' : 'namespaces');
  if (network === 'namespaces' && missing.has(network))
    reasons.push(`network namespaces: ${missing.get(network)}`);
  if (reasons.length > 0) return { kind: 'nowhere', reason: [...new Set(reasons)].join('; ') };
  return { kind: 'on', network };
}
