/** One `kindred server` process, with clients for its API. It may be the supervisor of a machine with shards. */

import { type ChildProcess, spawn, spawnSync } from 'node:child_process';
import { existsSync, readFileSync } from 'node:fs';
import { join } from 'node:path';
import { type Channel, type ChannelCredentials, createChannel, createClient } from 'nice-grpc';
import {
  type ClusterServiceClient,
  ClusterServiceDefinition,
  type ClusterStatus,
} from '../../../src/gen/kindred/v1/cluster.ts';
import {
  type DiagnosticServiceClient,
  DiagnosticServiceDefinition,
} from '../../../src/gen/kindred/v1/diagnostic.ts';
import { type KeyValueServiceClient, KeyValueServiceDefinition } from '../../../src/gen/kindred/v1/kv.ts';
import {
  type TopologyServiceClient,
  TopologyServiceDefinition,
} from '../../../src/gen/kindred/v1/topology.ts';
import { root } from '../../../tools/command.ts';
import { MetricSamples } from './metric-samples.ts';
import { program } from './program.ts';
import { settledWithinMs } from './settled.ts';
import { selfFoundingFlags } from './tolerant-settings.ts';
import { until, waitFor } from './until.ts';

const logKept = 200_000;
const askMs = 30_000;

export class RealNode {
  readonly id: string;
  readonly ports: { readonly client: number; readonly peer: number; readonly http: number };
  readonly data: string;
  readonly host: string;
  /** The address for clients, as `host:port`. */
  readonly address: string;
  readonly httpOrigin: string;
  readonly admin: ClusterServiceClient;
  readonly keyValue: KeyValueServiceClient;
  readonly diagnostics: DiagnosticServiceClient;
  readonly topology: TopologyServiceClient;
  readonly channel: Channel;
  /** The cluster members that this process runs: its shards, or else itself. Use a shard only to send it requests. */
  members: readonly RealNode[] = [this];
  /** Additional environment variables for later starts. */
  environment: NodeJS.ProcessEnv | undefined;
  onStart: ((pid: number | undefined) => void) | undefined;
  #child: ChildProcess | undefined;
  #exited: Promise<number | string> = Promise.resolve('never started');
  /** The flags that the release of `runsFrom` would reject. */
  #unknownFlags: readonly string[] = [];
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
    this.address = `${host}:${ports.client}`;
    this.httpOrigin = `http://${host}:${ports.http}`;
    this.#command = command;
    this.channel = createChannel(this.address, credentials, {
      // grpc-js would send the IP address as the TLS server name, which Node.js warns about.
      ...(credentials && { 'grpc.ssl_target_name_override': 'localhost' }),
      'grpc.enable_retries': 0,
      'grpc.initial_reconnect_backoff_ms': 50,
      'grpc.max_reconnect_backoff_ms': 200,
      'grpc.max_receive_message_length': 32 * 1024 * 1024,
    });
    this.admin = createClient(ClusterServiceDefinition, this.channel);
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

  /** The processes that hold the stores: the running shards, or else the node itself. */
  get memberPids(): readonly number[] {
    if (!this.isRunning) return [];
    if (this.members.length === 1) return [this.pid as number];
    const { stdout, error } = spawnSync('pgrep', ['-P', `${this.pid}`], { encoding: 'utf8' });
    if (error !== undefined) throw error;
    return stdout.match(/\d+/g)?.map(Number) ?? [];
  }

  get isRunning(): boolean {
    return this.#child?.exitCode === null && this.#child.signalCode === null;
  }

  /** Makes later starts run the program in `checkout`, such as another release. */
  runsFrom(checkout: string): void {
    const at = this.#command.findIndex((argument) => /\/(src\/main\.ts|bin\/kindred\.js)$/.test(argument));
    this.#command = this.#command.with(at, checkout === root ? program : join(checkout, 'src/main.ts'));
    const settings = join(checkout, 'src/config/settings.ts');
    const isKnown = existsSync(settings) && readFileSync(settings, 'utf8').includes('initial_cluster_state');
    this.#unknownFlags = isKnown ? [] : selfFoundingFlags;
  }

