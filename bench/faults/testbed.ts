/** A three-node cluster of Kindred or etcd, whose first node suffers faults under a paced load. */

import { join } from 'node:path';
import { setTimeout as sleep } from 'node:timers/promises';
import type { RealNode } from '../../test/support/clusters/real-cluster.ts';
import { settled } from '../../test/support/clusters/settled.ts';
import { fill } from '../commands/load.ts';
import { untilIdle } from '../profiling/server-usage.ts';
import { type AnyLanguage, installOrThrow } from '../real-clients/install.ts';
import { type Job, LoadProgram, storedValueBytes, uniformJob } from '../real-clients/load-program.ts';
import type { Timeline } from '../real-clients/typescript/main.ts';
import type { Session } from '../session.ts';
import type { Cluster } from '../targets/cluster.ts';
import { defaultTimingFlags, moveLeader, startEtcd } from '../targets/cluster-etcd.ts';
import { type KindredOptions, otherBucketTypes, startKindred } from '../targets/cluster-kindred.ts';
import type { Server } from '../targets/server-process.ts';
import { createInjector, type Injector } from './injector.ts';
import { healthySeconds } from './timeline.ts';

export const faultTitles = {
  freeze: 'Frozen process',
  cpu: '10% of a CPU',
  loss: 'Dropped packets',
  'slow-disk': '300 ms per fsync',
  'hung-disk': 'Hung disk',
} as const;
export type Fault = keyof typeof faultTitles;

export interface TestbedOptions extends Pick<KindredOptions, 'checkout' | 'settings'> {
  readonly store: 'kindred' | 'etcd';
  readonly warmUpSeconds: number;
  readonly lossPercent: number;
  /** Makes disk faults affect every node. */
  readonly allDisks?: boolean;
  /** The bucket of gets and puts. Defaults to `lww`. */
  readonly bucket?: string;
}

export interface Trial {
  /** A killed node stays down. */
  readonly fault: Fault | 'kill';
  readonly seconds: number;
  readonly operations: readonly string[];
  readonly client?: AnyLanguage;
  /** Gives the client only the address of the faulty node. */
  readonly oneEndpoint?: boolean;
  readonly etcdRole?: 'leader' | 'follower';
  /** How long the load continues after the fault. */
  readonly recoverySeconds?: number;
  /** These observers start when the fault begins and ends. The trial waits for them. */
  readonly onBegin?: () => Promise<unknown>;
  readonly onEnd?: () => Promise<unknown>;
}

/** On three nodes, this one leads all linearizable keys. */
export const victim = 0;
export const bystander = 1;
const keysOf = ({ quick }: Session): number => (quick ? 500 : 10_000);
const usualBucket = 'lww';
const readmissionRunsMax = 60;
const idleSecondsMax = 4;

export class Testbed {
  readonly cluster: Cluster;
  /** Empty for etcd. */
  readonly nodes: readonly RealNode[];
  readonly #session: Session;
  readonly #options: TestbedOptions;
  readonly #injector: Injector;
  readonly #programs = new Map<string, LoadProgram>();
  readonly #warmed = new Set<string>();

  private constructor(session: Session, options: TestbedOptions, cluster: Cluster, injector: Injector) {
    this.cluster = cluster;
    this.nodes = cluster.nodes ?? [];
    this.#session = session;
    this.#options = options;
    this.#injector = injector;
  }

  static async start(session: Session, name: string, options: TestbedOptions): Promise<Testbed> {
    // etcd has no file with O_DSYNC, and inspecting its many writes would slow it down.
    const injector = await createInjector(session.directory, options.store === 'etcd' ? 'fsync' : 'dsync');
    const place = {
      directory: join(session.directory, name),
      commandPrefix: (node: number) => (node === victim || options.allDisks ? injector.commandPrefix : []),
    };
    const cluster = await session.own(name, () =>
      options.store === 'etcd'
        ? startEtcd({ ...place, flags: defaultTimingFlags })
        : startKindred({ ...options, ...place, engine: session.engine, buckets: otherBucketTypes }),
    );
    const testbed = new Testbed(session, options, cluster, injector);
    await settled(testbed.nodes);
    await fill(cluster, {
      target: options.store,
      keys: keysOf(session),
      valueBytes: storedValueBytes,
      bucket: options.bucket ?? usualBucket,
      acceptsAnyLevel: options.bucket !== 'linearizable',
    });
    // etcd is compiled ahead of time, so the short warm-up before its first trial is enough.
    if (options.store === 'kindred')
      await (await testbed.program()).timeline({
        ...testbed.job(['get', 'put'], options.warmUpSeconds),
        pauseMs: 1,
      });
    return testbed;
  }

  /** Returns a job for 32 callers that pause for 10 ms between calls. */
  job(operations: readonly string[], seconds: number): Job {
    const { bucket = usualBucket } = this.#options;
    const job = uniformJob(this.#session.directory, {
      bucket,
      keys: keysOf(this.#session),
      seconds: 1,
      putPercent: 0,
    });
    return { ...job, operations, seconds, callers: 32, pauseMs: 10 };
  }

