/**
 * Runs several nodes on one host, each in its own process. This makes use of multiple cores, because each node has only one
 * JavaScript thread. The nodes are the shards of a machine, or share a zone, so that no key has two replicas on this host.
 */

import { basename, dirname, join } from 'node:path';
import { inspect } from 'node:util';
import { SERVER_EXIT } from '../cli/exit-code.ts';
import { mainPath } from '../cli/main-path.ts';
import type { Terminal } from '../cli/output/terminal.ts';
import { loadConfig, type ServerFlags, serverArguments } from '../cli/server-settings.ts';
import { type Config, ownMember } from '../config/config.ts';
import { ConfigError } from '../config/config-error.ts';
import { machineEntryOf } from '../core/cluster-map/shards.ts';
import { shardId } from '../core/layout/machines.ts';
import type { Timer } from '../env/env.ts';
import { systemEnv } from '../env/system-env.ts';
import type { LogOutput } from '../observe/log-output.ts';
import type { LinesLostMessage } from '../server/node-log.ts';
import { openServingOutput } from '../server/serving-output.ts';
import { surviveBrokenConnections } from '../server/uncaught-errors.ts';
import { MachinePorts } from './machine-ports.ts';
import type { ShardMessage } from './shard-channel.ts';
import { hasStore, storeShards } from './shard-count.ts';
import { checkIntervalMs, checksUntilRestart, type Hang } from './shard-watchdog.ts';
import { Supervisor } from './supervisor.ts';

/** The delay before restarting a node that exited. It doubles with each restart. */
const RESTART_MS_MIN = 1_000;
const RESTART_MS_MAX = 30_000;
/** The backoff resets after a node has run for this long. */
const SETTLED_MS = 60_000;
/** The delay before the supervisor tells the nodes how many of their log lines were lost. Nodes expose the count as a metric. */
const LINES_LOST_MS = 1_000;
/** How long to wait after the drain deadline before killing a node. */
const STOP_GRACE_MS = 10_000;

/** Exit codes for problems that a restart wouldn't fix. */
const NOT_RESTARTED: ReadonlySet<number> = new Set([
  SERVER_EXIT.usage,
  SERVER_EXIT.storage,
  SERVER_EXIT.portInUse,
]);

export interface HostNode {
  readonly id: string;
  readonly flags: ServerFlags;
  readonly config: Config;
}

/**
 * Configures the nodes listed in `--nodes`, giving each its own subdirectory of the data directory. Throws ConfigError for unknown
 * or duplicate IDs, or if the nodes aren't all in the same zone.
 */
export function planHostNodes(
  ids: readonly string[],
  flags: ServerFlags,
  terminal: Pick<Terminal, 'environment' | 'outIsTerminal'>,
): readonly HostNode[] {
  if (new Set(ids).size !== ids.length || ids.some((id) => id === ''))
    throw new ConfigError([`--nodes ${ids.join(',')}: list each node once, separated by commas`]);
  if (flags.node !== undefined) throw new ConfigError(['--node and --nodes cannot be used together']);
  const nodes = ids.map((id) => {
    const own = { ...flags, node: id, nodesOnHost: String(ids.length) };
    const { config } = loadConfig(own, terminal);
    const { machine } = ownMember(config);
    if (machine !== undefined)
      throw new ConfigError([`--nodes: ${machine} has shards, so start it with --node ${machine}`]);
    const data = dataOf(config.storage.path, id);
    return { id, config, flags: { ...own, data, logFormat: flags.logFormat ?? 'json' } };
  });
  const zones = new Map(nodes.map(({ id, config }) => [id, ownMember(config).zone]));
  if (new Set(zones.values()).size > 1) {
    const list = [...zones].map(([id, zone]) => `${id} in ${zone === '' ? 'no zone' : zone}`).join(', ');
    throw new ConfigError([
      `--nodes: nodes on one host must share a zone, or the host could store two replicas of a key: ${list}. ` +
        'Give each host its own zone, such as its name, and use it for all members on that host. Zones cannot change once the cluster has data; ' +
        'in that case, start each node separately with --node',
    ]);
  }
  return nodes;
}

/** Configures the shards of a machine, given the configuration of one of them. Throws ConfigError. */
export function planShards(
  config: Config,
  flags: ServerFlags,
  terminal: Pick<Terminal, 'environment' | 'outIsTerminal'>,
): readonly HostNode[] {
  const { id: machine, shards = 1 } = machineEntryOf(ownMember(config));
  storeShards(config);
  return Array.from({ length: shards }, (_, index) => {
    const id = shardId(machine, index);
    const own = {
      ...flags,
      node: id,
      data: join(dirname(config.storage.path), id),
      logFormat: flags.logFormat ?? 'json',
    };
    return { id, config: loadConfig(own, terminal).config, flags: own };
  });
}

