/** The configuration file of a simulated node. */

import type { Config } from '../../../src/config/config.ts';
import {
  featureBuckets,
  historyBuckets,
  linearizableBucket,
  workloadBuckets,
} from '../../workload/workload-buckets.ts';
import { type MachinesPlan, machineOf, type RegionsPlan, type RepairPlan } from '../plan/seed-plan.ts';
import type { NodeProgram } from './node-program.ts';

/** The cluster ID, to which context tokens are bound. */
export const clusterId = 'simulated';

export interface Ports {
  readonly clientPort: number;
  readonly peerPort: number;
}

/** The configured ports of nodes that don't use the defaults. */
type ConfiguredPorts = ReadonlyMap<string, Ports>;

export const defaultPorts: Ports = { clientPort: 7400, peerPort: 7500 };

/** The parts of a plan that determine a node's configuration. */
export interface PlannedNode {
  readonly id: string;
  /** The members in the node's configuration. A node that isn't listed uses them as seeds. */
  readonly members: readonly string[];
  readonly partitions: number;
  readonly repair: RepairPlan;
  /** The Merkle tree rebuild interval. Defaults to the production value. */
  readonly rebuildMs: number | undefined;
  /** True if the cluster has a linearizable bucket. */
  readonly hasLinearizable: boolean;
  /** True if the cluster has the buckets of the profile `combinations`. */
  readonly hasFeatureBuckets?: boolean | undefined;
  /** True if the cluster has the buckets of the profile `history`. */
  readonly hasHistoryBuckets?: boolean | undefined;
  readonly reserveBytes?: number | undefined;
  readonly cacheBytes?: number | undefined;
  readonly regions?: RegionsPlan | undefined;
  readonly machines?: MachinesPlan | undefined;
}

/** The changes that the operator has made to the file during the run. */
export interface FileEdits {
  readonly ports: ConfiguredPorts;
  readonly swappedRegions: readonly string[];
  readonly joins: boolean;
}

/** A cache of parsed configurations, because parsing and validation are slow. */
const configs = new Map<string, Config>();

export function parsedConfig(program: NodeProgram, text: string, cacheKey: string = text): Config {
  const name = `${program.name} ${cacheKey}`;
  const config = configs.get(name) ?? program.parseConfig({ file: { name: 'simulated.yaml', text } }).config;
  configs.set(name, config);
  return config;
}

export function plannedConfig(node: PlannedNode, program: NodeProgram, edits: FileEdits): Config {
  const { ports, swappedRegions, joins } = edits;
  const text =
    configText(withSwappedRegions(node, swappedRegions), program.knobs, ports) + ownText(node, program.knobs);
  const join = joins ? joinText(node, ports) : '';
  return parsedConfig(
    program,
    text + join,
    ports.size > 0 || (node.regions ?? node.machines) !== undefined ? text + join : text,
  );
}

/** Returns the node-specific configuration. One node in three uses the B-tree engine, which syncs every commit. */
function ownText({ id, reserveBytes, cacheBytes }: PlannedNode, known: ReadonlySet<string>): string {
  const engine = Number(machineOf(id).slice(1)) % 3 === 0 ? 'btree' : 'lsm';
  const reserve = reserveBytes === undefined ? '' : `, reserve_bytes: ${reserveBytes}`;
  const setsCache = cacheBytes !== undefined && known.has('storage.record_cache_bytes');
  const cache = setsCache ? `, record_cache_bytes: ${cacheBytes}` : '';
  return `node: ${id}\nstorage: { engine: ${engine}, path: /simulated/${id}${reserve}${cache} }\n`;
}

/** Returns the configuration of a joining node, whose seeds are the initial members. */
function joinText({ id, members, machines = {} }: PlannedNode, ports: ConfiguredPorts): string {
  // An operator who has moved or replaced all nodes lists all of them, because the first members may have left.
  const seeds = [...new Set([...members.map(machineOf), ...ports.keys(), ...Object.keys(machines)])]
    .filter((seed) => seed !== machineOf(id) || members.includes(id))
    .map((seed) => `{ host: ${seed}, peer_port: ${(ports.get(seed) ?? defaultPorts).peerPort} }`);
  return `listen: { host: ${id} }\njoin: [${seeds.join(', ')}]\n`;
}

