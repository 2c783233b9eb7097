/**
 * How the identity of a store is stored: one engine entry for each name, with 0x00 and the name as its key. Names, layouts and
 * the format number may never change. A release ignores names that it does not know.
 */

import { equalBytes } from '../../core/bytes.ts';
import { type NodeId, storeOf } from '../../core/identity.ts';
import type { LayoutDecision } from '../../core/layout/written-layout.ts';
import type { EngineOperation, KeyRange, StorageEngine } from '../engine.ts';
import { number64, readNumber64 } from '../number64.ts';
import { type Crc32, openValue, sealValue } from '../value-envelope.ts';
import type { StoredEpochs } from './epoch-lease.ts';

/**
 * The newest format of what members send each other that this release reads. `core/membership/storage-format.ts` decides when a cluster begins
 * to write a new one.
 */
export const newestFormat = 8;

/** The format of a store whose records may have closed epochs (core/causality/closed-epochs.ts). */
export const closedEpochsFormat = 4;

/** The format of a store whose records may have values that merge by themselves (core/crdt). */
export const dataTypesFormat = 5;

/**
 * The format of a store that may have linearizable keys (core/linearizable). The store switches to it with the first cluster map
 * that has such a bucket.
 */
export const linearizableFormat = 6;

/** The format of a store that may have keys with a group (core/layout/record-key.ts). */
export const groupsFormat = 8;

/**
 * The format of a store whose large values are in files of their own (value-files/large-value-engine.ts). A store switches to it
 * by itself with the first such value. Other members never see these files, so they are told the format without it
 * (`shared-format`). A store with a greater number was written by a newer Kindred.
 */
export const valueFilesFormat = 9;

/** Why a data directory may not be served as it is. */
export type IdentityErrorCode =
  | 'newer-format'
  | 'other-cluster'
  | 'other-node'
  | 'other-partition-count'
  /** The keys would belong to other nodes than those that hold their data. */
  | 'other-layout'
  | 'records-without-identity'
  /** The node is no longer a member, and its data must not come back. */
  | 'removed'
  | 'damaged'
  /**
   * The peers have collected deletions of which this store knows nothing. It must be set aside, and the node has to come back
   * empty.
   */
  | 'outdated';

export class IdentityError extends Error {
  override readonly name = 'IdentityError';
  readonly code: IdentityErrorCode;
  constructor(code: IdentityErrorCode, message: string) {
    super(message);
    this.code = code;
  }
}

/** The expected owner of the store, and its directory for error messages. */
export interface IdentityOptions {
  readonly clusterId: string;
  readonly nodeId: NodeId;
  readonly partitionCount: number;
  readonly path: string;
  /**
   * Whether the data may be served, according to the layout under which they were written. Without it no layout is remembered.
   */
  readonly decideLayout?: (written: string | undefined) => LayoutDecision;
  /** Default: the newest format that this release reads. */
  readonly newestFormat?: number;
  /** Whether the store has lost something that others rely on, so that it may not continue under its replica id. Default: no. */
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
  'shared-format',
  'peer-addresses',
] as const;
export type IdentityName = (typeof names)[number];

export interface StoredIdentity {
  /** Nothing that the store shares with other nodes has a newer format. */
  readonly format: number;
  readonly hasValueFiles: boolean;
  /** The newest format that the stores of all members were known to have. 0: none was ever agreed on. */
  readonly writtenFormat: number;
  readonly replicaId: number;
  readonly epochs: StoredEpochs;
  readonly highWaterMicros: number;
  readonly endedClean: boolean;
  readonly bufferedDots: boolean;
  /** The mark of the directory that the last run made. Stores of earlier releases, and stores without a disk, have none. */
  readonly mark: string | undefined;
  /** The peers proved that the store had been put back to an earlier state, so it was stopped. */
  readonly setBack: boolean;
  /** Running time of the store (core/running-time.ts), in milliseconds. */
  readonly runningMs: number;
  /** The replica id of its data before it took a new one, and their mark, until every peer has judged them. 0: none. */
  readonly formerReplicaId: number;
  readonly formerMark: number;
  /** The first mark that it stored. 0: not stored yet, or created by a release that did not note it. */
  readonly bornMark: number;
  /** The layout under which the data were written (core/layout/written-layout.ts). Stores of earlier releases have none. */
  readonly layout: string | undefined;
  /** The newest cluster map. `undefined`: the cluster still had map 1, which comes from the configuration file. */
  readonly clusterMap: string | undefined;
  /** What the store has voted for (core/consensus/acceptor.ts). */
  readonly mapVotes: string | undefined;
  /** The addresses of members that have moved (membership/peer-locator.ts). */
  readonly peerAddresses: string | undefined;
}

