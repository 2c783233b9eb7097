/**
 * A simulated machine that runs the real `Node`, and plays the roles of systemd, the operator and the power supply. Each run of the
 * process is a *life*. The disk and the clocks persist across lives.
 */

import pino from 'pino';
import type { Config } from '../../../src/config/config.ts';
import type { DiskLevel } from '../../../src/core/disk-reserve.ts';
import type { Network } from '../../../src/env/network.ts';
import { type JoinClusterOptions, joinCluster } from '../../../src/node/join-cluster.ts';
import type { Node } from '../../../src/node/node.ts';
import type { NodeOverrides } from '../../../src/node/node-overrides.ts';
import type { Logger } from '../../../src/observe/log.ts';
import { EventOwner } from '../kernel/scheduler.ts';
import type { SimulatedClock } from '../kernel/simulated-clock.ts';
import { SimulatedEnv } from '../kernel/simulated-env.ts';
import type { SimulatedClientPort } from './client-port.ts';
import { defaultPorts, type FileEdits, type Ports } from './node-config.ts';
import { type NodeProgram, type ProgramOf, thisRelease } from './node-program.ts';
import type { SimulatedDisk } from './simulated-disk.ts';
import type { SimulatedNetwork } from './simulated-network.ts';
import { eventKind, type World } from './world.ts';

export interface ProcessOptions {
  readonly id: string;
  /** Identifies the machine in the event hash. Counts from 1. */
  readonly number: number;
  /** True if the node stays off until `turnOn`, and then waits to be added to the cluster. */
  readonly joins: boolean;
  /** Returns the configuration for the next start. */
  readonly configOf: (program: NodeProgram, edits: FileEdits) => Config;
  /** The delay before vector clock compaction. Defaults to the production value. */
  readonly closingGraceMs?: number | undefined;
  readonly rarePaths: Readonly<Record<string, number>>;
  readonly programOf: ProgramOf;
}

export interface ProcessDependencies {
  readonly world: World;
  readonly network: SimulatedNetwork;
  readonly disk: SimulatedDisk;
  readonly clock: SimulatedClock;
  /** Lets the observers see the frames of each process. */
  readonly observe: (network: Network) => Network;
  /** Called when the node reports an internal error, which no fault should cause. */
  readonly onBug: (node: string, problem: string) => void;
  /** Called when the node quarantines its outdated data and starts empty. */
  readonly onQuarantine: (node: string) => void;
  /** Called before the node starts again after it was rejected as a copy. */
  readonly onRejectedCopy?: () => void;
  /** Called with each log line. Without a trace, the node logs only errors. */
  readonly onLog?: (line: string) => void;
  /** Called with the initial map version when a process starts serving. */
  readonly onServing?: (node: string, mapVersion: number) => void;
  /** Called with the final map version when a process ends. */
  readonly onServed?: (node: string, mapVersion: number) => void;
}

/** One run of the process, from start to exit. */
interface Life {
  readonly owner: EventOwner;
  node: Node | undefined;
  port: SimulatedClientPort | undefined;
  waitingPort?: SimulatedClientPort | undefined;
  isWaiting: boolean;
}

/** Gauges that accumulate from the start of the process. */
const countingGauges = [
  'hints_delivered',
  'comparisons',
  'keys_compared',
  'keys_repaired',
  'trees_repaired',
] as const;

/** The service manager's restart delay. */
const restartMicros = 500_000;
/** How long `kindred server` waits for a shutdown to finish before it exits anyway. */
const closeGraceMicros = 5_000_000;
/** The log text that marks an internal error. See `reportIncident` and `onUnexpected` in wiring.ts. */
const bugText = 'failed unexpectedly';

/** The free space on a disk of 1 GiB, whose reserve is 512 MiB. */
const freeBytes: Readonly<Record<DiskLevel, number>> = { ok: 2 ** 30, low: 400 * 2 ** 20, full: 2 ** 20 };

export function isCopyError({ message }: Error): boolean {
  return message.includes('To run copies as a separate cluster');
}

