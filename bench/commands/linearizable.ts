/** `bench linearizable` compares linearizable buckets with etcd, and measures the increment rate of one linearizable counter. */

import { conclude, type InterleavedOptions, interleaved, type LoadRow } from '../interleaved.ts';
import { whole } from '../report/format.ts';
import { linearizableBucket, type Session, say } from '../session.ts';
import { type LoadSpec, plainLoad } from './load.ts';

const put = 'put';
const putToLeader = 'put, sent to the leader';
const firstPut = 'put, a new key each time';
const get = 'get';
const compareAndSet = 'compare and set, one key, 12 clients';
const hotCounter = 'one counter, 100 clients';
/** The goals, as multiples of etcd's rate. */
const ratiosMin = { [put]: 1, [putToLeader]: 1, [firstPut]: 0.9, [get]: 2, [compareAndSet]: 1 } as const;
const incrementsPerSecondMin = 10_000;

/** Returns exit code 1 if an operation failed. */
export async function runLinearizable(session: Session, options: InterleavedOptions): Promise<number> {
  const writes = { mix: { shares: { update: 1 }, distribution: 'uniform' } } as const;
  const inserts = { mix: { shares: { insert: 1 }, distribution: 'uniform' } } as const;
  const rows = [
    ...both(put, 12, 4, writes),
    // Both stores get twelve connections, because each of these clients connects to every Kindred node.
    row('kindred-linearizable', putToLeader, 4, 12, { ...writes, toLeader: true }),
    row('etcd', putToLeader, 12, 4, { ...writes, toLeader: true }),
    ...both(firstPut, 12, 4, inserts).map((each) => ({ ...each, hasNewKeys: true })),
    ...both(get, 12, 4, {}),
    ...both(compareAndSet, 12, 1, { ...writes, keys: 1, valueBytes: 101, writes: 'compare and set' }),
    row('kindred-linearizable', hotCounter, 100, 4, {
      ...{ ...writes, keys: 1, valueBytes: 2, writes: 'increments with request ids' },
    }),
  ];
  const results = await interleaved(session, rows, options);
  const heading = 'linearizable buckets compared with etcd';
  const code = await conclude(session, 'linearizable', heading, { options, rows: results });
  const rateOf = (system: LoadRow['system'], wanted: string): number =>
    results.find((each) => each.system === system && each.name === wanted)?.median.perSecond ?? Number.NaN;
  say('');
  for (const [name, goal] of Object.entries(ratiosMin)) {
    const ratio = rateOf('kindred-linearizable', name) / rateOf('etcd', name);
    if (!Number.isNaN(ratio)) say(`${name}: ${ratio.toFixed(2)} x etcd (goal: at least ${goal})`);
  }
  const increments = whole(rateOf('kindred-linearizable', hotCounter));
  say(`${hotCounter}: ${increments}/s (goal: ${incrementsPerSecondMin.toLocaleString('en')}/s)`);
  return code;
}

function both(name: string, connections: number, inFlight: number, spec: Partial<LoadSpec>): LoadRow[] {
  return (['kindred-linearizable', 'etcd'] as const).map((system) =>
    row(system, name, connections, inFlight, spec),
  );
}

function row(
  system: 'kindred-linearizable' | 'etcd',
  name: string,
  connections: number,
  inFlight: number,
  spec: Partial<LoadSpec>,
): LoadRow {
  const target = system === 'etcd' ? system : 'kindred';
  const bucket = system === 'etcd' ? {} : { bucket: linearizableBucket };
  const arrivals = { kind: 'closed', inFlight } as const;
  return { system, name, spec: { ...plainLoad, target, connections, arrivals, ...bucket, ...spec } };
}
