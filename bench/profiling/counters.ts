/** `bench counters` compares increments with puts, and measures the throughput of one counter with 1 and 100 clients. */

import { type LoadSpec, plainLoad } from '../commands/load.ts';
import { conclude, type InterleavedOptions, interleaved, type LoadRow } from '../interleaved.ts';
import { type Session, say } from '../session.ts';

const put = 'put';
const increment = 'increment';
const hotKey = 'one counter, 1 client';
const hotKeyOfMany = 'one counter, 100 clients';
/** The goal for an increment's CPU time, as a multiple of a put's. */
const costMax = 1.2;
const perSecondMin = 10_000;

/** Each client connects to every node. Counters use separate keys, because a key written by a put rejects updates. */
const counters = { valueBytes: 1, writes: 'increments' } as const;
const hot = { ...counters, valueBytes: 2, keys: 1, writes: 'increments with request ids' } as const;

/** Returns exit code 1 if an operation failed. */
export async function runCounters(session: Session, options: InterleavedOptions): Promise<number> {
  const rows = [
    row(put, 12, 4, {}),
    row(increment, 12, 4, counters),
    row('increment with a request id', 12, 4, { ...counters, valueBytes: 3, writes: hot.writes }),
    row(hotKey, 3, 64, hot),
    row(hotKeyOfMany, 100, 4, hot),
    row('one counter, 1 client, pipelined', 1, 512, { ...hot, target: 'kindred-pipeline' }),
  ];
  const results = await interleaved(session, rows, options);
  const of = (wanted: string) => results.find(({ name }) => name === wanted)?.median;
  const code = await conclude(session, 'counters', 'counters at QUORUM', { options, rows: results });
  const cost = (of(increment)?.cpuMicros ?? Number.NaN) / (of(put)?.cpuMicros ?? Number.NaN);
  say(`\nCPU of an increment: ${cost.toFixed(2)} x that of a put (goal: at most ${costMax})`);
  for (const name of [hotKey, hotKeyOfMany]) {
    const perSecond = Math.round(of(name)?.perSecond ?? Number.NaN);
    say(`${name}: ${perSecond.toLocaleString('en')}/s (goal: ${perSecondMin.toLocaleString('en')}/s)`);
  }
  return code;
}

function row(name: string, connections: number, inFlight: number, spec: Partial<LoadSpec>): LoadRow {
  const mix = { shares: { update: 1 }, distribution: 'uniform' } as const;
  const arrivals = { kind: 'closed', inFlight } as const;
  return {
    system: 'kindred',
    name,
    spec: { ...plainLoad, target: 'kindred', connections, arrivals, mix, ...spec },
  };
}