/** Returns a node's data directory. Appends the node's ID to `path` unless it already ends with the ID, as the default does. */
function dataOf(path: string, id: string): string {
  if (basename(path) === id) return path;
  if (hasStore(path)) {
    throw new ConfigError([
      `--nodes: ${path} holds the data of a node that was started with --node, but with --nodes each node uses its own subdirectory ` +
        `and would start empty. Stop that node, move its data to ${join(path, 'ID')} (where ID is the node's ID), and try again`,
    ]);
  }
  return join(path, id);
}

/** Supervises the nodes until `stop` is called or all of them have been removed or have failed permanently. */
export class HostNodes {
  readonly #nodes: readonly HostNode[];
  readonly #output: LogOutput;
  /** The number of log lines that could not be written, by node. */
  readonly #linesLost = new Map<string, number>();
  readonly #supervisor: Supervisor;
  readonly #ended = Promise.withResolvers<number>();
  /** Each node's next restart delay and last start time. */
  readonly #restarts = new Map<string, { pauseMs: number; startedMs: number }>();
  /** The exit codes of the nodes that won't be restarted. */
  readonly #givenUp = new Map<string, number>();
  readonly #removed = new Set<string>();
  /** Set if the nodes are the shards of a machine. */
  readonly #ports: MachinePorts | undefined;
  readonly #restartTimers = new Set<NodeJS.Timeout>();
  readonly #timers = systemEnv().timers;
  #tellingLinesLost: Timer | undefined;
  #stopping = false;

