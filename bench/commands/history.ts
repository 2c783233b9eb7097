/** `bench history` measures the cost of a history. It sends the same loads to two buckets of one cluster in turn. */

import { join } from 'node:path';
import { whole } from '../report/format.ts';
import { atLeast } from '../report/results.ts';
import { alternating, pairedRatioOf } from '../report/rounds.ts';
import { Scorecard } from '../report/scorecard.ts';
import { notify, type Session, say } from '../session.ts';
import type { Cluster } from '../targets/cluster.ts';
import { startKindred } from '../targets/cluster-kindred.ts';
import { type LoadFigures, type LoadTimes, loadFromHere, plainLoad } from './load.ts';

export interface HistoryOptions extends LoadTimes {
  readonly rounds: number;
  readonly policies: readonly string[];
  readonly keys: number;
  readonly sizes: readonly number[];
}

export const historyPolicies = ['siblings', 'last-write-wins', 'linearizable'] as const;
const entries = 20;
/** The shares of the rate that values of up to `targetBytesMax` must keep. */
const targets = { get: 0.9, put: 0.6 };
const targetBytesMax = 100;
const mixes = { get: { read: 1 }, put: { update: 1 } };
/** The unmeasured rounds before each comparison, in which V8 compiles its code. */
const warmUpRounds = 3;

/** Returns exit code 1 if a call failed or a target was missed. */
export async function runHistory(session: Session, options: HistoryOptions): Promise<number> {
  const buckets = options.policies.flatMap((policy) => [
    { name: `${policy}-history`, conflict_policy: policy, history: entries },
    { name: `${policy}-plain`, conflict_policy: policy },
  ]);
  const directory = join(session.directory, 'history');
  const cluster = await session.own('kindred', () =>
    startKindred({ directory, engine: session.engine, buckets }),
  );
  const card = new Scorecard();
  for (const valueBytes of options.sizes)
    for (const policy of options.policies) await compare(cluster, card, { ...options, policy, valueBytes });
  return await card.conclude(session, 'history', options);
}

async function compare(
  cluster: Cluster,
  card: Scorecard,
  {
    policy,
    valueBytes,
    ...options
  }: HistoryOptions & { readonly policy: string; readonly valueBytes: number },
): Promise<void> {
  // Filling the history of one key writes 8 MB to each replica if the values are large.
  const isLarge = valueBytes > 1_000;
  const keys = isLarge ? Math.ceil(options.keys / 10) : options.keys;
  // A put of a large history takes about as long as a usual window, so those puts get fewer and longer ones.
  const stretches = { get: 1, put: isLarge ? 4 : 1 };
  const buckets = [`${policy}-history`, `${policy}-plain`] as const;
  let seed = 0;
  const run = (operation: keyof typeof mixes, bucket: string): Promise<LoadFigures> =>
    loadFromHere(
      cluster,
      {
        ...plainLoad,
        target: 'kindred',
        bucket,
        keys,
        valueBytes,
        seed: ++seed,
        mix: { shares: mixes[operation], distribution: 'uniform' },
        connections: cluster.endpoints.length,
        arrivals: { kind: 'closed', inFlight: 64 },
      },
      {
        warmUpMs: options.warmUpMs * stretches[operation],
        windowMs: options.windowMs * stretches[operation],
      },
    );
  notify(`${policy}: writing ${whole(keys)} keys of ${whole(valueBytes)} bytes`);
  // Only a full history costs what it will cost later. The keys are random, so each gets half again as many puts on average. The other
  // bucket gets enough to have vector clocks of the same length.
  for (const bucket of buckets)
    for (let puts = 0; puts < (bucket === buckets[0] ? 1.5 * entries : 10) * keys; ) {
      const { operations, failures, firstFailure } = await run('put', bucket);
      if (operations === 0 && failures > 0) throw new Error(`no put to ${bucket} succeeded: ${firstFailure}`);
      puts += operations * (1 + options.warmUpMs / options.windowMs);
    }
  for (const operation of ['get', 'put'] as const) {
    const name = `${policy}, ${operation}s of ${whole(valueBytes)} bytes`;
    const measure = (rounds: number): Promise<LoadFigures[][]> =>
      alternating(buckets, Math.ceil(rounds / stretches[operation]), (bucket) => run(operation, bucket));
    await measure(warmUpRounds);
    const [kept = [], plain = []] = await measure(options.rounds);
    const { value, detail } = pairedRatioOf('perSecond', kept, plain);
    const what = `${name}: rate with history=${entries} / without`;
    if (valueBytes <= targetBytesMax) card.add(atLeast(what, value, targets[operation], detail));
    else say(`${what}: ${value.toFixed(2)} (${detail})`);
    const runs = [...kept, ...plain].map(({ failures, firstFailure = '' }) => ({
      failures,
      firstError: firstFailure,
    }));
    card.expectNoErrors(name, runs);
  }
}
