/**
 * Brings a store of any earlier release to the base format, before the node reads it. No record is rewritten, because formats 2 to 14
 * only add to format 1. All changes go into one synced batch, so a crash leaves either the old store or the migrated one.
 */

import { baseFormat, firstFormat } from '../../core/format-numbers.ts';
import { storeOf } from '../../core/identity.ts';
import { crc32 } from '../../env/crc32.ts';
import { isTooOld } from '../../previous-release/oldest-peer.ts';
import type { EngineOperation, StorageEngine } from '../engine.ts';
import { completeStoreEntry } from '../stores/exchange-store.ts';
import {
  hasRecordsOrHints,
  IdentityError,
  readIdentity,
  type StoredIdentity,
} from '../stores/identity-format.ts';
import { layoutToServe } from '../stores/opened-layout.ts';
import { checkPeers, type PeerCheckOptions, peerReleasesOf, peersOf } from './peer-check.ts';
import { putEntry, raisedEpochFloor, readEntry, readNumber } from './raw-identity.ts';

export interface MigrationProgress {
  readonly step: 'reading' | 'copying' | 'verifying';
  /** The number of entries that this step has processed. */
  readonly entries: number;
  readonly entriesTotal?: number | undefined;
}

export interface MigrationOptions extends PeerCheckOptions {
  /** Called at the start of each step, and then regularly. */
  readonly onProgress?: (progress: MigrationProgress) => void;
  readonly signal?: AbortSignal | undefined;
}

/** From this format on, earlier releases store `shared-format` too. */
const valueFilesFormat = 9;

/** Returns true if it has migrated a store that has served. Rejects with EngineError, IdentityError or the signal's reason. */
export async function migrateStore(engine: StorageEngine, options: MigrationOptions): Promise<boolean> {
  if ((readNumber(engine, 'format') ?? 0) > baseFormat) return false;
  // The engine reports a dropped tail only once, and this start may not get as far as opening the identity.
  if (engine.tailDropped) await engine.write(raisedEpochFloor(engine), { sync: true });
  const stored = await checkStore(engine, options);
  if (stored === undefined) return false;
  const operations: EngineOperation[] = [];
  // These releases are out of date, or the check would have failed. Without them, the next start needs no override.
  const releases = [...peerReleasesOf(engine)];
  const current = releases.filter(([, release]) => !isTooOld(release));
  if (current.length < releases.length) operations.push(putEntry('peer-releases', JSON.stringify(current)));
  const isOld = !isMigrated(engine);
  if (isOld) {
    operations.push(
      ...(await missingEntries(engine, stored, options)),
      putEntry('migrated', Uint8Array.of(1)),
    );
    for (const name of ['shared-format', 'written-format', 'format'] as const)
      operations.push(putEntry(name, baseFormat));
  }
  if (operations.length > 0) await engine.write(operations, { sync: true });
  return isOld && stored.highWaterMicros > 0;
}

/** Returns the identity of a store that may be migrated, or `undefined` if the store is empty. It only reads, and rejects like `migrateStore`. */
export async function checkStore(
  engine: StorageEngine,
  options: PeerCheckOptions,
): Promise<StoredIdentity | undefined> {
  // A cluster in the base format already rejects the releases that can't read it. A new store checks its peers when it meets them.
  const allowsUnknown = sharedFormatOf(engine) >= baseFormat || (await isNew(engine));
  const requireUpgradedPeers = (): void => {
    if (options.offlineUpgrade !== true) checkPeers(engine, options, allowsUnknown);
  };
  const stored = await readIdentity({ engine, crc32 }, options).catch((error: unknown) => {
    // The empty store that replaces an outdated one would raise the peers' format too.
    if (error instanceof IdentityError && error.code === 'outdated') requireUpgradedPeers();
    throw error;
  });
  if (stored === undefined) return undefined;
  if (stored.clusterMap === undefined && !isMigrated(engine))
    layoutToServe(stored.layout, options, await hasRecordsOrHints(engine));
  // A copy for a separate cluster never meets the members that it remembers.
  if (stored.clusterId === options.clusterId) requireUpgradedPeers();
  return stored;
}

/** Returns true if the store has never served, or if this release has left it empty while it looked for a cluster (node/enter-cluster.ts). */
async function isNew(engine: StorageEngine): Promise<boolean> {
  if (readNumber(engine, 'high-water') === 0) return true;
  return readNumber(engine, 'written-format') === firstFormat && !(await hasRecordsOrHints(engine));
}

/**
 * Releases 0.7.0 and 0.8.0 have the base format too. Unlike this release, they never store it without `shared-format`.
 * An empty store returns to format 1 while it looks for its cluster, and one of those releases may then take it over.
 */
function isMigrated(engine: StorageEngine): boolean {
  if (readNumber(engine, 'format') !== baseFormat || readNumber(engine, 'written-format') !== baseFormat)
    return false;
  return readEntry(engine, 'migrated') !== undefined || readEntry(engine, 'shared-format') === undefined;
}

/** Returns the newest format that the store's records may be in. The `format` entry also covers changes that only concern the directory. */
function sharedFormatOf(engine: StorageEngine): number {
  const format = readNumber(engine, 'format') ?? 0;
  return format < valueFilesFormat ? format : (readNumber(engine, 'shared-format') ?? format);
}

async function missingEntries(
  engine: StorageEngine,
  stored: StoredIdentity,
  options: MigrationOptions,
): Promise<readonly EngineOperation[]> {
  const entries: EngineOperation[] = [];
  const { replicaId } = stored;
  if (storeOf(readNumber(engine, 'epoch-replica') ?? 0) !== storeOf(replicaId))
    entries.push(putEntry('epoch-replica', replicaId));
  // Releases up to 0.5.0 didn't track rebuilds, so their stores count as complete. An empty machine that runs alone is the exception,
  // because it may still enter another cluster.
  const complete = completeStoreEntry(crc32, replicaId);
  if (stored.highWaterMicros > 0 && engine.get(complete.key) === undefined) {
    const hasCluster = stored.clusterMap !== undefined || peersOf(engine, options).length > 0;
    if (hasCluster || (await hasRecordsOrHints(engine))) entries.push(complete);
  }
  return entries;
}
