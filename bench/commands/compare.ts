/**
 * `bench` and `bench compare` compare Kindred with etcd and with a no-op baseline. `--profile` runs one row under the CPU profiler.
 * h2load sends the unary calls to every system.
 */

import { mkdir } from 'node:fs/promises';
import { join } from 'node:path';
import { UnaryClients } from '../load/unary-call.ts';
import { type MeasureOptions, measure } from '../measure.ts';
import type { Measurement } from '../measurement.ts';
import { profileText } from '../profiling/profile.ts';
import { whole } from '../report/format.ts';
import { mediansOf } from '../report/median.ts';
import { allRows, quorumPutThroughOneName, type Row } from '../report/rows.ts';
import { costText, type RowResult, tableText } from '../report/table.ts';
import { notify, type Session, say } from '../session.ts';
import type { Cluster } from '../targets/cluster.ts';
import { startKindred } from '../targets/cluster-kindred.ts';

/** An unmeasured run of each Kindred row before the first round. Unlike etcd, Kindred needs JIT compilation. */
const prime = { warmUpMs: 200, windowMs: 800 };
const profiled = { warmUpMs: 3_000, windowMs: 10_000 };

export interface CompareOptions extends Omit<MeasureOptions, 'unaryDriver'> {
  readonly rounds: number;
  /** Selects rows by name. */
  readonly chosen: (name: string) => boolean;
}

/** A row as saved in the results file. */
export interface KeptRow extends Pick<Row, 'system' | 'name' | 'comparedWith'> {
  readonly median: RowResult['median'];
}

/** Returns exit code 1 if an operation failed. */
export async function runCompare(session: Session, options: CompareOptions): Promise<number> {
  const { etcd, h2load } = session.versions;
  if (etcd === undefined) say('skipping etcd because it is not installed (Debian: apt install etcd-server)');
  const rows: [Row, Cluster][] = [];
  for (const row of allRows()) {
    const cluster = options.chosen(row.name) ? await session.cluster(row.system) : undefined;
    if (cluster !== undefined) rows.push([row, cluster]);
  }
  const run = runner(session, options);
  try {
    for (const [row, cluster] of rows) if (row.system !== 'etcd') await run(row, cluster, prime);
    const rounds = new Map(rows.map(([row]): [Row, Measurement[]] => [row, []]));
    for (let round = 1; round <= options.rounds; round++) {
      for (const [row, cluster] of rows) {
        const measurement = await run(row, cluster, options);
        rounds.get(row)?.push(measurement);
        const figure = whole(measurement.perSecond);
        notify(`round ${round} of ${options.rounds}: ${row.system} ${row.name}: ${figure}/s`);
      }
    }
    const results = [...rounds].map(
      ([row, measured]): RowResult => ({ row, rounds: measured, median: mediansOf(measured) }),
    );
    const { lanes: workers, streams, windowMs } = options;
    say(
      `\nmedians of ${options.rounds} rounds of ${windowMs / 1000} s; unary: ${workers} connections with ${streams} calls in flight ` +
        `(${h2load === undefined ? 'grpc-js' : `h2load ${h2load}`}); Kindred on ${session.engine}` +
        `${etcd === undefined ? '' : `; etcd ${etcd}`}; three nodes each, all on this machine\n`,
    );
    say(tableText(results));
    const cost = costText(results);
    if (cost !== '') say(`${cost}\n`);
    const kept = results.map(({ row, rounds: measured, median }) => {
      const { system, name, comparedWith } = row;
      return { system, name, comparedWith, median, rounds: measured };
    });
    await session.keepResults('compare', { options, rows: kept });
    const failed = results.filter(({ median }) => median.failures > 0);
    for (const { row, rounds: measured } of failed) {
      say(`${row.name}: ${measured.find((each) => each.firstFailure !== undefined)?.firstFailure}`);
    }
    return failed.length > 0 ? 1 : 0;
  } finally {
    run.close();
  }
}

/** Runs one Kindred row with the CPU profiler on the coordinator. */
export async function runProfile(session: Session, options: CompareOptions): Promise<number> {
  const kindredRows = allRows().filter((row) => row.system === 'kindred' && options.chosen(row.name));
  const row = kindredRows.find(({ name }) => name === quorumPutThroughOneName) ?? kindredRows[0];
  if (row === undefined) throw new Error('no Kindred row matches that name');
  const profileDirectory = join(session.directory, 'profile');
  await mkdir(profileDirectory);
  const cluster = await session.own('profiled', async () =>
    session.warm(
      await startKindred({
        directory: join(session.directory, 'kindred'),
        engine: session.engine,
        profileDirectory,
      }),
    ),
  );
  const run = runner(session, options);
  const { perSecond, cpuMicrosEach } = await run(row, cluster, profiled).finally(() => run.close());
  say(`${row.name}, profiled: ${whole(perSecond)}/s`);
  say(
    `CPU us/op of each node, all threads: ${cpuMicrosEach?.map((each) => each.toFixed(0)).join(', ') ?? 'unknown'}`,
  );
  // The node writes the profile when it exits.
  await session.stop('profiled');
  say(await profileText(profileDirectory, { lastMs: profiled.windowMs }));
  return 0;
}

interface Runner {
  (
    row: Row,
    cluster: Cluster,
    times: { readonly warmUpMs: number; readonly windowMs: number },
  ): Promise<Measurement>;
  close(): void;
}

function runner(session: Session, options: CompareOptions): Runner {
  const clients = new UnaryClients();
  const { directory, versions } = session;
  const unaryDriver = versions.h2load === undefined ? 'grpc-js' : 'h2load';
  if (unaryDriver === 'grpc-js') {
    say(
      'h2load is not installed (Debian: apt install nghttp2-client); sending unary calls with grpc-js, which uses much more CPU',
    );
  }
  const { lanes: workers, streams } = options;
  return Object.assign(
    (row: Row, cluster: Cluster, { warmUpMs, windowMs }: { warmUpMs: number; windowMs: number }) =>
      measure(
        row,
        cluster,
        { clients, directory },
        { lanes: workers, streams, unaryDriver, warmUpMs, windowMs },
      ),
    { close: () => clients.close() },
  );
}
