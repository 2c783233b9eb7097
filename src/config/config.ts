/**
 * The validated configuration of a node. Its types derive from `settings.ts`, which describes each setting. A configuration file uses
 * snake_case, so `timeouts.requestMs` is written as `timeouts.request_ms`.
 */

import { dirname } from 'node:path';
import type { MapMember } from '../core/cluster-map/cluster-map.ts';
import { machineEntries } from '../core/cluster-map/shards.ts';
import type { NodeId } from '../core/identity.ts';
import type { Bucket } from '../core/layout/bucket.ts';
import type { Settings } from './schema.ts';

/** The complete configuration of one node. It is the same as `Settings`, except for the sections that `parseConfig` fills in. */
export type Config = Override<
  Settings,
  {
    cluster: WithDefaults<Settings['cluster'], 'replication'>;
    node: NodeId;
    /** Sorted by ID. A machine with shards appears as those shards. */
    members: readonly MemberConfig[];
    initialClusterState: NonNullable<Settings['initialClusterState']>;
    /** Sorted by name. */
    buckets: readonly Bucket[];
    listen: ListenConfig;
    tls: TlsConfig;
    access: AccessConfig;
    memory: WithDefaults<Settings['memory'], 'budgetBytes'>;
    storage: WithDefaults<Settings['storage'], 'path' | 'recordCacheBytes'>;
    limits: LimitConfig;
    peers: WithDefaults<Settings['peers'], 'queueBytesMax'>;
    hints: WithDefaults<Settings['hints'], 'bytesMax'>;
    watch: WithDefaults<Settings['watch'], 'logBytes'>;
    log: WithDefaults<Settings['log'], 'format'>;
    /**
     * The cluster settings from the configuration file. This field is set if the file has a `join` setting and also lists this node
     * as a member. Only founding members use the field, and only while the cluster still has its initial cluster map.
     */
    founding?: Pick<Config, 'cluster' | 'members' | 'buckets' | 'gossip'>;
    /** Set if `--nodes` runs several nodes on this host. A cluster on the loopback interface is for development, and never sets it. */
    nodesOnHost?: number;
  }
>;

export type MemberConfig = MapMember;
export type ListenConfig = WithDefaults<Settings['listen'], 'host'> & {
  /** See `ListenAddress.aliases`. This is found at startup, and is not a setting. */
  readonly aliases?: readonly string[] | undefined;
};
export type TlsConfig = WithDefaults<Settings['tls'], 'clients' | 'metrics' | 'peers'>;
/** `jwt` is `undefined` if the node accepts no JSON Web Tokens. */
export type AccessConfig = Override<Settings['access'], { jwt: JwtConfig | undefined }>;
export type JwtConfig = WithDefaults<Settings['access']['jwt'], 'issuer' | 'audience' | 'keys'>;
export type LimitConfig = WithDefaults<Settings['limits'], 'bytesInFlightMax'>;
export type GossipConfig = Settings['gossip'];

type Override<Base, Fields> = Omit<Base, keyof Fields> & Readonly<Fields>;

/** A configuration section in which the optional settings listed in `Name` always have a value. */
type WithDefaults<Section, Name extends keyof Section> = Override<
  Section,
  { [Key in Name]: NonNullable<Section[Key]> }
>;

export function ownMember(config: Config): MemberConfig {
  const own = config.members.find((member) => member.id === config.node);
  if (own === undefined) throw new Error(`assertion failed: node ${config.node} is not a member`);
  return own;
}

/** Returns the settings that all nodes must agree on, as canonical JSON. Peers compare it when they connect. */
export function canonicalConfiguration(config: Pick<Config, 'buckets' | 'cluster' | 'members'>): string {
  const { buckets, cluster, members } = config;
  return canonicalJson(
    asWritten({ buckets: buckets.map(settingsOf), cluster, members: machineEntries(members) }),
  );
}

/** Returns the machines in a canonical configuration, with their peer addresses. */
export function canonicalMembers(text: string): readonly Pick<MemberConfig, 'id' | 'host' | 'peerPort'>[] {
  const { members } = JSON.parse(text) as { members: { id: NodeId; host: string; peer_port: number }[] };
  return members.map(({ id, host, peer_port: peerPort }) => ({ id, host, peerPort }));
}

/** Returns the configuration in the form of a file. `machine` is set if the file should run all shards of that machine. */
export function configurationFile(
  { founding: _, nodesOnHost: _nodes, ...config }: Config,
  machine: string | undefined,
): unknown {
  const { shards = 1 } = ownMember(config);
  const { storage } = config;
  return asWritten({
    ...config,
    node: machine ?? config.node,
    members: machineEntries(config.members),
    memory: { budgetBytes: shards * config.memory.budgetBytes },
    storage: { ...storage, path: machine === undefined ? storage.path : dirname(storage.path) },
  });
}

/** Omits the fields that Kindred assigns, which a configuration file can't contain. */
export function settingsOf({
  ownerClass: _,
  historySince: __,
  ...settings
}: Bucket): Omit<Bucket, 'ownerClass' | 'historySince'> {
  return settings;
}

/** Converts field names to the snake_case of a configuration file. */
export function asWritten(value: unknown): unknown {
  if (Array.isArray(value)) return value.map(asWritten);
  if (typeof value !== 'object' || value === null) return value;
  return Object.fromEntries(
    Object.entries(value).map(([name, member]) => [
      name.replace(/[A-Z]/g, (letter) => `_${letter.toLowerCase()}`),
      asWritten(member),
    ]),
  );
}

/**
 * Lists the differences between two canonical configurations, such as `members.n2.zone: "a" here, "b" there`. Returns at most 20
 * lines, plus a count of the rest. Throws SyntaxError for invalid JSON.
 */
export function configurationDifferences(here: string, there: string): string[] {
  const ours = flatten(JSON.parse(here));
  const theirs = flatten(JSON.parse(there));
  const lines: string[] = [];
  for (const path of [...new Set([...ours.keys(), ...theirs.keys()])].sort()) {
    const left = ours.get(path);
    const right = theirs.get(path);
    if (left !== right) lines.push(`${path}: ${left ?? 'absent'} here, ${right ?? 'absent'} there`);
  }
  const shown = lines.slice(0, differencesShownMax);
  if (lines.length > shown.length) shown.push(`and ${lines.length - shown.length} more`);
  return shown;
}

const differencesShownMax = 20;

/** Like JSON.stringify, but with sorted keys. */
function canonicalJson(value: unknown): string {
  if (Array.isArray(value)) return `[${value.map(canonicalJson).join(',')}]`;
  if (typeof value === 'object' && value !== null) {
    const members = Object.entries(value)
      .filter(([, member]) => member !== undefined)
      .sort(([a], [b]) => (a < b ? -1 : a > b ? 1 : 0))
      .map(([name, member]) => `${JSON.stringify(name)}:${canonicalJson(member)}`);
    return `{${members.join(',')}}`;
  }
  return JSON.stringify(value);
}

/** Maps paths to leaf values. List items are keyed by ID or name, so that a missing member doesn't shift the rest. */
function flatten(value: unknown, path = '', into: Map<string, string> = new Map()): Map<string, string> {
  if (typeof value !== 'object' || value === null) {
    into.set(path, JSON.stringify(value));
    return into;
  }
  for (const [index, member] of Object.entries(value)) {
    const name = Array.isArray(value) ? String(member?.id ?? member?.name ?? index) : index;
    flatten(member, path === '' ? name : `${path}.${name}`, into);
  }
  return into;
}
