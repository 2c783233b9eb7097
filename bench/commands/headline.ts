/** `bench headline` compares Kindred with etcd as applications see them: through client libraries with default options. */

import { rm, writeFile } from 'node:fs/promises';
import { join } from 'node:path';
import { untilWarm } from '../profiling/cache-usage.ts';
import { type CommandLine, install, type Language, languages } from '../real-clients/install.ts';
import {
  drawKeys,
  type Figures,
  type Job,
  LoadProgram,
  medianFigures,
  type StoreName,
} from '../real-clients/load-program.ts';
import { type Line, markdownTable, textLine } from '../real-clients/tables.ts';
import { chosenRows, type Row, verdicts } from '../real-clients/workloads.ts';
import { whole } from '../report/format.ts';
import { type Session, say } from '../session.ts';
import type { Cluster } from '../targets/cluster.ts';
import { startEtcd } from '../targets/cluster-etcd.ts';
import { startKindred } from '../targets/cluster-kindred.ts';
import { startFilledEtcd, startFilledKindred } from '../targets/filled-clusters.ts';

export const bucketNames = ['lww', 'siblings'] as const;

export interface HeadlineOptions {
  readonly clients: readonly Language[];
  readonly buckets: readonly (typeof bucketNames)[number][];
  /** See `chosenRows`. */
  readonly rows: readonly string[] | undefined;
  /** The number of keys in each bucket, and in etcd. */
  readonly keys: number;
  /** The size of Kindred's cluster. etcd always has three members. */
  readonly nodes: number;
  readonly rounds: number;
  readonly seconds: number;
  /** The length of the warm-up of each bucket. */
  readonly warmUpSeconds: number;
  /** Also measures the Go client with direct routing and with a shared pipeline. */
  readonly variants: boolean;
  /** Kindred's settings, as `name=value`. */
  readonly settings: readonly string[];
}

/** A store, and the way that a client uses it. */
interface Side {
  readonly name: string;
  readonly store: StoreName;
  readonly bucket: string;
}

const etcdSide: Side = { name: 'etcd', store: 'etcd', bucket: '' };
const buckets = [{ name: 'lww', conflict_policy: 'last-write-wins' }, { name: 'siblings' }];
const coldSeconds = 5;

/** Returns exit code 1 if a call failed. A missed target doesn't change the exit code, because it depends on the machine. */
export async function runHeadline(session: Session, options: HeadlineOptions): Promise<number> {
  const commands = new Map<Language, CommandLine>();
  for (const client of new Set(chosenRows(options.clients, options.rows).map((row) => row.client))) {
    const installation = await install(client);
    if (installation.kind === 'installed') commands.set(client, installation.command);
    else say(`skipping the ${client} client; ${installation.advice} to measure it`);
  }
  if (commands.size === 0) {
    say('none of the chosen clients can run, so there is nothing to measure');
    return 1;
  }
  const { etcd } = session.versions;
  if (etcd === undefined) say('skipping etcd; install it to compare Kindred with it');
  const { nodes, keys, rounds, seconds, settings } = options;
  const heading =
    `Kindred on ${nodes} nodes${settings.map((each) => `, ${each}`).join('')}` +
    `${etcd === undefined ? '' : `; etcd ${etcd} on 3 members`}; ${whole(keys)} keys; ` +
    `medians of ${rounds} rounds of ${seconds} s; CPU time per call; peak memory without and with mapped files`;
  say(`\n${heading}\n\n${textLine()}`);
  using comparison = new Comparison(session, options, commands);
  const lines: Line[] = [];
  for (const row of chosenRows([...commands.keys()], options.rows)) {
    const measured = await comparison.measure(row);
    say(`${measured.map(textLine).join('\n')}\n`);
    lines.push(...measured);
  }
  const failed = lines.filter(({ median }) => median.failures > 0);
  for (const { workload, client, store, median } of failed)
    say(`${workload}, ${client}, ${store}: ${median.failures} calls FAILED; the first: ${median.firstError}`);
  const all = lines.flatMap((line) => line.verdicts);
  if (all.length > 0) say(`${all.filter(({ isMet }) => isMet).length} of ${all.length} targets met`);
  const path = (await session.keepResults('headline', { options, lines })).replace(/json$/, 'md');
  await writeFile(path, `${heading}\n\n${markdownTable(lines)}`);
  say(`saved a Markdown table to ${path}`);
  return failed.length > 0 ? 1 : 0;
}

/** Starts and fills each cluster on first use, and keeps each load program connected between rows. */
class Comparison {
  readonly #session: Session;
  readonly #options: HeadlineOptions;
  readonly #commands: ReadonlyMap<Language, CommandLine>;
  readonly #programs = new Map<string, LoadProgram>();

  constructor(session: Session, options: HeadlineOptions, commands: ReadonlyMap<Language, CommandLine>) {
    this.#session = session;
    this.#options = options;
    this.#commands = commands;
  }