  /** Starts the process with a fresh log. `furtherFlags` applies to this start only. */
  start(furtherFlags: readonly string[] = []): void {
    this.#log = '';
    const [command, ...rest] = this.#command as [string, ...string[]];
    const child = spawn(
      command,
      [...rest.filter((flag) => !this.#unknownFlags.includes(flag)), ...furtherFlags],
      {
        stdio: ['ignore', 'pipe', 'pipe', 'ipc'],
        env: { ...process.env, ...this.environment },
      },
    );
    this.#child = child;
    this.onStart?.(child.pid);
    const keep = (text: Buffer): void => {
      this.#log = (this.#log + text.toString()).slice(-logKept);
    };
    child.stdout?.on('data', keep);
    child.stderr?.on('data', keep);
    // Unlike `exit`, the `close` event comes after the last line of the log.
    this.#exited = new Promise((resolve) =>
      child.once('close', (code, signal) => resolve(code ?? signal ?? 'gone')),
    );
  }

  /** Resolves with the exit code or the signal name. */
  get exited(): Promise<number | string> {
    return this.#exited;
  }

  async kill(signal: NodeJS.Signals): Promise<number | string> {
    this.signal(signal);
    return await this.#exited;
  }

  /** SIGKILL, SIGSTOP and SIGCONT simulate faults, so they affect a whole machine. Other signals go only to its supervisor. */
  signal(signal: NodeJS.Signals): void {
    if (this.members.length > 1 && /^SIG(KILL|STOP|CONT)$/.test(signal)) {
      const shards = this.memberPids;
      // A frozen shard can't exit with its supervisor, so whatever cleans up after this run must know about it.
      for (const pid of shards) this.onStart?.(pid);
      for (const pid of shards) signalIfRunning(pid, signal);
    }
    this.#child?.kill(signal);
  }

  /** Waits until /readyz?strict succeeds. Throws with the log if the process exits or times out. */
  async ready(withinMs: number = settledWithinMs): Promise<void> {
    await waitFor(`${this.id} is ready`, withinMs, async () => {
      if (!this.isRunning) return true;
      const response = await fetch(`${this.httpOrigin}/readyz?strict`, {
        signal: AbortSignal.timeout(askMs),
      });
      if (!response.ok) throw new Error(await response.text());
      return true;
    }).catch((cause: unknown) => {
      throw new Error(`${this.id} is not ready:\n${this.#log}`, { cause });
    });
    if (!this.isRunning)
      throw new Error(`${this.id} is not ready: exited with ${await this.#exited}\n${this.#log}`);
  }

  /** Returns the number of log lines with this text, for each member. */
  timesLogged(text: string): readonly number[] {
    const lines = this.#log.split('\n').filter((line) => line.includes(text));
    return this.members.map(({ id }) => lines.filter((line) => line.includes(`"node":"${id}"`)).length);
  }

  /** Waits until every member has logged this text. */
  async logged(text: string): Promise<void> {
    await until(async () => !this.timesLogged(text).includes(0)).catch((cause: unknown) => {
      throw new Error(`${this.id} did not log "${text}":\n${this.#log}`, { cause });
    });
  }

  async clusterStatus(): Promise<ClusterStatus> {
    const { status } = await this.admin.getClusterStatus({}, { signal: AbortSignal.timeout(askMs) });
    if (status === undefined) throw new Error('assertion failed: the response has no status');
    return status;
  }

  async metrics(): Promise<MetricSamples> {
    const response = await fetch(`${this.httpOrigin}/metrics`, { signal: AbortSignal.timeout(askMs) });
    return MetricSamples.parse(await response.text());
  }
}

function signalIfRunning(pid: number, signal: NodeJS.Signals): void {
  try {
    process.kill(pid, signal);
  } catch (error) {
    if ((error as NodeJS.ErrnoException).code !== 'ESRCH') throw error;
  }
}