/** The stored identity. `undefined`: the store is empty. Throws IdentityError if it must not be served. */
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
    // The format is checked first, because a newer one may have names that are unknown here.
    if (name !== undefined) present.add(name);
    if (name !== undefined && payload !== undefined) values.set(name, payload);
  }
  if (entries === 0) {
    if (!(await hasEntries(deps.engine, allButIdentity))) return undefined;
    throw new IdentityError(
      'records-without-identity',
      `the data directory ${options.path} holds records but not whose they are, so it is damaged or was not made by ` +
        'Kindred. Give the node an empty data directory: it returns as a new replica and is rebuilt from its peers',
    );
  }
  const text = (name: IdentityName): string => new TextDecoder().decode(required(values, name, options));
  const integer = (name: IdentityName): number => integerOf(required(values, name, options), name, options);
  const flag = (name: IdentityName): boolean => required(values, name, options)[0] === 1;

  const format = integer('format');
  const readable = options.newestFormat ?? valueFilesFormat;
  if (format > readable) {
    throw new IdentityError(
      'newer-format',
      `the data directory ${options.path} has storage format ${format}, and this version of Kindred reads up to ` +
        `${readable}. Start the version that wrote it, or a newer one`,
    );
  }
  requireSame('other-cluster', 'cluster', text('cluster'), options.clusterId, options);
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
      `the data directory ${options.path} is older than deletions that the other replicas have since forgotten: served, it ` +
        'would bring deleted values back. Move it away, and start the node with an empty one: it is rebuilt from its peers',
    );
  }
  const optional = (name: IdentityName): number => (present.has(name) ? integer(name) : 0);
  const replicaId = integer('replica');
  const inDots = optional('epoch-replica');
  // The process may have died between the two entries that say so.
  const hasValueFiles = format >= valueFilesFormat && present.has('shared-format');
  return {
    format: hasValueFiles ? integer('shared-format') : format,
    hasValueFiles,
    writtenFormat: optional('written-format'),
    replicaId,
    epochs: {
      // An earlier release that gave the store a new id did not know this entry. Then the entry belongs to the store that was copied.
      replicaId: storeOf(inDots) === storeOf(replicaId) ? inDots : replicaId,
      lease: integer('epoch-lease'),
      floor: integer('epoch-floor'),
    },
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
  };
}

/** The cluster map of a store that is not being served. `undefined`: it has none, or the map is damaged. Throws EngineError. */
export function readClusterMap(engine: StorageEngine, crc32: Crc32): string | undefined {
  const key = engineKeyOf('cluster-map');
  const value = engine.get(key);
  const payload = value === undefined ? undefined : openValue(crc32, key, value);
  return payload === undefined ? undefined : new TextDecoder().decode(payload);
}

/** Whether a node has ever served clients with this store. Throws EngineError. */
export function hasServed(engine: StorageEngine, crc32: Crc32): boolean {
  const key = engineKeyOf('high-water');
  const value = engine.get(key);
  const mark = value && openValue(crc32, key, value);
  return mark !== undefined && (readNumber64(mark) ?? 0) > 0;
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
    `the data directory ${options.path} belongs to ${what} ${stored}, and this node is configured for ${what} ${configured}. ` +
      'Correct the configuration or the path; the data was not touched',
  );
}

function required(
  values: ReadonlyMap<IdentityName, Uint8Array>,
  name: IdentityName,
  options: IdentityOptions,
): Uint8Array {
  const value = values.get(name);
  if (value !== undefined) return value;
  throw corruptIdentity(name, options);
}

export function corruptIdentity(name: IdentityName, options: IdentityOptions): IdentityError {
  return new IdentityError(
    'damaged',
    `the identity of the store in ${options.path} is damaged (${name} is missing or fails its checksum). Empty the data ` +
      'directory and start the node: it returns as a new replica and is rebuilt from its peers',
  );
}

/** Whether the store holds anything that a client has written, for this node or for another. */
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

/** The entry of one name. */
export function put(crc32: Crc32, name: IdentityName, payload: Uint8Array): EngineOperation {
  const key = engineKeyOf(name);
  return { kind: 'put', key, value: sealValue(crc32, key, payload) };
}

export function putText(crc32: Crc32, name: IdentityName, text: string): EngineOperation {
  return put(crc32, name, new TextEncoder().encode(text));
}

export function putEpochs(
  crc32: Crc32,
  { replicaId, floor, lease }: StoredEpochs,
): readonly EngineOperation[] {
  return [
    put(crc32, 'epoch-replica', number64(replicaId)),
    put(crc32, 'epoch-floor', number64(floor)),
    put(crc32, 'epoch-lease', number64(lease)),
  ];
}

function integerOf(bytes: Uint8Array, name: IdentityName, options: IdentityOptions): number {
  const value = readNumber64(bytes);
  if (value === undefined) throw corruptIdentity(name, options);
  return value;
}
