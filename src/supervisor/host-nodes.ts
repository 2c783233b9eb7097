/**
 * Runs several nodes on one host, each in its own process. This makes use of multiple cores, because each node has only one
 * JavaScript thread. The nodes are the shards of a machine, or share a zone, so that no key has two replicas on this host.
 */

import { inspect } from 'node:util';
import { ownMember } from '../config/config.ts';
import { machineEntryOf } from '../core/cluster-map/shards.ts';
import { hostPort } from '../core/host-port.ts';
import { machineOf } from '../core/layout/machines.ts';
import type { Timer } from '../env/env.ts';
import { systemEnv } from '../env/system-env.ts';
import type { LogOutput } from '../observe/log-output.ts';
import type { LinesLostMessage } from '../server/node-log.ts';
import { serverArguments } from '../server/server-settings.ts';
import { beforeExit } from '../server/serving-exit.ts';
import { openServingOutput } from '../server/serving-output.ts';
import type { ShardMessage } from '../server/shard-channel.ts';
import { surviveBrokenConnections } from '../server/uncaught-errors.ts';
import { SERVER_EXIT } from '../toolkit/exit-code.ts';
import { mainPath } from '../toolkit/main-path.ts';
import type { StartReport } from '../toolkit/service-manager.ts';
import { afterExit } from './exit-policy.ts';
import type { HostNode } from './host-plan.ts';
import { type Level, logLine } from './log-line.ts';
import { MachinePorts } from './machine-ports.ts';
import { OrphanKiller } from './orphan-killer.ts';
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
export const STOP_GRACE_MS = 10_000;
/**
 * How long the other shards may continue to start after one has failed to. A store that its peers reject as rolled back or outdated
 * records that, and recovers at its next start. Without this delay, a machine could need one restart for each of its shards.
 */
const FAILING_MS_MAX = 10_000;

