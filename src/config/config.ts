/**
 * The validated configuration of a node. Its types derive from `settings.ts`, which describes each setting. A configuration file uses
 * snake_case, so `timeouts.requestMs` is written as `timeouts.request_ms`.
 */

import type { NodeId } from '../core/identity.ts';
import type { Bucket } from '../core/layout/bucket.ts';
import type { Settings } from './schema.ts';

/** The complete configuration of one node. It lists only the sections that `parseConfig` has to complete, and inherits the rest. */
export type Config = Override<
  Settings,
  {
    cluster: WithDefaults<Settings['cluster'], 'replication'>;
    node: NodeId;
    /** Sorted by ID. */
    members: readonly MemberConfig[];
    /** Sorted by name. */
    buckets: readonly Bucket[];
    listen: ListenConfig;
    tls: TlsConfig;
    access: AccessConfig;
    storage: WithDefaults<Settings['storage'], 'path'>;
    log: WithDefaults<Settings['log'], 'format'>;
    /**
     * The cluster that the file describes, if the file sets `join` and also lists this node. Only a founding member uses it, and only
     * until the cluster first changes.
     */
    founding?: Pick<Config, 'cluster' | 'members' | 'buckets' | 'gossip'>;
  }
>;

export type MemberConfig = Override<Settings['members'][number], { id: NodeId; zone: string }>;
export type ListenConfig = WithDefaults<Settings['listen'], 'host'>;
export type TlsConfig = WithDefaults<Settings['tls'], 'clients' | 'metrics' | 'peers'>;
/** `jwt` is `undefined` if the node accepts no JSON Web Tokens. */
export type AccessConfig = Override<Settings['access'], { jwt: JwtConfig | undefined }>;
export type JwtConfig = WithDefaults<Settings['access']['jwt'], 'issuer' | 'audience' | 'keys'>;
export type TimeoutConfig = Settings['timeouts'];
export type LimitConfig = Settings['limits'];
export type GossipConfig = Settings['gossip'];

type Override<Base, Fields> = Omit<Base, keyof Fields> & Readonly<Fields>;

/** A section in which these optional settings always have a value. */
type WithDefaults<Section, Name extends keyof Section> = Override<
  Section,
  { [Key in Name]: NonNullable<Section[Key]> }
>;

/** The member that this node is. */
export function ownMember(config: Config): MemberConfig {
  const own = config.members.find((member) => member.id === config.node);
  if (own === undefined) throw new Error(`assertion failed: node ${config.node} is no member`);
  return own;
}

/**
 * What all nodes of a cluster must agree on, as canonical JSON: sorted, no spaces, equal text exactly when equal. Peers
 * compare it when a link opens; {@link configurationDifferences} then says what differs.
 */
export function canonicalConfiguration(config: Pick<Config, 'buckets' | 'cluster' | 'members'>): string {
  const { buckets, cluster, members } = config;
  return canonicalJson(asWritten({ buckets, cluster, members }));
}

/** A configuration, or a part of one, with the names that a configuration file uses (`request_ms`). It can be pasted into one. */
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
 * The fields in which two canonical configurations differ, one line each: `members.n2.zone: "a" here, "b" there`. Empty
 * when they are equal. At most 20 lines, the rest counted in a last one. Throws SyntaxError when one is not JSON.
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

/** JSON with sorted member names. `undefined` members are left out, as JSON.stringify does. */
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

/** Leaves by path. Items of a list go by their id or name, so that a missing member does not shift all that follow. */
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