export class SimulatedProcess {
  /** Determines the free space that the node measures, unless the disk has a capacity. The disk itself keeps working. */
  diskLevel: DiskLevel = 'ok';
  readonly id: string;
  readonly disk: SimulatedDisk;
  readonly clock: SimulatedClock;
  /** The errors that ended a process or kept it from starting, oldest first. */
  readonly failures: Error[] = [];
  /** The periods in which no process was serving, or the process was shutting down. */
  readonly downtimes: { readonly fromMs: number; untilMs: number }[] = [
    { fromMs: 0, untilMs: Number.POSITIVE_INFINITY },
  ];
  restarts = 0;
  /** When the current process started. */
  startedMs = 0;
  program: NodeProgram = thisRelease;
  /** Turned off when the faults end, because some fault injection points delay convergence. */
  takesRarePaths = true;
  /** The two nodes whose regions are swapped in the configuration file, if any. */
  swappedRegions: readonly string[] = [];
  readonly #deps: ProcessDependencies;
  readonly #options: ProcessOptions;
  readonly #machine: EventOwner;
  readonly #counted = new Map<string, number>();
  readonly #configuredPorts = new Map<string, Ports>();
  #life: Life | undefined;
  #lives = 0;
  #failuresHandled = 0;
  #suspensions = 0;
  #isFrozen = false;
  /** The process is not restarted before this time. */
  #downUntilMicros = 0;
  #minimumDownMicros = restartMicros;
  /** True if the node must stay down, because it hasn't joined yet, was removed, or lost its machine. */
  #isOff: boolean;
  /** True if the node starts with `--join`. */
  #joins: boolean;
  #isLost = false;

  constructor(dependencies: ProcessDependencies, options: ProcessOptions) {
    this.#deps = dependencies;
    this.#options = options;
    this.id = options.id;
    this.disk = dependencies.disk;
    this.clock = dependencies.clock;
    this.#machine = new EventOwner(options.id, options.number * 64);
    this.#joins = options.joins;
    this.#isOff = this.#joins;
  }

  /** True while the node waits to be added to the cluster. */
  get isWaiting(): boolean {
    return this.#life?.isWaiting === true;
  }

