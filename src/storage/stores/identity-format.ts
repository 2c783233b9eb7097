/**
 * The on-disk format of a store's identity: one engine entry per name, keyed by 0x00 followed by the name. The names, layouts and
 * format numbers must never change. A release ignores names that it doesn't know.
 */

import { equalBytes } from '../../core/bytes.ts';
import { decodeFoundingRecord, type FoundingRecord } from '../../core/cluster-uid.ts';
import { newestFormat } from '../../core/format-numbers.ts';
import type { NodeId } from '../../core/identity.ts';
import type { LayoutDecision } from '../../core/layout/written-layout.ts';
import { shellWord } from '../../core/shell-words.ts';
import type { EngineOperation, KeyRange, StorageEngine } from '../engine.ts';
import { corruptionAdvice } from '../engines/engine-failure.ts';
import { number64, readNumber64 } from '../number64.ts';
import { type Crc32, openValue, sealValue } from '../value-envelope.ts';
import type { StoredEpochs } from './epoch-lease.ts';

/** The reason that a data directory can't be served. */
export type IdentityErrorCode =
  | 'newer-format'
  /** A member runs a release that this one can't work with. */
  | 'older-member'
  | 'other-cluster'
  | 'other-node'
  | 'other-partition-count'
  /** The configured layout would assign keys to nodes that don't have their data. */
  | 'other-layout'
  | 'records-without-identity'
  /** The node was removed from the cluster, and its data must not be reintroduced. */
  | 'removed'
  | 'damaged'
  /** Peers have garbage-collected tombstones that this store never received. It must be quarantined and rebuilt. */
  | 'outdated';

export class IdentityError extends Error {
  override readonly name = 'IdentityError';
  readonly code: IdentityErrorCode;
  constructor(code: IdentityErrorCode, message: string) {
    super(message);
    this.code = code;
  }
}

/** The cluster and node that the store must belong to. `path` is used only in error messages. */
export interface IdentityOptions {
  readonly clusterId: string;
  /** A store of this cluster is accepted too, and is reassigned to `clusterId`. */
  readonly copyOf?: string | undefined;
  readonly nodeId: NodeId;
  readonly partitionCount: number;
  readonly path: string;
  /** Decides whether data written under the given layout may be served. If omitted, no layout is stored. */
  readonly decideLayout?: (written: string | undefined) => LayoutDecision;
  /** Defaults to the newest format that this release reads. */
  readonly newestFormat?: number;
  /** Returns true if the store has lost state that peers rely on and therefore needs a new replica ID. Defaults to false. */
  readonly hasForgotten?: () => Promise<boolean>;
}

const prefix = 0x00;
const allButIdentity = { from: Uint8Array.of(0x01), to: Uint8Array.of(0xff) };
/** The prefixes of record-store.ts (0x01) and hint-format.ts (0x02, 0x03). */
const recordsAndHints = { from: Uint8Array.of(0x01), to: Uint8Array.of(0x04) };

const names = [
  'format',
  'cluster',
  'node',
  'partitions',
  'replica',
  'epoch-lease',
  'epoch-floor',
  'epoch-replica',
  'epoch-durable',
  'high-water',
  'ended-clean',
  'buffered-dots',
  'mark',
  'set-back',
  'running',
  'former-replica',
  'former-mark',
  'outdated',
  'born',
  'layout',
  'written-format',
  'cluster-map',
  'map-votes',
  'peer-addresses',
  'peer-releases',
  'address-history',
  'founding-record',
  'founding-votes',
  'downtimes',
  'claims',
] as const;
export type IdentityName = (typeof names)[number];

export interface StoredIdentity {
  readonly clusterId: string;
  /** The newest format that this store's replicated data may be in. */
  readonly format: number;
  /** The newest format that may be written. */
  readonly writtenFormat: number;
  readonly replicaId: number;
  readonly epochs: StoredEpochs;
  readonly highWaterMicros: number;
  readonly endedClean: boolean;
  readonly bufferedDots: boolean;
  /** The directory marker from the last run. In-memory stores have none. */
  readonly mark: string | undefined;
  /** True if the store was stopped because peers proved that it had been rolled back. */
  readonly setBack: boolean;
  /** The store's total uptime across restarts (storage/core/running-time.ts). */
  readonly runningMs: number;
  /** The store's previous replica ID and watermark, which peers use to check for a rollback. Both are 0 if no check is pending. */
  readonly formerReplicaId: number;
  readonly formerMark: number;
  /** The first watermark that the store saved. 0 if there is none yet, or if it is unknown. */
  readonly bornMark: number;
  /** The layout that the data was written under (core/layout/written-layout.ts). It may be unknown. */
  readonly layout: string | undefined;
  /** The latest cluster map, or `undefined` if the cluster is still using the initial map from the configuration file. */
  readonly clusterMap: string | undefined;
  /** The store's votes on cluster maps (reconfiguration/core/paxos/acceptor.ts). */
  readonly mapVotes: string | undefined;
  /** The new addresses of members that have moved (membership/peer-locator.ts). */
  readonly peerAddresses: string | undefined;
  readonly foundingRecord: FoundingRecord | undefined;
  /** The store's vote on the founding record (reconfiguration/founding/founding-election.ts). */
  readonly foundingVotes: string | undefined;
  /** The last known release of each member (membership/cluster-version.ts). */
  readonly peerReleases: string | undefined;
  /** Where this store and its peers have run (membership/core/address-history.ts). */
  readonly addressHistory: string | undefined;
  /** The downtimes that peers have measured (storage/core/downtimes.ts). */
  readonly downtimes?: string | undefined;
  /** The claims on request IDs that the last clean stop saved (coordinator/claims/claim-keeper.ts). */
  readonly claims: string | undefined;
}