  async program(client: AnyLanguage = 'go', oneEndpoint = false): Promise<LoadProgram> {
    const name = `${client} ${oneEndpoint}`;
    const endpoints = this.cluster.endpoints.filter((_, node) => !oneEndpoint || node === victim);
    const program =
      this.#programs.get(name) ??
      new LoadProgram(await installOrThrow(client), this.#options.store, { ...this.cluster, endpoints });
    this.#programs.set(name, program);
    return program;
  }

  async run(trial: Trial): Promise<Timeline> {
    const { fault, seconds, operations, recoverySeconds = 0 } = trial;
    const program = await this.program(trial.client, trial.oneEndpoint);
    await this.#prepare(program, trial);
    const disturb = async (): Promise<void> => {
      await sleep(healthySeconds * 1000);
      await this.during(fault, () => Promise.all([sleep(seconds * 1000), trial.onBegin?.()]));
      await trial.onEnd?.();
    };
    const both = [
      program.timeline(this.job(operations, healthySeconds + seconds + recoverySeconds)),
      disturb(),
    ] as const;
    // Even after an error, neither the load nor the fault may reach into the next trial.
    await Promise.allSettled(both);
    for (const [node, server] of this.cluster.processes.entries())
      if (fault !== 'kill' || node !== victim) server.assertRunning();
    return (await Promise.all(both))[0];
  }

  async during<Result>(fault: Trial['fault'], work: () => Promise<Result>): Promise<Result> {
    const end = this.#begin(fault);
    return await work().finally(end);
  }

  /** Returns the number of client requests that the faulty node has completed. */
  async requests(): Promise<number> {
    const all = await Promise.all(this.nodes.slice(victim, victim + 1).map((node) => node.metrics()));
    return ['default', ...otherBucketTypes.map(({ name }) => name)]
      .flatMap((name) => all.map((samples) => samples.sum('kindred_requests_total', { bucket: name })))
      .reduce((sum, count) => sum + count, 0);
  }

  /** Returns the number of gets and puts that clients have sent, except those that a node rejected as overloaded. */
  async attempts(): Promise<number> {
    // Unlike the request metrics, these counters leave out the writes that one node hands to another.
    const { members } = await (this.nodes[0] as RealNode).diagnostics.getClusterHealth({});
    let attempts = 0;
    for (const { counters } of members)
      attempts += (counters?.reads ?? Number.NaN) + (counters?.writes ?? Number.NaN);
    for (const samples of await Promise.all(this.nodes.map((node) => node.metrics()))) {
      for (const method of ['Get', 'Put'])
        attempts -= samples.sum('kindred_requests_total', { method, reason: 'NODE_OVERLOADED' });
    }
    return attempts;
  }

  [Symbol.dispose](): void {
    for (const program of this.#programs.values()) program[Symbol.dispose]();
  }

  /** A cold or recovering cluster would lower the healthy rate, and a client that still avoids the node wouldn't notice the fault. */
  async #prepare(program: LoadProgram, { client, operations, etcdRole }: Trial): Promise<void> {
    await settled(this.nodes);
    if (etcdRole !== undefined) await moveLeader(this.cluster, etcdRole === 'leader' ? victim : bystander);
    const load = `${client} ${operations}`;
    if (!this.#warmed.has(load))
      await program.timeline(this.job(operations, this.#options.warmUpSeconds / 3));
    this.#warmed.add(load);
    await untilIdle(this.cluster, idleSecondsMax);
    const before = await this.requests();
    for (let run = 0; run < readmissionRunsMax; run++) {
      const { failures } = await program.timeline(this.job(operations, 0.3));
      if (failures === 0 && (etcdRole !== undefined || (await this.requests()) > before + 32)) return;
    }
    const { firstError } = await program.timeline(this.job(operations, 0.3));
    throw new Error(
      `the load is not healthy before the fault: ${firstError || 'the client avoids the first node'}`,
    );
  }

  /** Returns a function that ends the fault. */
  #begin(fault: Trial['fault']): () => void {
    const server = this.cluster.processes[victim] as Server;
    switch (fault) {
      case 'kill':
        server.signal('SIGKILL');
        return () => {};
      case 'freeze':
        server.signal('SIGSTOP');
        return () => server.signal('SIGCONT');
      case 'cpu': {
        // Like a container at its CPU limit, the process runs for 10 ms in every 100 ms.
        let timer: NodeJS.Timeout;
        const toggle = (stops: boolean): void => {
          server.signal(stops ? 'SIGSTOP' : 'SIGCONT');
          timer = setTimeout(toggle, stops ? 90 : 10, !stops);
        };
        toggle(true);
        return () => {
          clearTimeout(timer);
          server.signal('SIGCONT');
        };
      }
      case 'loss':
        this.#injector.set({ lossPercent: this.#options.lossPercent });
        return () => this.#injector.set({});
      case 'slow-disk':
      case 'hung-disk':
        this.#injector.set({ delayMs: fault === 'slow-disk' ? 300 : 2 ** 31 });
        return () => this.#injector.set({});
    }
  }
}
