/** `bench history` measures the cost of a history. It sends the same loads to two buckets of one cluster in turn. */

import { join } from 'node:path';
import { percent, whole } from '../report/format.ts';
import { median } from '../report/median.ts';
import { columnTable } from '../report/table.ts';
import { notify, type Session, say } from '../session.ts';
import { startKindred } from '../targets/cluster-kindred.ts';
import { fill, type LoadFigures, type LoadSpec, type LoadTimes, load, plainLoad } from './load.ts';

export interface HistoryOptions extends LoadTimes {
  readonly rounds: number;
  readonly policies: readonly string[];
  readonly keys: number;
}

export const historyPolicies = ['siblings', 'last-write-wins', 'linearizable'] as const;
const entries = 20;
const sizes = [100, 10_000];
const fillTimes = { warmUpMs: 0, windowMs: 5_000 };
const mixes = { get: { read: 1 }, put: { update: 1 } };

/** Returns exit code 1 if a call failed. */
export async function runHistory(session: Session, options: HistoryOptions): Promise<number> {
  const { policies } = options;
  const buckets = policies.flatMap((policy) => [
    { name: `${policy}-plain`, conflict_policy: policy },
    { name: `${policy}-history`, conflict_policy: policy, history: entries },
  ]);
  const directory = join(session.directory, 'history');
  const cluster = await session.own('kindred', () =>
    startKindred({ directory, engine: session.engine, buckets }),
  );
  const results = [];
  for (const valueBytes of sizes) {
    // Filling the history of one key writes 8 MB to each replica if the values are large.
    const keys = valueBytes > 1_000 ? Math.ceil(options.keys / 5) : options.keys;
    const ofSize = [];
    for (const policy of policies) {
      const [plain, kept] = [`${policy}-plain`, `${policy}-history`];
      const filled = {
        target: 'kindred',
        keys,
        valueBytes,
        acceptsAnyLevel: policy !== 'linearizable',
      } as const;
      const specOf = (operation: keyof typeof mixes, bucket: string): LoadSpec => ({
        ...plainLoad,
        ...filled,
        bucket,
        mix: { shares: mixes[operation], distribution: 'uniform' },
        connections: cluster.endpoints.length,
        arrivals: { kind: 'closed', inFlight: 64 },
      });
      for (const bucket of [plain, kept]) await fill(cluster, { ...filled, bucket });
      // Only a full history costs what it will cost later. The keys are random, so each gets twice as many puts on average.
      for (let puts = 0, seed = 1; puts < 2 * entries * keys; seed++) {
        const { operations, firstFailure } = await load(cluster, { ...specOf('put', kept), seed }, fillTimes);
        if (operations === 0) throw new Error(`no put to ${kept} succeeded: ${firstFailure}`);
        puts += operations;
      }
      for (const operation of ['get', 'put'] as const) {
        const rounds: Record<string, LoadFigures>[] = [];
        for (let round = 1; round <= options.rounds; round++) {
          const figures: Record<string, LoadFigures> = {};
          for (const bucket of round % 2 === 0 ? [kept, plain] : [plain, kept])
            figures[bucket] = await load(cluster, specOf(operation, bucket), options);
          rounds.push(figures);
          notify(`${policy}, ${operation} of ${valueBytes} bytes: round ${round} of ${options.rounds}`);
        }
        const [without, withHistory] = [plain, kept].map((bucket) =>
          rounds.map((round) => round[bucket] as LoadFigures),
        );
        ofSize.push({ policy, valueBytes, keys, operation, ...compared(without ?? [], withHistory ?? []) });
      }
    }
    say(
      `\n64 callers and ${whole(keys)} keys with history=${entries}; medians of ${options.rounds} rounds\n`,
    );
    const rows = ofSize.map(({ policy, operation, plain, kept, ratio, cpuRatio }) => [
      policy,
      `${operation}, ${whole(valueBytes)} bytes`,
      whole(plain),
      whole(kept),
      percent(ratio),
      percent(cpuRatio),
    ]);
    say(columnTable(['bucket', '', 'ops/s without', 'ops/s with', 'of the rate', 'of the CPU/op'], rows));
    results.push(...ofSize);
  }
  await session.keepResults('history', { options, results });
  const failures = results.reduce((sum, result) => sum + result.failures, 0);
  if (failures > 0) say(`${failures} calls failed`);
  return failures === 0 ? 0 : 1;
}

/** Compares within each round, so that slow changes in the machine's speed cancel out. */
function compared(plain: readonly LoadFigures[], kept: readonly LoadFigures[]) {
  const ratioOf = (figure: (figures: LoadFigures) => number): number =>
    median(kept.map((each, round) => figure(each) / figure(plain[round] as LoadFigures)));
  return {
    plain: median(plain.map(({ perSecond }) => perSecond)),
    kept: median(kept.map(({ perSecond }) => perSecond)),
    ratio: ratioOf(({ perSecond }) => perSecond),
    cpuRatio: ratioOf(({ cpuMicros = Number.NaN }) => cpuMicros),
    failures: [...plain, ...kept].reduce((sum, { failures }) => sum + failures, 0),
  };
}