  async measure(row: Row): Promise<Line[]> {
    const { workload, client } = row;
    const { keys, nodes } = this.#options;
    const { callers, perSecond, putPercent, valueBytes, distribution, isCold } = workload;
    const seconds = isCold ? coldSeconds : this.#options.seconds;
    const runs = this.#sides(client).map((side) => ({ side, rounds: [] as Figures[] }));
    const jobOf = ({ bucket }: Side, seconds: number): Job => {
      // Each job gets new keys, so that it doesn't find those of the previous job in a cache.
      const keysPath = drawKeys(this.#session.directory, distribution, { keys, seconds });
      return { callers, perSecond, putPercent, valueBytes, seconds, keysPath, bucket };
    };
    if (!isCold) {
      // Fill both stores first, so that neither sits idle for long after its warm-up.
      for (const { side } of runs) await this.#filled(side);
      for (const { side } of runs) await this.#program(this.#fastestClient(), side);
      for (const { side } of runs) await this.#program(client, side);
    }
    // At a fixed rate, a client sends single calls. The general warm-up sends batches, so it doesn't run that code.
    for (const { side } of perSecond > 0 ? runs : [])
      await (await this.#program(client, side)).run(jobOf(side, this.#options.warmUpSeconds));
    for (let round = 0; round < this.#options.rounds; round++) {
      // The machine's speed drifts, so alternate the order.
      for (const { side, rounds } of round % 2 === 0 ? runs : runs.toReversed()) {
        const job = jobOf(side, seconds);
        rounds.push(
          isCold
            ? await this.#runCold(client, side, job)
            : await (await this.#program(client, side)).run(job),
        );
      }
    }
    const results = runs.map((run) => ({ ...run, median: medianFigures(run.rounds) }));
    const etcd = results.find(({ side }) => side === etcdSide)?.median;
    return results.map(({ side, rounds, median }) => ({
      workload: workload.name,
      client,
      store: side.name,
      median,
      rounds,
      timesEtcd:
        side === etcdSide || etcd === undefined || perSecond > 0
          ? undefined
          : median.perSecond / etcd.perSecond,
      verdicts: side.store === 'kindred' && nodes === 3 ? verdicts(row, median, etcd) : [],
    }));
  }

  [Symbol.dispose](): void {
    for (const program of this.#programs.values()) program[Symbol.dispose]();
  }

  #sides(client: Language): Side[] {
    const { buckets: names, variants } = this.#options;
    const sides = names.map((bucket): Side => ({ name: `Kindred ${bucket}`, store: 'kindred', bucket }));
    if (variants && client === 'go') {
      const bucket = names[0] as string;
      sides.push({ name: 'Kindred routed', store: 'kindred-routed', bucket });
      sides.push({ name: 'Kindred pipeline', store: 'kindred-pipeline', bucket });
    }
    return this.#session.versions.etcd === undefined ? sides : [...sides, etcdSide];
  }

  #fastestClient(): Language {
    return languages.find((client) => this.#commands.has(client)) as Language;
  }

  #start(side: Side, directory: string): Promise<Cluster> {
    if (side === etcdSide) return startEtcd({ directory });
    const { nodes, settings } = this.#options;
    return startKindred({
      directory,
      engine: this.#session.engine,
      nodes,
      buckets,
      settings,
      keepsPorts: true,
    });
  }

  async #runCold(client: Language, side: Side, job: Job): Promise<Figures> {
    const directory = join(this.#session.directory, 'cold');
    const cluster = await this.#session.own('cold', () => this.#start(side, directory));
    let figures: Figures;
    {
      using program = new LoadProgram(this.#commands.get(client) as CommandLine, side.store, cluster);
      figures = await program.run(job);
    }
    await this.#session.stop('cold');
    await rm(directory, { recursive: true });
    return figures;
  }

  /** Returns a connected program that has warmed up. The fastest client also warms up the servers, for the same time on both stores. */
  async #program(client: Language, side: Side): Promise<LoadProgram> {
    const name = `${client} ${side.store}`;
    const known = this.#programs.get(name);
    if (known !== undefined) return known;
    const cluster = await this.#filled(side);
    await untilWarm(side.store, cluster);
    const program = new LoadProgram(this.#commands.get(client) as CommandLine, side.store, cluster);
    this.#programs.set(name, program);
    const { keys, seconds, warmUpSeconds, buckets: names } = this.#options;
    const { directory } = this.#session;
    if (client === this.#fastestClient() && (side.store === 'kindred' || side === etcdSide)) {
      for (const bucket of names) await program.warmUp(directory, { bucket, keys, seconds: warmUpSeconds });
    } else await program.warmUp(directory, { bucket: side.bucket, keys, seconds });
    return program;
  }

  #filled(side: Side): Promise<Cluster> {
    const session = this.#session;
    const { keys, nodes, settings, buckets: filled } = this.#options;
    return side === etcdSide
      ? session.own('etcd', () => startFilledEtcd(session, keys))
      : session.own('kindred', () => startFilledKindred(session, { keys, nodes, settings, buckets, filled }));
  }
}