/** `known` lists the tuning settings that the release accepts. Others are omitted. */
function configText(options: PlannedNode, known: ReadonlySet<string>, ports: ConfiguredPorts): string {
  const { id: self, members, partitions, repair, rebuildMs, regions, machines } = options;
  const joins = !members.includes(self);
  // A joining node needs its own entry to use nondefault ports, or to have a region or shards.
  const listed =
    joins && (ports.has(self) || (regions ?? machines) !== undefined) ? [...members, self] : members;
  const hasRegions = regions !== undefined && (joins || regions.copies !== undefined);
  const lines = [...new Set(listed.map(machineOf))].map((id) => {
    const { clientPort, peerPort } = ports.get(id) ?? defaultPorts;
    const region = hasRegions ? ` region: ${regions.ofNodes[id]},` : '';
    const machine = machines?.[id];
    const shards = machine === undefined ? '' : ` shards: ${machine.shards}, zone: ${machine.zone},`;
    return `  - { id: ${id}, host: ${id},${region}${shards} client_port: ${clientPort}, peer_port: ${peerPort} }`;
  });
  const { graceMs, comparisonMs: exchangeMs } = repair;
  const settings: [path: string, value: number][] = [
    ['anti_entropy.interval_ms', exchangeMs],
    // Large enough for a replication factor of 5, or of 9 with regions.
    ['peers.frame_bytes_max', (regions === undefined ? 64 : 128) * 1024 * 1024],
  ];
  if (rebuildMs !== undefined) settings.push(['anti_entropy.rebuild_interval_ms', rebuildMs]);
  if (graceMs !== undefined) {
    settings.push(['tombstones.grace_ms', graceMs], ['hints.age_ms_max', Math.floor(graceMs / 4)]);
  }
  const sections = new Map<string, string[]>();
  for (const [path, value] of settings) {
    if (!known.has(path)) continue;
    const [section = '', field] = path.split('.');
    const fields = sections.get(section) ?? [];
    sections.set(section, [...fields, `${field}: ${value}`]);
  }
  const own = [...sections].map(([section, fields]) => `${section}: { ${fields.join(', ')} }\n`);
  return `cluster: { id: ${clusterId}, ${regions?.copies === undefined ? 'replication: 3, ' : ''}partitions: ${partitions} }
members:
${lines.join('\n')}
buckets: ${JSON.stringify(bucketsOf(options))}
timeouts: { request_ms: 2000, request_ms_max: ${graceMs === undefined ? 5000 : 2000}, drain_ms: 2000 }
${known.has('initial_cluster_state') ? 'initial_cluster_state: new\n' : ''}${own.join('')}log: { level: silent }
`;
}

function bucketsOf({
  hasLinearizable,
  hasFeatureBuckets,
  hasHistoryBuckets,
  regions,
}: PlannedNode): readonly object[] {
  const buckets = hasLinearizable ? [...workloadBuckets, linearizableBucket] : workloadBuckets;
  const added = [
    ...(hasFeatureBuckets === true ? featureBuckets : []),
    ...(hasHistoryBuckets === true ? historyBuckets : []),
  ];
  return [...buckets, ...added].map((bucket) => ({
    ...bucket,
    copies: regions?.copies?.[bucket.name],
    leader_region: bucket === linearizableBucket ? regions?.leaderRegion : undefined,
  }));
}

function withSwappedRegions(options: PlannedNode, [a, b]: readonly string[]): PlannedNode {
  const { regions } = options;
  if (regions === undefined || a === undefined || b === undefined) return options;
  const { [a]: ofA = '', [b]: ofB = '' } = regions.ofNodes;
  return { ...options, regions: { ...regions, ofNodes: { ...regions.ofNodes, [a]: ofB, [b]: ofA } } };
}