/** Supervises the nodes until `stop` is called or all of them have been removed or have failed permanently. */
export class HostNodes {
  readonly #nodes: readonly HostNode[];
  readonly #startReport: StartReport;
  readonly #output: LogOutput;
  /** The number of log lines that could not be written, by node. */
  readonly #linesLost = new Map<string, number>();
  readonly #supervisor: Supervisor;
  readonly #ended = Promise.withResolvers<number>();
  /** Each node's next restart delay and last start time. */
  readonly #restarts = new Map<string, { pauseMs: number; startedMs: number }>();
  /** The exit codes of the nodes that won't be restarted. */
  readonly #givenUp = new Map<string, number>();
  readonly #started = new Set<string>();
  readonly #removed = new Set<string>();
  /** The shards that have served clients since the machine started. */
  readonly #served = new Set<string>();
  /** The machine's exit code, once a shard has failed to start. */
  #failure: number | undefined;
  readonly #orphanKiller = new OrphanKiller(({ message }) =>
    this.#say('warn', `if this process is killed, a node that hangs will keep running: ${message}`),
  );
  /** Set if the nodes are the shards of a machine. */
  readonly #ports: MachinePorts | undefined;
  readonly #restartTimers = new Set<NodeJS.Timeout>();
  readonly #timers = systemEnv().timers;
  #tellingLinesLost: Timer | undefined;
  #stopping = false;

  constructor(nodes: readonly HostNode[], startReport: StartReport) {
    this.#nodes = nodes;
    this.#startReport = startReport;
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
          onProcesses: (pids) => this.#orphanKiller.watch(pids),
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
            input: flags.configFile?.text,
          };
        }),
        mainPath,
        host: first.config.listen.host,
        environment: environmentOfNode,
      },
    );
  }

  async run(): Promise<number> {
    beforeExit(() => this.#supervisor.killAllNow());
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
    const { host, aliases } = config.listen;
    try {
      await ports.listen('client', host, clientPort, aliases);
      await ports.listen('http', host, httpPort, aliases);
    } catch (error) {
      const advice = `stop the process that uses the port, or change listen.host (--listen) or the ports of members.${id}`;
      this.#say('fatal', `machine ${id} could not start: ${(error as Error).message}; ${advice}`);
      return false;
    }
    this.#say(
      'info',
      `machine ${id} runs ${shards} shards, and serves clients on ${hostPort({ host, port: clientPort })}`,
    );
    return true;
  }

  #receive(id: string, message: ShardMessage): void {
    if (message.kind === 'removed') this.#removed.add(id);
    else if (message.kind === 'started') this.#hasStarted(id);
    else this.#ports?.receive(id, message);
    if (message.kind !== 'port' || message.port !== 'client' || !message.isOpen) return;
    this.#served.add(id);
    this.#stopIfFailed();
  }

  #hasStarted(id: string): void {
    this.#started.add(id);
    if (this.#started.size === this.#nodes.length) this.#startReport.send();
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
    // SIGTERM ends a node directly only while the node is loading its code, before it has opened its store.
    const failed = nodes.filter(
      ({ how }) => how !== `exit code ${SERVER_EXIT.ok}` && how !== 'signal SIGTERM',
    );
    for (const { id, how } of failed) {
      const reason =
        how === 'signal SIGKILL' ? 'did not stop in time and was killed' : `failed during shutdown: ${how}`;
      this.#say('error', `${id} ${reason}`, { node: id });
    }
    return this.#failure ?? (failed.length === 0 ? SERVER_EXIT.ok : SERVER_EXIT.failed);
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
    if (this.#failure !== undefined) {
      this.#stopIfFailed();
      return;
    }
    if (this.#removed.has(id)) {
      this.#giveUp(id, exitCode ?? SERVER_EXIT.failed);
      return;
    }
    const role = this.#ports === undefined ? 'node' : this.#served.has(id) ? 'shard' : 'starting-shard';
    const action = afterExit(role, exitCode);
    switch (action.kind) {
      case 'restart':
        this.#restartLater(id, how);
        return;
      case 'give-up':
        this.#say('error', `${id} exited (${how}) and will not be restarted: see its last log lines`, {
          node: id,
        });
        this.#giveUp(id, action.exitCode);
        return;
      case 'stop-machine':
        this.#fail(id, action.exitCode);
        return;
    }
  }

  #fail(id: string, exitCode: number): void {
    const { config } = this.#nodes.find((node) => node.id === id) as HostNode;
    const machine = machineOf(ownMember(config));
    // A shard's advice is that of a node. Applied to the machine's directory, it would destroy the healthy shards' data.
    const scope =
      exitCode === SERVER_EXIT.storage
        ? `. If they advise an empty data directory, empty only ${config.storage.path}`
        : '';
    const msg = `machine ${machine} is stopping, because its shard ${id} could not start: see that shard's last log lines${scope}`;
    this.#say('fatal', msg, { node: id, exitCode });
    this.#failure = exitCode;
    this.#startReport.cancel();
    this.#ports?.close();
    for (const timer of this.#restartTimers) clearTimeout(timer);
    this.#timers.after(FAILING_MS_MAX, () => this.stop());
    this.#stopIfFailed();
  }

  #stopIfFailed(): void {
    const isStarting = (id: string): boolean =>
      !this.#served.has(id) && this.#supervisor.state(id) !== 'stopped';
    if (this.#failure !== undefined && !this.#supervisor.ids.some(isStarting)) this.stop();
  }

  #restartLater(id: string, how: string): void {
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
    // Configuration errors and the crash reports of Node.js are plain text.
    const isPlain = this.#nodes[0]?.flags.logFormat === 'json' && !line.startsWith('{"');
    if (isPlain && line.trim() === '') return;
    if (this.#output.write(`${isPlain ? logLine('error', line, { node: id }) : line}\n`)) return;
    this.#linesLost.set(id, (this.#linesLost.get(id) ?? 0) + 1);
    // Thousands of lines may be lost at once, so batch the notifications.
    this.#tellingLinesLost ??= this.#timers.after(LINES_LOST_MS, () => {
      this.#tellingLinesLost = undefined;
      for (const [node, logLinesLost] of this.#linesLost)
        this.#supervisor.notify(node, { logLinesLost } satisfies LinesLostMessage);
    });
  }

  /** Logs a message from the supervisor itself. */
  #say(level: Level, msg: string, fields: object = {}): void {
    this.#output.write(`${logLine(level, msg, fields)}\n`);
  }
}

/** Removes the variables that each node's command line overrides. */
function environmentOfNode(
  environment: Readonly<Record<string, string | undefined>>,
): Record<string, string | undefined> {
  const { KINDRED_NODE: _node, KINDRED_STORAGE_PATH: _path, ...kept } = environment;
  return kept;
}