/** Reads the identity, or returns `undefined` if the store is empty. Throws IdentityError if the store must not be served. */
export async function readIdentity(
  deps: { readonly engine: StorageEngine; readonly crc32: Crc32 },
  options: IdentityOptions,
): Promise<StoredIdentity | undefined> {
  const values = new Map<IdentityName, Uint8Array>();
  const present = new Set<IdentityName>();
  let entries = 0;
  for await (const [key, value] of deps.engine.entries({
    from: Uint8Array.of(prefix),
    to: Uint8Array.of(prefix + 1),
  })) {
    entries++;
    const name = names.find((candidate) => equalBytes(engineKeyOf(candidate), key));
    const payload = openValue(deps.crc32, key, value);
    // Skip unknown names, which may belong to a newer format. The format is checked below.
    if (name !== undefined) present.add(name);
    if (name !== undefined && payload !== undefined) values.set(name, payload);
  }
  if (entries === 0) {
    if (!(await hasEntries(deps.engine, allButIdentity))) return undefined;
    throw new IdentityError(
      'records-without-identity',
      `the data directory ${options.path} has records but no identity, so it is corrupt or was not created by ` +
        `Kindred. ${corruptionAdvice}`,
    );
  }
  const corrupt = (name: IdentityName): never => {
    throw corruptIdentity(name, options);
  };
  const required = (name: IdentityName): Uint8Array => values.get(name) ?? corrupt(name);
  const text = (name: IdentityName): string => new TextDecoder().decode(required(name));
  const integer = (name: IdentityName): number => readNumber64(required(name)) ?? corrupt(name);
  const flag = (name: IdentityName): boolean => required(name)[0] === 1;

  const format = integer('format');
  const readable = options.newestFormat ?? newestFormat;
  if (format > readable) {
    throw new IdentityError(
      'newer-format',
      `the data directory ${options.path} has storage format ${format}, and this version of Kindred reads up to ` +
        `${readable}. Start the version that wrote it, or a newer one`,
    );
  }
  const clusterId = text('cluster');
  requireCluster(clusterId, options);
  requireSame('other-node', 'node', text('node'), options.nodeId, options);
  requireSame(
    'other-partition-count',
    'partition count',
    integer('partitions'),
    options.partitionCount,
    options,
  );
  if (present.has('outdated') && flag('outdated')) {
    throw new IdentityError(
      'outdated',
      `the data directory ${options.path} missed deletions that the other replicas have since garbage-collected, so serving it ` +
        'would bring deleted values back. Move it away and start the node with an empty directory to rebuild it from its peers',
    );
  }
  const optional = (name: IdentityName): number => (present.has(name) ? integer(name) : 0);
  const replicaId = integer('replica');
  const durable = present.has('epoch-durable') ? required('epoch-durable') : undefined;
  const epochs = {
    replicaId: optional('epoch-replica') || replicaId,
    lease: integer('epoch-lease'),
    floor: integer('epoch-floor'),
  };
  return {
    clusterId,
    format,
    writtenFormat: optional('written-format'),
    replicaId,
    epochs: { ...epochs, durableFloor: durableFloorIn(durable, epochs) },
    highWaterMicros: integer('high-water'),
    endedClean: flag('ended-clean'),
    bufferedDots: flag('buffered-dots'),
    mark: present.has('mark') ? text('mark') : undefined,
    setBack: present.has('set-back') && flag('set-back'),
    runningMs: optional('running'),
    formerReplicaId: optional('former-replica'),
    formerMark: optional('former-mark'),
    bornMark: optional('born'),
    layout: present.has('layout') ? text('layout') : undefined,
    clusterMap: present.has('cluster-map') ? text('cluster-map') : undefined,
    mapVotes: present.has('map-votes') ? text('map-votes') : undefined,
    // A corrupt entry is ignored, because the node can discover the addresses again.
    peerAddresses: values.has('peer-addresses') ? text('peer-addresses') : undefined,
    peerReleases: values.has('peer-releases') ? text('peer-releases') : undefined,
    claims: values.has('claims') ? text('claims') : undefined,
    foundingRecord: present.has('founding-record')
      ? (decodeFoundingRecord(text('founding-record')) ?? corrupt('founding-record'))
      : undefined,
    foundingVotes: present.has('founding-votes') ? text('founding-votes') : undefined,
    addressHistory: values.has('address-history') ? text('address-history') : undefined,
    downtimes: values.has('downtimes') ? text('downtimes') : undefined,
  };
}