  /** Starts the node as an operator would, with an empty disk if it was removed before. */
  turnOn(): void {
    if (!this.#isOff || this.#isLost || this.#life !== undefined) return;
    this.#isOff = false;
    this.#joins = true;
    this.disk.wipe();
    this.startNow();
  }

  /** Destroys the machine permanently. */
  lose(): void {
    this.crash('power', 0);
    this.#isOff = true;
    this.#isLost = true;
  }

  /** Returns a cumulative gauge's total across restarts. */
  counted(gauge: string): number {
    return (this.#counted.get(gauge) ?? 0) + (this.#life?.node?.snapshot.gauges[gauge] ?? 0);
  }

  /** The running node, once it is serving. */
  get node(): Node | undefined {
    return this.#life?.node;
  }

  /** The components of the running node, unless its release only founds clusters. */
  get parts(): Node['parts'] | undefined {
    return this.program.isFounderOnly === true ? undefined : this.node?.parts;
  }

  get port(): SimulatedClientPort | undefined {
    return this.#life?.port;
  }

  /** The client port of an empty node that waits for its cluster. Only an operator's `cluster init` uses it. */
  get waitingPort(): SimulatedClientPort | undefined {
    return this.#life?.waitingPort;
  }

  get isRunning(): boolean {
    return this.#life !== undefined;
  }

  /** Starts the process, unless it is already running. */
  start(): void {
    if (this.#life !== undefined || this.#isOff) return;
    const { world, network, disk, observe } = this.#deps;
    if (this.failures.slice(this.#failuresHandled).some(isCopyError)) this.#deps.onRejectedCopy?.();
    this.#failuresHandled = this.failures.length;
    this.#lives++;
    if (this.#lives > 1) this.restarts++;
    this.startedMs = this.#deps.world.scheduler.nowMicros / 1_000;
    const owner = new EventOwner(this.id, this.#options.number * 64 + Math.min(this.#lives, 63));
    if (this.#suspensions > 0) owner.state = 'suspended';
    const life: Life = { owner, node: undefined, port: undefined, isWaiting: false };
    this.#life = life;
    const program = this.#options.programOf(this.id, this.#lives);
    this.program = program;
    this.#notify(`starts, life ${this.#lives}${program === thisRelease ? '' : `, with ${program.name}`}`);
    const env = new SimulatedEnv(world, {
      owner,
      clock: this.clock,
      random: world.randomFor(`process ${this.id} ${this.#lives}`),
      rarePathPercent: (path) => (this.takesRarePaths ? (this.#options.rarePaths[path] ?? 0) : 0),
    });
    // Start in one of the process's own events, so that a suspension delays the start too.
    world.scheduler.at(world.scheduler.nowMicros, owner, eventKind.process, () => {
      const started = this.#startNode(life, program, {
        env,
        network: observe(network.endpoint(this.id, owner)),
        openEngine: disk.engineFor(owner),
        measureSpace: async () => ({
          free: disk.capacity?.freeBytes ?? freeBytes[this.diskLevel],
          size: disk.capacity?.bytes ?? 2 ** 30,
        }),
        quarantine: async (path, stamp) => {
          this.#notify('quarantines its outdated data');
          disk.wipe();
          this.#deps.onQuarantine(this.id);
          return `${path}.outdated-${stamp}`;
        },
        openClientPort: program.clientPortOpener(owner, this.clock, (port) => {
          life.port = port;
        }),
        openWaitingPort: program.clientPortOpener(owner, this.clock, (port) => {
          life.waitingPort = port;
        }),
        openHttpPort: async (_dependencies, options) => ({ port: options.port, close: async () => {} }),
        log: this.#logger(),
        ...this.#epochClosing(),
      });
      started.then(
        (node) => {
          life.node = node;
          this.#notify('serves');
          for (const period of this.downtimes)
            period.untilMs = Math.min(period.untilMs, world.scheduler.nowMicros / 1_000);
          this.#deps.onServing?.(this.id, this.mapVersion);
          void node.removed?.then(() => {
            this.#notify('was removed');
            // The process exits with code 0, so the service manager doesn't restart it.
            this.#isOff = true;
            this.#stop(life, node);
          });
          void node.failed.then((error) => {
            this.failures.push(error);
            this.#notify(`its disk has failed: ${error.message}`);
            this.#stop(life, node);
          });
        },
        (error: Error) => {
          this.failures.push(error);
          this.#notify(`could not start: ${error.message}`);
          // The service manager doesn't restart after this exit code.
          if ((error as { code?: string }).code === 'removed') this.#isOff = true;
          if (
            error.name !== 'EngineError' &&
            error.name !== 'IdentityError' &&
            error.name !== 'NetworkError'
          ) {
            this.#deps.onBug(this.id, `could not start: ${error.stack ?? error.message}`);
          }
          this.#exit(life, 'process');
        },
      );
    });
  }

  /** Starts the node, after joining the cluster if its configuration doesn't list it as a member. */
  async #startNode(life: Life, program: NodeProgram, overrides: NodeOverrides): Promise<Node> {
    const edits = { ports: this.#configuredPorts, swappedRegions: this.swappedRegions, joins: this.#joins };
    const config = this.#options.configOf(program, edits);
    if (!this.#joins) return await program.startNode(config, overrides);
    const { env, network, openEngine, log } = overrides;
    const given = { env, network, openEngine, log } as Required<JoinClusterOptions>;
    life.isWaiting = true;
    const { config: joinedConfig, ...joined } = await joinCluster(config, given, new Promise(() => {}));
    life.isWaiting = false;
    return await program.startNode(joinedConfig, { ...overrides, ...joined });
  }

  #epochClosing(): Pick<NodeOverrides, 'epochClosing'> {
    const { closingGraceMs } = this.#options;
    if (closingGraceMs === undefined) return {};
    const isOver = (): boolean => !this.takesRarePaths;
    return {
      epochClosing: {
        graceMs: closingGraceMs,
        // After the faults end, replicas that have converged must stay in sync.
        get longClock() {
          return isOver() ? Number.POSITIVE_INFINITY : 2;
        },
      },
    };
  }

  /** The version of the node's cluster map, or 0 if it isn't serving. */
  get mapVersion(): number {
    return this.#life?.node?.snapshot.gauges['cluster_map'] ?? 0;
  }

  /** Kills the process. With `power`, unsynced data is lost and peers get no connection reset. */
  crash(how: 'process' | 'power', downMicros: number): void {
    this.#downUntilMicros = Math.max(
      this.#downUntilMicros,
      this.#deps.world.scheduler.nowMicros + downMicros,
    );
    const life = this.#life;
    if (life === undefined) {
      if (how === 'power') this.disk.crash(true);
      this.#startLater();
      return;
    }
    this.#notify(how === 'power' ? 'loses power' : 'is killed');
    this.#exit(life, how);
  }

  /** Shuts down gracefully, as on SIGTERM, and starts again. */
  restart(downMicros: number): void {
    const life = this.#life;
    this.#downUntilMicros = Math.max(
      this.#downUntilMicros,
      this.#deps.world.scheduler.nowMicros + downMicros,
    );
    if (life === undefined) this.#startLater();
    else if (life.node === undefined) this.crash('process', downMicros);
    else this.#stop(life, life.node);
  }

  /** The ports on which the next process listens. */
  get ports(): Ports {
    return this.#configuredPorts.get(this.id) ?? defaultPorts;
  }

  /** Restarts at a new address. A simulated host is the name of its machine, so only the ports change. */
  move(downMicros: number): void {
    const { clientPort, peerPort } = this.ports;
    this.configureAddress(this.id, { clientPort: clientPort + 1, peerPort: peerPort + 1 });
    this.restart(downMicros);
  }

  /** Writes a node's ports to the configuration file for the next start. */
  configureAddress(node: string, ports: Ports): void {
    this.#configuredPorts.set(node, ports);
  }

  /** Pauses the process, like SIGSTOP. Calls nest, so each needs a matching resume. */
  suspend(): void {
    this.#suspensions++;
    if (this.#life?.owner.state === 'running') this.#life.owner.state = 'suspended';
  }

  resume(): void {
    if (this.#suspensions === 0) return;
    this.#suspensions--;
    if (this.#suspensions === 0 && this.#life !== undefined)
      this.#deps.world.scheduler.resume(this.#life.owner);
  }

  /** Pauses or resumes the whole machine, including its clocks. */
  setFrozen(isFrozen: boolean): void {
    if (isFrozen === this.#isFrozen) return;
    this.#isFrozen = isFrozen;
    if (isFrozen) {
      this.clock.freeze();
      this.suspend();
    } else {
      this.clock.thaw();
      this.resume();
    }
  }

  /** Sets the minimum downtime after the next exit. */
  staysDown(downMicros: number): void {
    this.#minimumDownMicros = downMicros;
  }

  /** Starts the process immediately if it is down, ignoring any remaining downtime. */
  startNow(): void {
    this.#downUntilMicros = 0;
    this.start();
  }

  #stop(life: Life, node: Node): void {
    const { scheduler } = this.#deps.world;
    const { drainMs } = node.config.timeouts;
    this.#notify('stops');
    this.#goDown();
    const end = (): void => this.#exit(life, 'process');
    scheduler.at(scheduler.nowMicros + drainMs * 1000 + closeGraceMicros, life.owner, eventKind.process, end);
    node.stop({ deadlineMs: drainMs }).then(end, end);
  }

  #exit(life: Life, how: 'process' | 'power'): void {
    if (this.#life !== life) return;
    if (life.node !== undefined) this.#deps.onServed?.(this.id, this.mapVersion);
    this.#keepCounts(life);
    this.#goDown();
    this.#life = undefined;
    life.owner.state = 'halted';
    this.disk.crash(how === 'power');
    this.#deps.network.kill(life.owner, { silently: how === 'power' });
    if (how === 'process') for (const port of [life.port, life.waitingPort]) port?.close('dead');
    life.port = undefined;
    life.node = undefined;
    this.#startLater();
  }

  #goDown(): void {
    const untilMs = Number.POSITIVE_INFINITY;
    if (this.downtimes.at(-1)?.untilMs !== untilMs)
      this.downtimes.push({ fromMs: this.#deps.world.scheduler.nowMicros / 1_000, untilMs });
  }

  #keepCounts({ node }: Life): void {
    if (node === undefined) return;
    const { gauges } = node.snapshot;
    for (const name of countingGauges)
      this.#counted.set(name, (this.#counted.get(name) ?? 0) + (gauges[name] ?? 0));
  }

  #startLater(): void {
    const { scheduler } = this.#deps.world;
    const atMicros = Math.max(this.#downUntilMicros, scheduler.nowMicros + this.#minimumDownMicros);
    this.#minimumDownMicros = restartMicros;
    scheduler.at(atMicros, this.#machine, eventKind.process, () => {
      if (scheduler.nowMicros >= this.#downUntilMicros) this.start();
    });
  }

  #logger(): Logger {
    const { world, onBug, onLog } = this.#deps;
    const { trace, scheduler } = world;
    const target = {
      write: (line: string): void => {
        onLog?.(line);
        if (trace === undefined && !line.includes(bugText)) return;
        const { level, msg, error } = JSON.parse(line) as {
          level: string;
          msg: string;
          error?: { stack?: string; message?: string };
        };
        trace?.add({ atMicros: scheduler.nowMicros, kind: 'log', at: this.id, text: `${level}: ${msg}` });
        if (msg.includes(bugText)) onBug(this.id, `${msg}: ${error?.stack ?? error?.message ?? ''}`);
      },
    };
    return pino(
      {
        level: trace === undefined ? 'error' : 'info',
        base: null,
        timestamp: false,
        formatters: { level: (label) => ({ level: label }) },
        serializers: { error: pino.stdSerializers.errWithCause },
      },
      target,
    );
  }

  #notify(text: string): void {
    const { trace, scheduler } = this.#deps.world;
    trace?.add({ atMicros: scheduler.nowMicros, kind: 'process', at: this.id, text: `${this.id} ${text}` });
  }
}
