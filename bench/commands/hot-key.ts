/**
 * `bench hot-key` compares 1,000 concurrent reads of one key with the same load spread over all keys, and measures the effect on
 * readers of other keys.
 */

import { conclude, type InterleavedOptions, interleaved, type LoadRow } from '../interleaved.ts';
import { median } from '../report/median.ts';
import { type Session, say } from '../session.ts';
import { type LoadSpec, load, plainLoad } from './load.ts';

const hot = 'get QUORUM, one key, 1,000 at a time';
const all = 'get QUORUM, all keys, 1,000 at a time';
const connections = 100;
const closed = { kind: 'closed', inFlight: 10 } as const;
/** The allowed increase in the p99 of reads of other keys. */
const p99TimesMax = 2;

const others: LoadSpec = {
  ...plainLoad,
  target: 'kindred',
  connections: 12,
  arrivals: { kind: 'closed', inFlight: 1 },
};
/** Uses a different value size so that it gets a separate key. */
export const hotKeyLoad: LoadSpec = { ...others, connections, arrivals: closed, keys: 1, valueBytes: 101 };

/** Returns exit code 1 if an operation failed. */
export async function runHotKey(session: Session, options: InterleavedOptions): Promise<number> {
  const rows: LoadRow[] = [
    { system: 'kindred', name: hot, spec: hotKeyLoad },
    { system: 'kindred', name: all, spec: { ...others, connections, arrivals: closed } },
  ];
  const results = await interleaved(session, rows, options);
  const cluster = await session.kindred();
  const besideHot: number[] = [];
  const besideAll: number[] = [];
  for (let round = 0; round < options.rounds; round++) {
    for (const [spec, p99s] of [
      [hotKeyLoad, besideHot],
      [rows[1]?.spec as LoadSpec, besideAll],
    ] as const) {
      const [figures] = await Promise.all([load(cluster, others, options), load(cluster, spec, options)]);
      p99s.push(figures.p99Ms);
    }
  }
  const [hotMs, allMs] = [median(besideHot), median(besideAll)];
  const code = await conclude(session, 'hot-key', 'one hot key', { options, rows: results });
  const rateOf = (name: string): number =>
    results.find((row) => row.name === name)?.median.perSecond ?? Number.NaN;
  say(`\none key: ${(rateOf(hot) / rateOf(all)).toFixed(2)} x the rate of all keys`);
  say(
    `p99 of other keys: ${hotMs.toFixed(2)} ms with the hot key, ${allMs.toFixed(2)} ms with the same load spread over all keys: ` +
      `${(hotMs / allMs).toFixed(2)} x (goal: at most ${p99TimesMax} x)`,
  );
  return code;
}
