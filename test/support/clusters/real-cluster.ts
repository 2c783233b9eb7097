/** Real `kindred server` processes with real disks on free loopback ports. They are killed by PID when the test ends. */

import { type ChildProcess, spawn } from 'node:child_process';
import { mkdtempSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { type Channel, type ChannelCredentials, createChannel, createClient } from 'nice-grpc';
import {
  type DiagnosticServiceClient,
  DiagnosticServiceDefinition,
} from '../../../src/gen/kindred/v1/diagnostic.ts';
import { type KeyValueServiceClient, KeyValueServiceDefinition } from '../../../src/gen/kindred/v1/kv.ts';
import {
  type TopologyServiceClient,
  TopologyServiceDefinition,
} from '../../../src/gen/kindred/v1/topology.ts';
import { freePorts } from '../../../tools/free-ports.ts';
import { program } from './program.ts';

/** A busy machine can be ten times slower than an idle one. */
const readyWithinMsDefault = 120_000;
const logKept = 200_000;

/** Flags that make nodes start, rebalance and reconnect sooner, for tests that don't depend on these defaults. */
export const quickFlags: readonly string[] = [
  '--set',
  'cluster.partitions=64',
  '--set',
  'peers.reconnect_ms_max=500',
];

export interface RealClusterOptions {
  readonly nodes?: number;
  readonly engine?: 'lsm' | 'btree' | 'memory';
  readonly flags?: readonly string[];
  /** The script that the nodes run. Default: see `program.ts`. */
  readonly program?: string;
  readonly nodeFlags?: readonly string[];
  /** The parent of the data directories. Defaults to a temporary directory that is removed afterward. */
  readonly directory?: string;
  /** The startup timeout. Raise it for tests that run under heavy load. */
  readonly readyWithinMs?: number;
  /** The credentials for client connections. Defaults to plaintext. */
  readonly credentials?: ChannelCredentials | undefined;
  /** Per-node overrides. Their flags come last and take precedence. */
  readonly of?: (id: string) => NodeDifference;
}

export interface NodeDifference {
  readonly data?: string;
  /** Additional environment variables. */
  readonly environment?: Readonly<Record<string, string>>;
  readonly flags?: readonly string[];
}

export class RealNode {
  readonly id: string;
  readonly ports: { readonly client: number; readonly peer: number; readonly http: number };
  readonly data: string;
  readonly host: string;
  readonly keyValue: KeyValueServiceClient;
  readonly diagnostics: DiagnosticServiceClient;
  readonly topology: TopologyServiceClient;
  readonly channel: Channel;
  /** Additional environment variables for later starts. */
  environment: NodeDifference['environment'];
  #child: ChildProcess | undefined;
  #exited: Promise<number | string> = Promise.resolve('never started');
  #log = '';
  #command: readonly string[];

  constructor(
    id: string,
    ports: RealNode['ports'],
    data: string,
    command: readonly string[],
    host = '127.0.0.1',
    credentials?: ChannelCredentials,
  ) {
    this.id = id;
    this.ports = ports;
    this.data = data;
    this.host = host;
    this.#command = command;
    this.channel = createChannel(`${host}:${ports.client}`, credentials, {
      'grpc.enable_retries': 0,
      'grpc.initial_reconnect_backoff_ms': 50,
      'grpc.max_reconnect_backoff_ms': 200,
      'grpc.max_receive_message_length': 32 * 1024 * 1024,
    });
    this.keyValue = createClient(KeyValueServiceDefinition, this.channel);
    this.diagnostics = createClient(DiagnosticServiceDefinition, this.channel);
    this.topology = createClient(TopologyServiceDefinition, this.channel);
  }

  /** The tail of the process's log. */
  get log(): string {
    return this.#log;
  }

  get pid(): number | undefined {
    return this.#child?.pid;
  }

  /** Makes later starts run the program in `checkout`, such as another release. */
  runsFrom(checkout: string): void {
    const at = this.#command.findIndex((argument) => /\/(src\/main\.ts|bin\/kindred\.js)$/.test(argument));
    this.#command = this.#command.with(at, join(checkout, 'src/main.ts'));
  }

  /** Starts the process with a fresh log. `furtherFlags` applies to this start only. */
  start(furtherFlags: readonly string[] = []): void {
    this.#log = '';
    const [command, ...rest] = this.#command as [string, ...string[]];
    const child = spawn(command, [...rest, ...furtherFlags], {
      stdio: ['ignore', 'pipe', 'pipe', 'ipc'],
      env: { ...process.env, ...this.environment },
    });
    this.#child = child;
    const keep = (text: Buffer): void => {
      this.#log = (this.#log + text.toString()).slice(-logKept);
    };
    child.stdout?.on('data', keep);
    child.stderr?.on('data', keep);
    this.#exited = new Promise((resolve) =>
      child.once('exit', (code, signal) => resolve(code ?? signal ?? 'gone')),
    );
  }

  /** Resolves with the exit code or the signal name. */
  get exited(): Promise<number | string> {
    return this.#exited;
  }

  async kill(signal: NodeJS.Signals): Promise<number | string> {
    this.#child?.kill(signal);
    return await this.#exited;
  }

  signal(signal: NodeJS.Signals): void {
    this.#child?.kill(signal);
  }

  /** Waits until /readyz succeeds. Throws with the log if the process exits or times out. */
  async ready(withinMs: number = readyWithinMsDefault): Promise<void> {
    const deadline = performance.now() + withinMs;
    const gone = this.#exited.then((code) => `exited with ${code}`);
    for (;;) {
      const state = await Promise.race([gone, this.#readiness()]);
      if (state === 'ready') return;
      if (state.startsWith('exited') || performance.now() > deadline) {
        throw new Error(`${this.id} is not ready: ${state}\n${this.#log}`);
      }
    }
  }

  async #readiness(): Promise<string> {
    try {
      const response = await fetch(`http://${this.host}:${this.ports.http}/readyz`, {
        signal: AbortSignal.timeout(1000),
      });
      if (response.status === 200) return 'ready';
      await pause(50);
      return await response.text();
    } catch (error) {
      await pause(50);
      return String(error);
    }
  }
}

export class RealCluster {
  readonly nodes: readonly RealNode[];
  readonly directory: string;
  readonly #removeDirectory: boolean;

  private constructor(nodes: readonly RealNode[], directory: string, removeDirectory: boolean) {
    this.nodes = nodes;
    this.directory = directory;
    this.#removeDirectory = removeDirectory;
  }

  static async start(options: RealClusterOptions = {}): Promise<RealCluster> {
    const cluster = await RealCluster.plan(options);
    for (const node of cluster.nodes) node.start();
    try {
      await cluster.ready(options.readyWithinMs);
    } catch (error) {
      await cluster[Symbol.asyncDispose]();
      throw error;
    }
    return cluster;
  }

  /** Creates the cluster without starting any nodes. */
  static async plan(options: RealClusterOptions = {}): Promise<RealCluster> {
    const {
      nodes: count = 3,
      engine = 'lsm',
      flags = [],
      nodeFlags = [],
      of = (): NodeDifference => ({}),
    } = options;
    const directory = options.directory ?? mkdtempSync(join(tmpdir(), 'kindred-cluster-'));
    const ports = await freePorts(count * 3);
    const portsOf = (index: number): RealNode['ports'] => ({
      client: ports[index * 3] as number,
      peer: ports[index * 3 + 1] as number,
      http: ports[index * 3 + 2] as number,
    });
    const members = Array.from({ length: count }, (_, index) => {
      const { client, peer, http } = portsOf(index);
      return ['--member', `n${index + 1}@127.0.0.1:${client}:${peer}:${http}`];
    }).flat();
    const nodes = Array.from({ length: count }, (_, index) => {
      const id = `n${index + 1}`;
      const { data = join(directory, id), flags: flagsOfNode = [], environment } = of(id);
      const own = [
        '--node',
        id,
        '--data',
        data,
        '--engine',
        engine,
        '--log-format',
        'json',
        '--cluster-id',
        'test',
      ];
      // The IPC channel makes the node exit if the test process dies for any reason.
      const command = [
        process.execPath,
        ...nodeFlags,
        options.program ?? program,
        'server',
        '--exit-with-parent',
        ...own,
        ...members,
        ...flags,
        ...flagsOfNode,
      ];
      const node = new RealNode(id, portsOf(index), data, command, '127.0.0.1', options.credentials);
      node.environment = environment;
      return node;
    });
    return new RealCluster(nodes, directory, options.directory === undefined);
  }

  /** Waits until every node can reach every other. */
  async ready(withinMs: number = readyWithinMsDefault): Promise<void> {
    await Promise.all(this.nodes.map((node) => node.ready(withinMs)));
    for (const node of this.nodes) {
      await until(async () => {
        const { alarms } = await node.diagnostics.getNodeStatus({});
        return alarms.every((alarm) => !/^n\d+ is /.test(alarm));
      }, withinMs);
    }
  }

  async [Symbol.asyncDispose](): Promise<void> {
    for (const node of this.nodes) node.channel.close();
    await Promise.all(this.nodes.map((node) => node.kill('SIGKILL')));
    if (this.#removeDirectory) rmSync(this.directory, { recursive: true, force: true });
  }
}

/** Polls until the condition is true. On timeout, throws with the last error as the cause. */
export async function until(condition: () => Promise<boolean>, withinMs = 60_000): Promise<void> {
  const deadline = performance.now() + withinMs;
  let last: unknown;
  for (;;) {
    try {
      if (await condition()) return;
    } catch (error) {
      last = error;
    }
    if (performance.now() > deadline)
      throw new Error(`condition not met within ${withinMs} ms`, { cause: last });
    await pause(50);
  }
}

function pause(ms: number): Promise<void> {
  return new Promise((resolve) => setTimeout(resolve, ms));
}
