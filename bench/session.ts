/** State shared by all benchmark commands: a temporary directory, servers that start on demand, and saved results. */

import { execFile } from 'node:child_process';
import { rmSync } from 'node:fs';
import { mkdir, mkdtemp, writeFile } from 'node:fs/promises';
import { join, resolve } from 'node:path';
import { promisify } from 'node:util';
import type { EngineKind } from '../src/storage/engine.ts';
import { warmUp } from './load/warm-up.ts';
import { inspectMachine, type Machine } from './machine.ts';
import { type Cluster, stopCluster } from './targets/cluster.ts';
import { etcdVersion, startEtcd } from './targets/cluster-etcd.ts';
import { startKindred } from './targets/cluster-kindred.ts';
import { startNoOp } from './targets/no-op.ts';

/** The systems under test. `bare` is a no-op grpc-js server. */
export type SystemName = 'kindred' | 'bare' | 'etcd';

/** Display names. */
export const systemNames: Readonly<Record<SystemName, string>> = {
  kindred: 'Kindred',
  bare: 'grpc-js',
  etcd: 'etcd',
};

export interface SessionOptions {
  readonly engine: EngineKind;
  /** The parent of the session's temporary directory. */
  readonly directory: string;
  readonly keep: boolean;
  /** Where to keep filled stores for later runs. By default, they are temporary. */
  readonly data?: string;
  /** Skips Kindred's warm-up, so the results are only a rough estimate. */
  readonly quick?: boolean;
}

/** The versions of external software, or `undefined` for any that is not installed. */
export interface Versions {
  readonly etcd: string | undefined;
  readonly h2load: string | undefined;
}

export const resultsDirectory: string = join(import.meta.dirname, 'results');

export class Session {
  readonly directory: string;
  readonly dataDirectory: string;
  readonly engine: SessionOptions['engine'];
  readonly machine: Machine;
  readonly versions: Versions;
  readonly quick: boolean;
  readonly #clusters = new Map<string, Promise<Cluster>>();

  constructor(options: {
    readonly directory: string;
    readonly dataDirectory: string;
    readonly engine: SessionOptions['engine'];
    readonly machine: Machine;
    readonly versions: Versions;
    readonly quick: boolean;
  }) {
    this.directory = options.directory;
    this.dataDirectory = options.dataDirectory;
    this.engine = options.engine;
    this.machine = options.machine;
    this.versions = options.versions;
    this.quick = options.quick;
  }

  /**
   * Returns a system's three-node cluster (one server for `bare`), starting it on first use. Returns `undefined` if the
   * system is not installed.
   */
  async cluster(system: SystemName): Promise<Cluster | undefined> {
    if (system === 'etcd' && this.versions.etcd === undefined) return undefined;
    return this.#started(system, () => this.#start(system));
  }

  kindred(): Promise<Cluster> {
    return this.#started('kindred', () => this.#start('kindred'));
  }

  /** Registers a custom cluster, which is stopped with the others. */
  own(name: string, start: () => Promise<Cluster>): Promise<Cluster> {
    return this.#started(name, start);
  }

  /** Runs load until V8 has compiled the hot code, unless `--quick` is set. Returns the same cluster. */
  async warm(cluster: Cluster): Promise<Cluster> {
    if (this.quick) return cluster;
    notify("warming up until Kindred's CPU time per operation stops falling");
    await warmUp(cluster, ({ cpuMicros = Number.NaN }) => notify(`  ${cpuMicros.toFixed(0)} us`));
    return cluster;
  }

  /** Stops a cluster early. The next use restarts it with the same data. */
  async stop(name: string): Promise<void> {
    const cluster = this.#clusters.get(name);
    this.#clusters.delete(name);
    if (cluster !== undefined) await stopCluster(await cluster);
  }

  async stopAll(): Promise<void> {
    const outcomes = await Promise.allSettled(this.#clusters.values());
    await Promise.all(
      outcomes.map((each) => (each.status === 'fulfilled' ? stopCluster(each.value) : undefined)),
    );
    this.#clusters.clear();
  }

  /** Saves results as JSON and prints the path, which it also returns. */
  async keepResults(kind: string, results: object): Promise<string> {
    await mkdir(resultsDirectory, { recursive: true });
    const at = new Date().toISOString();
    const path = join(resultsDirectory, `${kind}-${at.replaceAll(':', '-')}.json`);
    const { machine, versions, engine } = this;
    const head = {
      at,
      commit: await currentCommit(),
      command: process.argv.slice(2),
      machine,
      versions,
      engine,
    };
    await writeFile(path, `${JSON.stringify({ ...head, ...results }, null, 2)}\n`);
    say(`saved to ${path}`);
    return path;
  }

  #started(name: string, start: () => Promise<Cluster>): Promise<Cluster> {
    let cluster = this.#clusters.get(name);
    if (cluster === undefined) {
      cluster = start();
      this.#clusters.set(name, cluster);
    }
    return cluster;
  }

