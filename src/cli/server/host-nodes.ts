/**
 * Several nodes on one host, each a process of its own: a node has one JavaScript thread, so this is how a machine with many cores
 * is used. They share a zone, so that no key has two of its copies here.
 */

import { existsSync } from 'node:fs';
import { basename, join } from 'node:path';
import { inspect } from 'node:util';
import { type Config, ownMember } from '../../config/config.ts';
import { ConfigError } from '../../config/config-error.ts';
import type { Timer } from '../../env/env.ts';
import { systemEnv } from '../../env/system-env.ts';
import type { LogOutput } from '../../observe/log-output.ts';
import { DevCluster } from '../dev/dev-cluster.ts';
import { SERVER_EXIT } from '../exit-code.ts';
import { mainPath } from '../main-path.ts';
import type { Terminal } from '../output/terminal.ts';
import type { LinesLostMessage } from './node-log.ts';
import { loadConfig, type ServerFlags, serverArguments } from './server-settings.ts';
import { openServingOutput } from './serving-output.ts';
import { surviveBrokenConnections } from './uncaught-errors.ts';

/** A node that ended by itself is started again after this, and after twice as long each time. */
const RESTART_MS_MIN = 1_000;
const RESTART_MS_MAX = 30_000;
/** After this long without an end the next pause is the first again. */
const SETTLED_MS = 60_000;
/** How long the host collects the number of lost log lines before it tells the nodes, whose metrics show it. */
const LINES_LOST_MS = 1_000;
/** Beyond the time for draining, before a node that does not stop is killed. */
const STOP_GRACE_MS = 10_000;

/** Ends that starting again would not mend. */
const NOT_RESTARTED: ReadonlySet<number> = new Set([
  SERVER_EXIT.usage,
  SERVER_EXIT.storage,
  SERVER_EXIT.portInUse,
]);

/** One of the nodes, as it is to be run. */
export interface HostNode {
  readonly id: string;
  readonly flags: ServerFlags;
  readonly config: Config;
}

/**
 * The nodes that `--nodes` names. Each keeps its data in a directory of its own name below the one that is configured. Throws
 * ConfigError: unknown or doubled names, or members that do not share a zone.
 */
export function planHostNodes(
  ids: readonly string[],
  flags: ServerFlags,
  terminal: Pick<Terminal, 'environment' | 'outIsTerminal'>,
): readonly HostNode[] {
  if (new Set(ids).size !== ids.length || ids.some((id) => id === ''))
    throw new ConfigError([`--nodes ${ids.join(',')}: name each node once, separated by commas`]);
  if (flags.node !== undefined) throw new ConfigError(['--node and --nodes are both given: choose one']);
  const nodes = ids.map((id) => {
    const { config } = loadConfig({ ...flags, node: id }, terminal);
    const data = dataOf(config.storage.path, id);
    return { id, config, flags: { ...flags, node: id, data, logFormat: flags.logFormat ?? 'json' } };
  });
  const zones = new Map(nodes.map(({ id, config }) => [id, ownMember(config).zone]));
  if (new Set(zones.values()).size > 1) {
    const list = [...zones].map(([id, zone]) => `${id} in ${zone === '' ? 'none' : zone}`).join(', ');
    throw new ConfigError([
      `--nodes: nodes on one host must share a zone, or a key may have two of its copies on it: ${list}. ` +
        'Give all members of a host the same zone, as its name, and each host another. Once there are data, zones cannot change: ' +
        'then start each node by itself, with --node',
    ]);
  }
  return nodes;
}

/** Names of what a store has in its directory. */
const STORE_FOLDERS = ['lsm', 'btree'];

/** The default names the node already; a directory that is configured is for all of them. */
function dataOf(path: string, id: string): string {
  if (basename(path) === id) return path;
  if (STORE_FOLDERS.some((folder) => existsSync(join(path, folder)))) {
    throw new ConfigError([
      `--nodes: ${path} holds the data of one node, which was started with --node: with --nodes each node has a directory of its own ` +
        `below it. Stop that node, move its data to ${join(path, 'ID')} with its id, and start again; started now, it would be empty`,
    ]);
  }
  return join(path, id);
}

/** Runs the nodes until they are asked to stop (`stopped`), or none can go on. Resolves with the exit code. */
export class HostNodes {
  readonly #nodes: readonly HostNode[];
  readonly #output: LogOutput;
  /** Log lines of each node that could not be written. */
  readonly #linesLost = new Map<string, number>();
  readonly #cluster: DevCluster;
  readonly #ended = Promise.withResolvers<number>();
  /** Pause before the next start of a node, and when it was last started. */
  readonly #restarts = new Map<string, { pauseMs: number; startedMs: number }>();
  readonly #givenUp = new Set<string>();
  readonly #restartTimers = new Set<NodeJS.Timeout>();
  readonly #timers = systemEnv().timers;
  #tellingLinesLost: Timer | undefined;
  #stopping = false;

