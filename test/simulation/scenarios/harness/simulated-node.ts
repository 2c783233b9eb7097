/** One machine of a scenario, with its configuration file, its disk and a client for each service. */

import type { Client } from 'nice-grpc';
import { recordKeyOf } from '../../../../src/core/layout/record-key.ts';
import { AccessServiceDefinition } from '../../../../src/gen/kindred/v1/access.ts';
import { BucketServiceDefinition } from '../../../../src/gen/kindred/v1/bucket.ts';
import {
  ClusterServiceDefinition,
  type InitClusterResponse,
} from '../../../../src/gen/kindred/v1/cluster.ts';
import { DiagnosticServiceDefinition } from '../../../../src/gen/kindred/v1/diagnostic.ts';
import { ExportServiceDefinition } from '../../../../src/gen/kindred/v1/export.ts';
import { HistoryServiceDefinition } from '../../../../src/gen/kindred/v1/history.ts';
import { KeyValueServiceDefinition } from '../../../../src/gen/kindred/v1/kv.ts';
import { OperationServiceDefinition } from '../../../../src/gen/kindred/v1/operation.ts';
import {
  ProbeServiceDefinition,
  TopologyServiceDefinition,
} from '../../../../src/gen/kindred/v1/topology.ts';
import { WatchServiceDefinition } from '../../../../src/gen/kindred/v1/watch.ts';
import type { Node } from '../../../../src/node/node.ts';
import { SimulatedClock } from '../../kernel/simulated-clock.ts';
import { parsedConfig } from '../../world/node-config.ts';
import { type DiskCopy, SimulatedDisk } from '../../world/simulated-disk.ts';
import {
  type ProcessDependencies,
  type ProcessOptions,
  SimulatedProcess,
} from '../../world/simulated-process.ts';
import { calmDisk } from '../../world/test-world.ts';
import { keyOf } from './requests.ts';
import { serviceClient } from './service-client.ts';
import type { Settings } from './settings.ts';
import type { Timeline } from './timeline.ts';

/** This is longer than any scenario, so the service manager never restarts a node that the scenario has stopped. */
const downMicros = 3_600_000_000;

export class SimulatedNode {
  readonly id: string;
  readonly process: SimulatedProcess;
  readonly disk: SimulatedDisk;
  readonly errorLog: string[] = [];
  /** The percentage of the time that each fault injection point triggers. */
  readonly rarePaths: Record<string, number> = {};
  readonly keyValue: Client<KeyValueServiceDefinition>;
  readonly admin: Client<ClusterServiceDefinition>;
  readonly buckets: Client<BucketServiceDefinition>;
  readonly topology: Client<TopologyServiceDefinition>;
  readonly probes: Client<ProbeServiceDefinition>;
  readonly diagnostic: Client<DiagnosticServiceDefinition>;
  readonly operations: Client<OperationServiceDefinition>;
  readonly watches: Client<WatchServiceDefinition>;
  readonly access: Client<AccessServiceDefinition>;
  readonly exports: Client<ExportServiceDefinition>;
  readonly history: Client<HistoryServiceDefinition>;
  wasRolledBack = false;
  readonly #waitingAdmin: Client<ClusterServiceDefinition>;
  #file: Settings;

  constructor(
    { time, ...dependencies }: Omit<ProcessDependencies, 'disk' | 'clock'> & { readonly time: Timeline },
    { file, ...options }: Pick<ProcessOptions, 'id' | 'number' | 'programOf'> & { readonly file: Settings },
  ) {
    const { world } = dependencies;
    const clock = new SimulatedClock(world.scheduler, { wallOffsetMicros: 0, driftPpm: 0 });
    this.id = options.id;
    this.#file = file;
    this.disk = new SimulatedDisk(world, { node: this.id, weather: calmDisk });
    this.process = new SimulatedProcess(
      { ...dependencies, disk: this.disk, clock, onLog: (line) => this.errorLog.push(line) },
      {
        ...options,
        joins: 'join' in file,
        rarePaths: this.rarePaths,
        configOf: (program) => {
          // The releases without this setting always act as if it were `new`.
          const unknown = !program.knobs.has('initial_cluster_state') && { initial_cluster_state: undefined };
          return parsedConfig(program, JSON.stringify({ ...this.#file, ...unknown }));
        },
      },
    );
    const { process } = this;
    this.keyValue = serviceClient(KeyValueServiceDefinition, this.process, time);
    this.admin = serviceClient(ClusterServiceDefinition, this.process, time);
    this.#waitingAdmin = serviceClient(
      ClusterServiceDefinition,
      {
        get port() {
          return process.waitingPort;
        },
      },
      time,
    );
    this.buckets = serviceClient(BucketServiceDefinition, this.process, time);
    this.topology = serviceClient(TopologyServiceDefinition, this.process, time);
    this.probes = serviceClient(ProbeServiceDefinition, this.process, time);
    this.diagnostic = serviceClient(DiagnosticServiceDefinition, this.process, time);
    this.operations = serviceClient(OperationServiceDefinition, this.process, time);
    this.watches = serviceClient(WatchServiceDefinition, this.process, time);
    this.access = serviceClient(AccessServiceDefinition, this.process, time);
    this.history = serviceClient(HistoryServiceDefinition, this.process, time);
    this.exports = serviceClient(ExportServiceDefinition, this.process, time);
  }

  /** The real `Node` that runs on this machine. Throws if it isn't serving. */
  get server(): Node {
    const { node, failures } = this.process;
    if (node === undefined) throw new Error(`${this.id} is not serving`, { cause: failures.at(-1) });
    return node;
  }

  /** The summaries of the node's alarms, one per line. */
  get alarms(): string {
    return this.server.snapshot.alarms.map(({ summary }) => summary).join('\n');
  }

  /** Replaces sections of the configuration file for the next start. */
  configure(settings: Settings): void {
    this.#file = { ...this.#file, ...settings };
  }

  start(): void {
    this.process.turnOn();
    this.process.startNow();
  }

  /** Sends one request of `kindred cluster init`. */
  init(): Promise<InitClusterResponse> {
    return (this.process.port === undefined ? this.#waitingAdmin : this.admin).initCluster({});
  }

  /** Begins a graceful shutdown. */
  stop(): void {
    this.process.restart(downMicros);
  }

  /** With `power`, the machine loses unsynced data, and its peers get no connection reset. */
  kill(how: 'process' | 'power' = 'process'): void {
    this.process.crash(how, downMicros);
  }

  /** Restores a block-level snapshot, which the node can't tell from its own disk. */
  rollBack(snapshot: DiskCopy): void {
    this.disk.restore(snapshot, { keepsMarks: true });
    this.wasRolledBack = true;
  }

  /** Reads the key's encoded record from the disk. Unlike a get, this repairs nothing. */
  stored(name: string): Uint8Array | undefined {
    const { bucket, key } = keyOf(name);
    const wanted = Buffer.from(recordKeyOf(bucket, key));
    return this.disk.recordsNow().find(({ recordKey }) => wanted.equals(recordKey))?.record;
  }

  /** Returns the metrics in the Prometheus text format. */
  metrics(): Promise<string> {
    return this.server.metrics.text(async () => {});
  }

  gauge(name: string): number {
    const value = this.server.snapshot.gauges[name];
    if (value === undefined) throw new Error(`${this.id} has no gauge ${name}`);
    return value;
  }
}