  async #start(system: SystemName): Promise<Cluster> {
    const directory = join(this.directory, system);
    switch (system) {
      case 'kindred':
        return this.warm(await startKindred({ directory, engine: this.engine }));
      case 'bare':
        return startNoOp({ directory: this.directory });
      case 'etcd':
        return startEtcd({ directory });
    }
  }
}

/** Runs `work` and always cleans up. Returns the exit code of `work`, or 1 if it throws. */
export async function withSession(
  options: SessionOptions,
  work: (session: Session) => Promise<number>,
): Promise<void> {
  const directory = await mkdtemp(join(options.directory, 'kindred-bench-'));
  let { keep } = options;
  process.on('exit', () => {
    // Servers that were killed a moment ago may still be writing.
    if (!keep) rmSync(directory, { recursive: true, force: true, maxRetries: 5, retryDelay: 50 });
  });
  // Exiting kills all child processes.
  for (const signal of ['SIGINT', 'SIGTERM', 'SIGHUP'] as const)
    process.once(signal, () => process.exit(130));
  const [machine, etcd, h2load] = await Promise.all([
    inspectMachine(directory),
    etcdVersion(),
    h2loadVersion(),
  ]);
  const versions = { etcd, h2load };
  const session = new Session({
    directory,
    dataDirectory: resolve(options.data ?? directory),
    engine: options.engine,
    machine,
    versions,
    quick: options.quick === true,
  });
  say(describe(machine));
  try {
    process.exitCode = await work(session);
    if (keep) say(`saved the logs and data in ${directory}`);
  } catch (error) {
    keep = true;
    process.stderr.write(`${withCauses(error)}\nsaved the logs and data in ${directory}\n`);
    process.exitCode = 1;
  } finally {
    await session.stopAll();
  }
}

/** Returns the messages of an error and its causes. When a wait times out, only the cause says why. */
function withCauses(error: unknown): string {
  if (!(error instanceof Error)) return String(error);
  return error.cause === undefined ? error.message : `${error.message}: ${withCauses(error.cause)}`;
}

/** Describes the machine in one or two lines. */
function describe(machine: Machine): string {
  const { cpu, cores, memoryGiB, kernel, node, syncMicros, coresBusyBefore, diskWarning } = machine;
  const busy =
    coresBusyBefore > cores / 10
      ? `; others kept ${coresBusyBefore.toFixed(1)} cores busy: the figures are noisy`
      : '';
  return [
    `${cpu}, ${cores} cores, ${memoryGiB} GiB, ${kernel}, Node ${node}; 4 KiB and fdatasync: ${syncMicros} us${busy}`,
    ...(diskWarning === undefined ? [] : [diskWarning]),
  ].join('\n');
}

/** Returns `undefined` if h2load is not installed. */
async function h2loadVersion(): Promise<string | undefined> {
  try {
    const { stdout } = await promisify(execFile)('h2load', ['--version']);
    return /nghttp2\/(\S+)/.exec(stdout)?.[1] ?? 'of an unknown version';
  } catch {
    return undefined;
  }
}

/** Returns the current commit, with `-dirty` if files outside `docs` have changed, or `undefined` outside a repository. */
export async function currentCommit(): Promise<string | undefined> {
  const git = async (...args: readonly string[]): Promise<string> =>
    (await promisify(execFile)('git', args, { cwd: join(import.meta.dirname, '..') })).stdout.trim();
  try {
    const changed = await git('diff', '--name-only', 'HEAD', '--', ':!docs');
    return `${await git('rev-parse', '--short=12', 'HEAD')}${changed === '' ? '' : '-dirty'}`;
  } catch {
    return undefined;
  }
}

/** Prints a line of results to stdout. */
export function say(line: string): void {
  process.stdout.write(`${line}\n`);
}

/** Prints progress to stderr, so that the tables can be piped. */
export function notify(line: string): void {
  process.stderr.write(`${line}\n`);
}