/** Reads the cluster map of an offline store. Returns `undefined` if the map is missing or corrupt. Throws EngineError. */
export function readClusterMap(engine: StorageEngine, crc32: Crc32): string | undefined {
  return readText(engine, crc32, 'cluster-map');
}

/** Like `readClusterMap`. */
export function readFoundingRecord(engine: StorageEngine, crc32: Crc32): FoundingRecord | undefined {
  return decodeFoundingRecord(readText(engine, crc32, 'founding-record'));
}

function readText(engine: StorageEngine, crc32: Crc32, name: IdentityName): string | undefined {
  const key = engineKeyOf(name);
  const value = engine.get(key);
  const payload = value === undefined ? undefined : openValue(crc32, key, value);
  return payload === undefined ? undefined : new TextDecoder().decode(payload);
}

/** Returns true if a node has ever served clients from this store. Throws EngineError. */
export function hasServed(engine: StorageEngine, crc32: Crc32): boolean {
  const key = engineKeyOf('high-water');
  const value = engine.get(key);
  const mark = value && openValue(crc32, key, value);
  return mark !== undefined && (readNumber64(mark) ?? 0) > 0;
}

/** Throws IdentityError unless a store of the cluster `stored` may be opened with these options. */
export function requireCluster(
  stored: string,
  { clusterId, copyOf, path }: Pick<IdentityOptions, 'clusterId' | 'copyOf' | 'path'>,
): void {
  if (stored === clusterId || stored === copyOf) return;
  throw new IdentityError(
    'other-cluster',
    `the data directory ${path} belongs to cluster ${stored}, but this node is configured for cluster ${clusterId}. ` +
      'Correct the configuration or the path; the data was not modified. If the directory is a copy for a separate cluster, add ' +
      `--set storage.copy_of=${shellWord(stored)}`,
  );
}

function requireSame(
  code: IdentityErrorCode,
  what: string,
  stored: string | number,
  configured: string | number,
  options: IdentityOptions,
): void {
  if (stored === configured) return;
  throw new IdentityError(
    code,
    `the data directory ${options.path} belongs to ${what} ${stored}, but this node is configured for ${what} ${configured}. ` +
      'Correct the configuration or the path; the data was not modified',
  );
}

export function corruptIdentity(name: IdentityName, options: IdentityOptions): IdentityError {
  return new IdentityError(
    'damaged',
    `the identity of the store in ${options.path} is corrupt (${name} is missing or fails its checksum). ${corruptionAdvice}`,
  );
}

export function hasRecordsOrHints(engine: StorageEngine): Promise<boolean> {
  return hasEntries(engine, recordsAndHints);
}

async function hasEntries(engine: StorageEngine, range: KeyRange): Promise<boolean> {
  for await (const _ of engine.entries({ ...range, limit: 1 })) return true;
  return false;
}

function engineKeyOf(name: IdentityName): Uint8Array {
  return Uint8Array.of(prefix, ...new TextEncoder().encode(name));
}

export function put(
  crc32: Crc32,
  name: IdentityName,
  payload: Uint8Array,
): Extract<EngineOperation, { kind: 'put' }> {
  const key = engineKeyOf(name);
  return { kind: 'put', key, value: sealValue(crc32, key, payload) };
}

export function putText(crc32: Crc32, name: IdentityName, text: string): EngineOperation {
  return put(crc32, name, new TextEncoder().encode(text));
}

export function remove(name: IdentityName): EngineOperation {
  return { kind: 'delete', key: engineKeyOf(name) };
}

export function putEpochs(
  crc32: Crc32,
  { replicaId, floor, lease, durableFloor }: StoredEpochs,
): readonly EngineOperation[] {
  return [
    put(crc32, 'epoch-durable', durableEntry(durableFloor, { floor, lease })),
    put(crc32, 'epoch-replica', number64(replicaId)),
    put(crc32, 'epoch-floor', number64(floor)),
    put(crc32, 'epoch-lease', number64(lease)),
  ];
}

function durableEntry(
  durableFloor: number,
  { floor, lease }: Pick<StoredEpochs, 'floor' | 'lease'>,
): Uint8Array {
  return Uint8Array.of(...number64(durableFloor), ...number64(floor), ...number64(lease));
}

/**
 * The entry counts only together with the floor and the lease that it was written with. A program that doesn't know about durable epochs
 * therefore ends them all when it takes a lease or raises the floor.
 */
function durableFloorIn(
  entry: Uint8Array | undefined,
  epochs: Pick<StoredEpochs, 'floor' | 'lease'>,
): number {
  if (entry === undefined) return epochs.lease;
  const durableFloor = readNumber64(entry.subarray(0, 8)) ?? epochs.lease;
  return equalBytes(entry, durableEntry(durableFloor, epochs)) ? durableFloor : epochs.lease;
}