  constructor(nodes: readonly HostNode[]) {
    this.#nodes = nodes;
    this.#output = openServingOutput(process.stdout, {
      timers: this.#timers,
      onRecovered: (linesLost) =>
        this.#say('error', 'the log could not be written for a while, and lines are missing', { linesLost }),
    });
    const [first] = nodes as [HostNode];
    this.#cluster = new DevCluster(
      {
        events: {
          onLine: (id, line) => this.#writeLine(id, line),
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
    process.once('exit', () => this.#cluster.killAllNow());
    surviveBrokenConnections({
      onBrokenConnection: ({ message }) => this.#say('warn', `a connection broke: ${message}`),
      onBug: (error) => this.#say('fatal', `a defect ends all nodes of this host: ${inspect(error)}`),
    });
    for (const { id } of this.#nodes) this.#start(id);
    return await this.#ended.promise;
  }

  /** Asks all nodes to drain and stop. */
  stop(): void {
    if (this.#stopping) return;
    this.#stopping = true;
    for (const timer of this.#restartTimers) clearTimeout(timer);
    const drainMs = Math.max(...this.#nodes.map(({ config }) => config.timeouts.drainMs));
    this.#cluster
      .stopAll(drainMs + STOP_GRACE_MS)
      .then((nodes) => this.#ended.resolve(this.#codeOfStopped(nodes)))
      .catch(this.#ended.reject);
  }

  #codeOfStopped(nodes: Awaited<ReturnType<DevCluster['stopAll']>>): number {
    const failed = nodes.filter(({ how }) => how !== `exit code ${SERVER_EXIT.ok}`);
    for (const { id, how } of failed) {
      const reason =
        how === 'signal SIGKILL'
          ? 'did not stop in time and was killed'
          : `has failed while it stopped: ${how}`;
      this.#say('error', `${id} ${reason}`, { node: id });
    }
    return failed.length === 0 ? SERVER_EXIT.ok : SERVER_EXIT.failed;
  }

  #start(id: string): void {
    const before = this.#restarts.get(id);
    this.#restarts.set(id, { pauseMs: before?.pauseMs ?? RESTART_MS_MIN, startedMs: performance.now() });
    this.#cluster.start(id);
  }

  #died(id: string, how: string, exitCode: number | undefined): void {
    if (this.#stopping) return;
    if (exitCode !== undefined && NOT_RESTARTED.has(exitCode)) {
      this.#say('error', `${id} has ended (${how}) and is not started again: see its last lines`, {
        node: id,
      });
      this.#givenUp.add(id);
      if (this.#givenUp.size === this.#nodes.length) this.#ended.resolve(exitCode);
      return;
    }
    const restart = this.#restarts.get(id) ?? { pauseMs: RESTART_MS_MIN, startedMs: 0 };
    const settled = performance.now() - restart.startedMs > SETTLED_MS;
    const pauseMs = settled ? RESTART_MS_MIN : restart.pauseMs;
    this.#restarts.set(id, { ...restart, pauseMs: Math.min(RESTART_MS_MAX, 2 * pauseMs) });
    this.#say('warn', `${id} has ended (${how}); it is started again in ${pauseMs / 1000} s`, { node: id });
    const timer = setTimeout(() => {
      this.#restartTimers.delete(timer);
      this.#start(id);
    }, pauseMs);
    this.#restartTimers.add(timer);
  }

  /** Writes a line of the node `id`. */
  #writeLine(id: string, line: string): void {
    if (this.#output.write(`${line}\n`)) return;
    this.#linesLost.set(id, (this.#linesLost.get(id) ?? 0) + 1);
    // Lines may be lost by the thousand: the node is told once for all that are lost soon.
    this.#tellingLinesLost ??= this.#timers.after(LINES_LOST_MS, () => {
      this.#tellingLinesLost = undefined;
      for (const [node, logLinesLost] of this.#linesLost)
        this.#cluster.tell(node, { logLinesLost } satisfies LinesLostMessage);
    });
  }

  /** Writes a line of the host itself. */
  #say(level: 'warn' | 'error' | 'fatal', msg: string, fields: object = {}): void {
    const time = new Date().toISOString();
    this.#output.write(`${JSON.stringify({ level, time, ...fields, msg })}\n`);
  }
}

/** What a node sees of the environment: all but what the command line of each node says. */
function environmentOfNode(
  environment: Readonly<Record<string, string | undefined>>,
): Record<string, string | undefined> {
  const { KINDRED_NODE: _node, KINDRED_STORAGE_PATH: _path, ...kept } = environment;
  return kept;
}
