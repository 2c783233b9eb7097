/** `bench restore` restores one backup into three empty nodes with this checkout and with an earlier commit, in alternating rounds. */

import { execFile } from 'node:child_process';
import { existsSync } from 'node:fs';
import { appendFile, mkdir, rename, rm } from 'node:fs/promises';
import { join } from 'node:path';
import { promisify } from 'node:util';
import type { RealNode } from '../../test/support/clusters/real-cluster.ts';
import { root } from '../../tools/command.ts';
import { checkoutOfRelease, hashOf } from '../../tools/releases.ts';
import { median } from '../report/median.ts';
import { alternating, pairedRatioOf } from '../report/rounds.ts';
import { columnTable } from '../report/table.ts';
import { notify, type Session, say } from '../session.ts';
import type { Cluster } from '../targets/cluster.ts';
import { startKindred } from '../targets/cluster-kindred.ts';

export interface RestoreOptions {
  readonly keys: number;
  readonly rounds: number;
  readonly commit: string;
}

interface RestoreFigures {
  readonly durationMs: number;
  /** The CPU time per key, in microseconds. */
  readonly nodesMicros: number;
  readonly commandMicros: number;
  /** The percentage of the records that the busiest endpoint received. */
  readonly busiestPercent: number;
  /** The keys that anti-entropy repaired, during the restore or in a full repair after it, plus the hints that were stored. */
  readonly repairs: number;
}

const columns: Readonly<Record<keyof RestoreFigures, string>> = {
  durationMs: 'ms',
  nodesMicros: 'nodes, CPU us/key',
  commandMicros: 'command, CPU us/key',
  busiestPercent: 'busiest endpoint, %',
  repairs: 'hints and repairs',
};
const timeRatioMax = 0.5;
const busiestPercentMax = 50;
const rowsPerWrite = 10_000;
/** Makes the command print its own resource usage when it exits. */
const reportUsage = `data:text/javascript,process.on('exit',()=>console.error(JSON.stringify(process.resourceUsage())))`;

/** Returns exit code 0 if the restore took at most half as long, was spread over the endpoints, and left nothing to repair. */
export async function runRestore(session: Session, options: RestoreOptions): Promise<number> {
  const commit = await hashOf(options.commit);
  const earlier = await checkoutOfRelease(commit);
  const backup = await backupOf(session, earlier, options.keys);
  const sides = await alternating([undefined, earlier], options.rounds, (checkout) =>
    measureRestore(session, checkout, backup, options.keys),
  );
  const names = Object.keys(columns) as (keyof RestoreFigures)[];
  const rows = sides.map((rounds, at) => [
    at === 0 ? 'this checkout' : commit.slice(0, 8),
    '',
    ...names.map((name) => median(rounds.map((round) => round[name])).toFixed(0)),
  ]);
  say(
    `\n${options.keys.toLocaleString('en')} keys into three empty nodes; medians of ${options.rounds} rounds\n`,
  );
  say(columnTable(['', '', ...Object.values(columns)], rows));
  const [own = [], other] = sides;
  const ratio = pairedRatioOf('durationMs', own, other);
  say(`\ntime relative to ${commit.slice(0, 8)}: ${ratio.value.toFixed(2)} (${ratio.detail})`);
  await session.keepResults('restore', { options, own, earlier: other });
  const isSound = own.every((round) => round.busiestPercent <= busiestPercentMax && round.repairs === 0);
  return isSound && ratio.value <= timeRatioMax ? 0 : 1;
}

/** Returns a backup of values of about 100 bytes. The earlier commit writes it, so that both sides can read it. */
async function backupOf(session: Session, checkout: string, keys: number): Promise<string> {
  const backup = join(session.dataDirectory, `backup-${keys}`);
  if (existsSync(backup)) return backup;
  notify('filling a node and backing it up');
  const directory = join(session.directory, 'source');
  const { engine } = session;
  const cluster = await session.own('source', () => startKindred({ directory, engine, checkout, nodes: 1 }));
  const file = join(directory, 'rows.csv');
  await appendFile(file, 'id,name,email,city,amount\n');
  for (let from = 0; from < keys; from += rowsPerWrite) {
    const rows = Array.from({ length: Math.min(rowsPerWrite, keys - from) }, (_, at) => {
      const number = from + at;
      return `user-${number},Name ${number},u${number}@example.com,Berlin,${(number * 7_919) % 100_000}\n`;
    });
    await appendFile(file, rows.join(''));
  }
  await kindred(checkout, cluster, 'import', file);
  await mkdir(session.dataDirectory, { recursive: true });
  const unfinished = `${backup}-unfinished`;
  await rm(unfinished, { recursive: true, force: true });
  await kindred(checkout, cluster, 'backup', unfinished);
  await rename(unfinished, backup);
  await session.stop('source');
  return backup;
}

async function measureRestore(
  session: Session,
  checkout: string | undefined,
  backup: string,
  keys: number,
): Promise<RestoreFigures> {
  const directory = join(session.directory, 'target');
  await rm(directory, { recursive: true, force: true });
  const options = { directory, engine: session.engine, ...(checkout !== undefined && { checkout }) };
  const cluster = await session.own('target', () => startKindred(options));
  const cpuMicros = (): number =>
    cluster.processes.reduce((sum, server) => sum + (server.cpuMicros() ?? Number.NaN), 0);
  const [microsBefore, startedMs] = [cpuMicros(), performance.now()];
  const usage = await kindred(checkout, cluster, 'restore', backup);
  const [nodesMicros, durationMs] = [cpuMicros() - microsBefore, performance.now() - startedMs];
  await kindred(checkout, cluster, 'repair', '--watch');
  const metrics = await Promise.all((cluster.nodes as RealNode[]).map((node) => node.metrics()));
  await session.stop('target');
  const received = metrics.map((each) =>
    each.sum('kindred_requests_total', { method: 'Import', code: 'OK' }),
  );
  const total = received.reduce((sum, each) => sum + each, 0);
  if (total < keys) throw new Error(`the nodes imported only ${total} of ${keys} records`);
  const figures = {
    durationMs,
    nodesMicros: nodesMicros / keys,
    commandMicros: (usage.userCPUTime + usage.systemCPUTime) / keys,
    busiestPercent: (100 * Math.max(...received)) / total,
    repairs: metrics.reduce(
      (sum, each) =>
        sum + each.sum('kindred_comparison_repaired_keys_total') + each.sum('kindred_hints_kept_total'),
      0,
    ),
  };
  notify(
    `${checkout === undefined ? 'this checkout' : 'earlier commit'}: ${(durationMs / 1000).toFixed(1)} s`,
  );
  return figures;
}

/** Runs a command against all of the cluster's endpoints, and returns its resource usage. Rejects if the command fails. */
async function kindred(
  checkout: string | undefined,
  { endpoints }: Cluster,
  ...words: readonly string[]
): Promise<NodeJS.ResourceUsage> {
  const program = ['--import', reportUsage, join(checkout ?? root, 'src/main.ts')];
  const { stderr } = await promisify(execFile)(process.execPath, [
    ...program,
    ...words,
    '-e',
    endpoints.join(),
  ]);
  return JSON.parse(stderr.trim().split('\n').at(-1) as string) as NodeJS.ResourceUsage;
}
