/** The options of `npm run chaos`. */

import { parseArgs } from 'node:util';
import { FAULT_KINDS, type FaultKind } from './fault-kinds.ts';

export interface ChaosOptions {
  readonly kinds: readonly FaultKind[];
  readonly rounds: number;
  readonly seconds: number;
  /** The engine for all faults. By default, engine-dependent faults run with both engines and the rest use lsm. */
  readonly engine: 'lsm' | 'btree' | undefined;
  readonly nodes: number;
  readonly seed: number;
  readonly network: 'namespaces' | 'proxies' | undefined;
  readonly json: boolean;
}

export type ParsedChaosOptions =
  | { readonly kind: 'run'; readonly options: ChaosOptions }
  | { readonly kind: 'help' }
  | { readonly kind: 'list'; readonly json: boolean }
  | { readonly kind: 'clean-up' }
  | { readonly kind: 'wrong'; readonly problem: string };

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

Exit codes: 0 if all guarantees held, 1 for a violation or a failed run, 2 for a usage error, 130 if interrupted.
`;

export function parseChaosOptions(args: readonly string[]): ParsedChaosOptions {
  try {
    const { values } = parseArgs({
      args: [...args],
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
        help: { type: 'boolean', short: 'h', default: false },
        'clean-up': { type: 'boolean', default: false },
      },
    });
    if (values.help) return { kind: 'help' };
    if (values.list) return { kind: 'list', json: values.json };
    if (values['clean-up']) return { kind: 'clean-up' };
    const options: ChaosOptions = {
      kinds: values.kind.length === 0 ? FAULT_KINDS : values.kind.map(kindNamed),
      rounds: whole('--rounds', values.rounds, 1, 1_000),
      seconds: whole('--seconds', values.seconds, 1, 3_600),
      engine: values.engine === undefined ? undefined : oneOf('--engine', values.engine, ['lsm', 'btree']),
      nodes: whole('--nodes', values.nodes, 3, 9),
      seed: whole('--seed', values.seed, 0, Number.MAX_SAFE_INTEGER),
      network:
        values.network === undefined
          ? undefined
          : oneOf('--network', values.network, ['namespaces', 'proxies']),
      json: values.json,
    };
    return { kind: 'run', options };
  } catch (error) {
    return { kind: 'wrong', problem: error instanceof Error ? error.message : String(error) };
  }
}

function kindNamed(name: string): FaultKind {
  const kind = FAULT_KINDS.find((known) => known.name === name);
  if (kind === undefined) {
    throw new Error(
      `unknown --kind ${name}; choose from ${FAULT_KINDS.map((known) => known.name).join(', ')}`,
    );
  }
  return kind;
}

function whole(flag: string, text: string, least: number, most: number): number {
  const value = Number(text);
  if (text.trim() === '' || !Number.isSafeInteger(value) || value < least || value > most) {
    throw new Error(`${flag} ${text}: must be a whole number from ${least} to ${most}`);
  }
  return value;
}

function oneOf<const Value extends string>(flag: string, text: string, values: readonly Value[]): Value {
  const value = values.find((known) => known === text);
  if (value === undefined) throw new Error(`${flag} ${text}: must be ${values.join(' or ')}`);
  return value;
}