  constructor(nodes: readonly HostNode[]) {
    this.#nodes = nodes;
    this.#output = openServingOutput(process.stdout, {
      timers: this.#timers,
      onRecovered: (linesLost) =>
        this.#say('error', 'log output has recovered, but some lines were lost', { linesLost }),
    });
    const [first] = nodes as [HostNode];
    if (ownMember(first.config).machine !== undefined) {
      const ids = nodes.map(({ id }) => id);
      this.#ports = new MachinePorts(
        ids,
        (id, message, socket) => this.#supervisor.notify(id, message, socket),
        (id, hang) => this.#hangs(id, hang),
      );
    }
    this.#supervisor = new Supervisor(
      {
        events: {
          onLine: (id, line) => this.#writeLine(id, line),
          onMessage: (id, message) => this.#receive(id, message as ShardMessage),
          onExit: (id) => this.#ports?.exited(id),
          onDeath: (id, how, exitCode) => this.#died(id, how, exitCode),
        },
      },
      {
        nodes: nodes.map(({ id, flags, config }) => {
          const { clientPort, peerPort, httpPort } = ownMember(config);
          return {
            id,
            client: clientPort,
            peer: peerPort,
            http: httpPort,
            arguments: ['server', '--exit-with-parent', ...serverArguments(flags)],
          };
        }),
        mainPath,
        host: first.config.listen.host,
        environment: environmentOfNode,
      },
    );
  }

  async run(): Promise<number> {
    process.once('exit', () => this.#supervisor.killAllNow());
    surviveBrokenConnections({
      onBrokenConnection: ({ message }) => this.#say('warn', `connection error: ${message}`),
      onBug: (error) =>
        this.#say('fatal', `stopping all nodes on this host after an internal error: ${inspect(error)}`),
    });
    try {
      if (this.#ports !== undefined && !(await this.#listen(this.#ports))) return SERVER_EXIT.portInUse;
      if (!this.#stopping) for (const { id } of this.#nodes) this.#start(id);
      return await this.#ended.promise;
    } finally {
      this.#ports?.close();
    }
  }

  /** Opens the machine's ports. Returns false if that fails. */
  async #listen(ports: MachinePorts): Promise<boolean> {
    const [{ config }] = this.#nodes as [HostNode];
    const { id, shards, clientPort, httpPort } = machineEntryOf(ownMember(config));
    const { host } = config.listen;
    try {
      await ports.listen('client', host, clientPort);
      await ports.listen('http', host, httpPort);
    } catch (error) {
      const advice = `stop the process that uses the port, or change listen.host (--listen) or the ports of members.${id}`;
      this.#say('fatal', `machine ${id} could not start: ${(error as Error).message}; ${advice}`);
      return false;
    }
    this.#say('info', `machine ${id} runs ${shards} shards, and serves clients on ${host}:${clientPort}`);
    return true;
  }

  #receive(id: string, message: ShardMessage): void {
    if (message.kind === 'removed') this.#removed.add(id);
    else this.#ports?.receive(id, message);
  }

  stop(): void {
    if (this.#stopping) return;
    this.#stopping = true;
    this.#ports?.stopTogether();
    for (const timer of this.#restartTimers) clearTimeout(timer);
    const drainMs = Math.max(...this.#nodes.map(({ config }) => config.timeouts.drainMs));
    this.#supervisor
      .stopAll(drainMs + STOP_GRACE_MS)
      .then((nodes) => this.#ended.resolve(this.#codeOfStopped(nodes)))
      .catch(this.#ended.reject);
  }

  #codeOfStopped(nodes: Awaited<ReturnType<Supervisor['stopAll']>>): number {
    const failed = nodes.filter(({ how }) => how !== `exit code ${SERVER_EXIT.ok}`);
    for (const { id, how } of failed) {
      const reason =
        how === 'signal SIGKILL' ? 'did not stop in time and was killed' : `failed during shutdown: ${how}`;
      this.#say('error', `${id} ${reason}`, { node: id });
    }
    return failed.length === 0 ? SERVER_EXIT.ok : SERVER_EXIT.failed;
  }

  #start(id: string): void {
    const before = this.#restarts.get(id);
    this.#restarts.set(id, { pauseMs: before?.pauseMs ?? RESTART_MS_MIN, startedMs: performance.now() });
    this.#supervisor.start(id);
  }

  /** A process that is stuck on its disk exits only when the disk responds, so two processes never use the same store. */
  #hangs(id: string, hang: Hang): void {
    if (this.#stopping) return;
    const limit = `${(checksUntilRestart * checkIntervalMs) / 1000} s`;
    if (hang === 'began') {
      const msg = `${id} is not responding, so it gets no new connections; it will be restarted if this lasts for ${limit}`;
      this.#say('warn', msg, { node: id });
      return;
    }
    this.#say('error', `${id} has not responded for ${limit}; killing it`, { node: id });
    void this.#supervisor.kill(id).then((how) => this.#died(id, how, undefined));
  }

  #died(id: string, how: string, exitCode: number | undefined): void {
    if (this.#stopping) return;
    if (this.#removed.has(id)) {
      this.#giveUp(id, exitCode ?? SERVER_EXIT.failed);
      return;
    }
    if (exitCode !== undefined && NOT_RESTARTED.has(exitCode)) {
      this.#say('error', `${id} exited (${how}) and will not be restarted: see its last log lines`, {
        node: id,
      });
      this.#giveUp(id, exitCode);
      return;
    }
    const restart = this.#restarts.get(id) ?? { pauseMs: RESTART_MS_MIN, startedMs: 0 };
    const settled = performance.now() - restart.startedMs > SETTLED_MS;
    const pauseMs = settled ? RESTART_MS_MIN : restart.pauseMs;
    this.#restarts.set(id, { ...restart, pauseMs: Math.min(RESTART_MS_MAX, 2 * pauseMs) });
    this.#say('warn', `${id} exited (${how}); restarting it in ${pauseMs / 1000} s`, { node: id });
    const timer = setTimeout(() => {
      this.#restartTimers.delete(timer);
      this.#start(id);
    }, pauseMs);
    this.#restartTimers.add(timer);
  }

  #giveUp(id: string, exitCode: number): void {
    this.#givenUp.set(id, exitCode);
    if (this.#givenUp.size < this.#nodes.length) return;
    this.#ended.resolve(
      [...this.#givenUp.values()].findLast((code) => code !== SERVER_EXIT.ok) ?? SERVER_EXIT.ok,
    );
  }

  #writeLine(id: string, line: string): void {
    if (this.#output.write(`${line}\n`)) return;
    this.#linesLost.set(id, (this.#linesLost.get(id) ?? 0) + 1);
    // Thousands of lines may be lost at once, so batch the notifications.
    this.#tellingLinesLost ??= this.#timers.after(LINES_LOST_MS, () => {
      this.#tellingLinesLost = undefined;
      for (const [node, logLinesLost] of this.#linesLost)
        this.#supervisor.notify(node, { logLinesLost } satisfies LinesLostMessage);
    });
  }

  /** Logs a message from the supervisor itself. */
  #say(level: 'info' | 'warn' | 'error' | 'fatal', msg: string, fields: object = {}): void {
    const time = new Date().toISOString();
    this.#output.write(`${JSON.stringify({ level, time, ...fields, msg })}\n`);
  }
}

/** Removes the variables that each node's command line overrides. */
function environmentOfNode(
  environment: Readonly<Record<string, string | undefined>>,
): Record<string, string | undefined> {
  const { KINDRED_NODE: _node, KINDRED_STORAGE_PATH: _path, ...kept } = environment;
  return kept;
}
