/**
 * A store's identity: its format, cluster, node, partition count, layout, replica ID, epochs, clock watermark
 * and shutdown state. The identity lives inside the store, so a copied, emptied or restored directory can't
 * be mistaken for the original. See identity-format.ts for the encoding.
 *
 * A corrupt or missing value is fatal. Writing a new identity over old data would make the replica issue the same dots again.
 */

import type { FoundingRecord } from '../../core/cluster-uid.ts';
import type { NodeId, ReplicaId } from '../../core/identity.ts';
import { Downtimes, type RunningReading } from '../core/downtimes.ts';
import { RunningTime } from '../core/running-time.ts';
import type { EngineError, StorageEngine } from '../engine.ts';
import { GroupCommit } from '../engines/group-commit.ts';
import { number64 } from '../number64.ts';
import type { Crc32 } from '../value-envelope.ts';
import { EpochLease, type StoredEpochs } from './epoch-lease.ts';
import {
  type IdentityName,
  put,
  putEpochs,
  putText,
  remove,
  type StoredIdentity,
} from './identity-format.ts';
import type { OpenedLayout } from './opened-layout.ts';
import type { StoreDependencies } from './store-dependencies.ts';

/** The previous identity of a store that has switched to a new replica ID. */
export interface FormerStore {
  readonly replicaId: number;
  /** The watermark that the store had under that ID. */
  readonly mark: number;
}

export class IdentityStore {
  readonly replicaId: ReplicaId;
  /** The previous replica ID, if the directory was detected as a copy at startup and given a new ID. */
  readonly formerReplicaId: ReplicaId | undefined;
  /** The clock watermark at startup. */
  readonly openedAtMark: number;
  readonly epochs: EpochLease;
  /** The total time that this store has been in service, across restarts. It is persisted with the clock watermark. */
  readonly running: RunningTime;
  readonly downtimes: Downtimes;
  /** The peer addresses that were on disk at startup. See `savePeerAddresses`. */
  readonly peerAddresses: string | undefined;
  /** The members' releases that were on disk at startup. */
  readonly peerReleases: string | undefined;
  /** The address history that was on disk at startup. */
  readonly addressHistory: string | undefined;
  /** See `DirectoryMark.location`. */
  readonly location: string | undefined;
  /** The vote on the founding record that was on disk at startup. */
  readonly foundingVotes: string | undefined;
  /** The claims on request IDs, if the last run saved them when it stopped. */
  readonly savedClaims: string | undefined;
  /** Whether the store had no records, hints or cluster map at startup. */
  readonly wasEmpty: boolean;
  readonly #engine: StorageEngine;
  readonly #crc32: Crc32;
  readonly #commit: GroupCommit;
  #highWaterMicros: number;
  #storedMark: number;
  #storedRunningMs = 0;
  #bufferedDots: Promise<void> | undefined;
  #former: FormerStore | undefined;
  #bornMark: number;
  /** True until the first watermark is stored. */
  #awaitsFirstWatermark: boolean;
  #layout: OpenedLayout | undefined;
  #format: number;
  #writtenFormat: number;
  #clusterMap: string | undefined;
  #mapVotes: string | undefined;
  #foundingRecord: FoundingRecord | undefined;

  /** Use `openIdentityStore`. */
  constructor(
    deps: StoreDependencies,
    opened: {
      readonly stored: StoredIdentity;
      readonly epochsBefore: StoredEpochs;
      readonly formerReplicaId: ReplicaId | undefined;
      readonly isNew: boolean;
      readonly isEmpty: boolean;
      readonly layout: OpenedLayout | undefined;
    },
  ) {
    const { stored } = opened;
    this.#layout = opened.layout;
    this.#format = stored.format;
    this.#writtenFormat = stored.writtenFormat;
    this.#clusterMap = stored.clusterMap;
    this.#mapVotes = stored.mapVotes;
    this.peerAddresses = stored.peerAddresses;
    this.peerReleases = stored.peerReleases;
    this.addressHistory = stored.addressHistory;
    this.location = deps.engine.mark?.location;
    this.#foundingRecord = stored.foundingRecord;
    this.foundingVotes = stored.foundingVotes;
    this.savedClaims = stored.claims;
    this.wasEmpty = opened.isEmpty;
    this.#engine = deps.engine;
    this.#crc32 = deps.crc32;
    this.#commit = deps.commit ?? new GroupCommit({ engine: deps.engine, env: deps.env });
    this.replicaId = stored.replicaId as ReplicaId;
    this.formerReplicaId = opened.formerReplicaId;
    this.epochs = new EpochLease(
      deps.env,
      { firstId: stored.replicaId, before: opened.epochsBefore, stored: stored.epochs },
      async (epochs) => {
        // Write the lease last, so that a partial update can't make a used epoch look free. Sync every write, because the writes
        // may fall into different batches, and syncing one batch doesn't make earlier batches durable.
        const writes = putEpochs(deps.crc32, epochs).map((operation) =>
          this.#commit.write(operation, { sync: true }),
        );
        await Promise.all(writes);
      },
    );
    this.#highWaterMicros = stored.highWaterMicros;
    this.openedAtMark = stored.highWaterMicros;
    this.#storedMark = stored.highWaterMicros;
    const { clock } = deps.env;
    this.running = new RunningTime(() => clock.monotonicMs(), stored.runningMs, clock.skippedMs?.bind(clock));
    this.downtimes = new Downtimes(stored.downtimes);
    this.#bornMark = stored.bornMark;
    this.#awaitsFirstWatermark = opened.isNew;
    this.#former =
      stored.formerReplicaId === 0
        ? undefined
        : { replicaId: stored.formerReplicaId, mark: stored.formerMark };
  }

  /** The store's previous replica ID and watermark. They are kept until peers have used them to check for a rollback. */
  get former(): FormerStore | undefined {
    return this.#former;
  }

  /**
   * This store's first watermark, or 0 if unknown. A hint with a lower watermark was meant for an earlier store on this node. Until
   * a new store saves its first watermark, the value is Infinity, because no hint can be meant for that store yet.
   */
  get bornMark(): number {
    return this.#awaitsFirstWatermark ? Number.POSITIVE_INFINITY : this.#bornMark;
  }

  /** Discards the previous replica ID and watermark. Call this once peers have finished checking for a rollback. */
  async forgetFormer(): Promise<void> {
    if (this.#former === undefined) return;
    await this.#commit.write(put(this.#crc32, 'former-replica', number64(0)), { sync: true });
    this.#former = undefined;
  }

  /**
   * The nodes that must start with the same configuration before this node serves requests. The list is empty unless this node has
   * no data and its layout has changed. A node that has data refuses to start under a changed layout.
   */
  get layoutWitnesses(): readonly NodeId[] {
    return this.#layout?.witnesses ?? [];
  }

  /** Persists the new layout. Call this once all witnesses are up, which proves that no node has data from the old layout. */
  async acceptLayout(): Promise<void> {
    if (this.#layout === undefined || this.#layout.witnesses.length === 0) return;
    await this.#saveText('layout', this.#layout.remember);
    this.#layout = undefined;
  }

  /** The newest format that this store's replicated data may be in. */
  get format(): number {
    return this.#format;
  }

  /**
   * The newest format that may be written. Every member can read this format and can't be downgraded below
   * it.
   */
  get writtenFormat(): number {
    return this.#writtenFormat;
  }

  /** Allows the store to contain data in this format. Releases that can't read it will then reject the directory. */
  saveFormat(format: number): Promise<void> {
    this.#format = format;
    // Batches reach the disk in queue order, so the format number is synced before any data in that format.
    return this.#commit.write(put(this.#crc32, 'format', number64(format)), { sync: true });
  }

  /** Records that this format may be written. */
  async noteWrittenFormat(format: number): Promise<void> {
    this.#writtenFormat = format;
    await this.#commit.write(put(this.#crc32, 'written-format', number64(format)), { sync: true });
  }

  /** The latest serialized cluster map, or `undefined` for the initial map, which comes from the configuration file. */
  get clusterMap(): string | undefined {
    return this.#clusterMap;
  }

  /** Stores the map after all queued writes, so that writes accepted under the previous map reach the disk first. */
  async saveClusterMap(text: string): Promise<void> {
    await this.#saveText('cluster-map', text);
    this.#clusterMap = text;
  }

  /** This store's persisted votes on cluster maps, in serialized form. */
  get mapVotes(): string | undefined {
    return this.#mapVotes;
  }

  async saveMapVotes(text: string): Promise<void> {
    await this.#saveText('map-votes', text);
    this.#mapVotes = text;
  }

  /** Stores the new addresses of members that have moved. */
  savePeerAddresses(text: string): Promise<void> {
    return this.#saveText('peer-addresses', text);
  }

  savePeerReleases(text: string): Promise<void> {
    return this.#saveText('peer-releases', text);
  }

  /** `undefined` until the cluster has a UID (core/cluster-uid.ts). */
  get foundingRecord(): FoundingRecord | undefined {
    return this.#foundingRecord;
  }

  /** Whether the founding recorded this store, which therefore replaces no earlier store of its node. */
  get isFounder(): boolean {
    return this.#foundingRecord?.founders.includes(this.replicaId) === true;
  }

  /** Gives an empty store its cluster and that cluster's format. `map` is absent for map 1. Nothing else may write to the store meanwhile. */
  async enterCluster(
    record: FoundingRecord | undefined,
    map: string | undefined,
    format: number,
  ): Promise<void> {
    await this.#commit.written();
    // The queue may split its writes, and a store with only the record would serve without the map's permissions.
    const operations = [
      record === undefined
        ? remove('founding-record')
        : putText(this.#crc32, 'founding-record', JSON.stringify(record)),
      ...(map === undefined ? [] : [putText(this.#crc32, 'cluster-map', map)]),
      put(this.#crc32, 'format', number64(format)),
      put(this.#crc32, 'written-format', number64(format)),
      remove('founding-votes'),
    ];
    await this.#engine.write(operations, { sync: true });
    this.#foundingRecord = record;
    this.#clusterMap = map;
    this.#format = format;
    this.#writtenFormat = format;
  }

  saveFoundingRecord(record: FoundingRecord): Promise<void> {
    this.#foundingRecord = record;
    return this.#saveText('founding-record', JSON.stringify(record));
  }

  saveFoundingVotes(text: string): Promise<void> {
    return this.#saveText('founding-votes', text);
  }

  saveAddressHistory(text: string): Promise<void> {
    return this.#saveText('address-history', text);
  }

  /** `endCleanly` syncs them, and the next start removes them. */
  saveClaims(text: string): void {
    this.#write('claims', new TextEncoder().encode(text));
  }

  /** The greatest hybrid timestamp saved so far, or 0 in a new store. */
  get highWaterMicros(): number {
    return this.#highWaterMicros;
  }

  /** Durably stores the hybrid clock's watermark. Ignores a value below the current one. */
  async saveHighWater(micros: number): Promise<void> {
    if (micros <= this.#highWaterMicros) return;
    this.#highWaterMicros = micros;
    // Queue the running time first, so that it shares the watermark's fsync. If this write fails, the watermark write fails too.
    const runningMs = this.running.now();
    this.#write('running', number64(runningMs));
    if (this.#awaitsFirstWatermark) {
      this.#awaitsFirstWatermark = false;
      this.#bornMark = micros;
      this.#write('born', number64(micros));
    }
    await this.#commit.write(put(this.#crc32, 'high-water', number64(micros)), { sync: true });
    if (micros > this.#storedMark) this.#storedMark = micros;
    this.#storedRunningMs = Math.max(this.#storedRunningMs, runningMs);
  }

  /** The running time that this process has made durable, or 0. No later process resumes below it. */
  get storedRunningMs(): number {
    return this.#storedRunningMs;
  }

  /** See `Downtimes.add`. */
  noteDowntime(unstopped: RunningReading): void {
    if (this.downtimes.add(unstopped, this.running.now()))
      this.#write('downtimes', new TextEncoder().encode(this.downtimes.text));
  }

  /** The latest durable clock watermark. Peers remember this value, and treat a lower one as evidence of a rollback. */
  get storedMark(): number {
    return this.#storedMark;
  }

  /**
   * Stops the store because peers have proved that it was rolled back. Later calls fail with `error`, and the store generates a new
   * replica ID at the next start.
   */
  async retire(error: EngineError): Promise<void> {
    await this.#commit.stop(error, put(this.#crc32, 'set-back', Uint8Array.of(1)));
  }

  /**
   * Stops the store because peers have garbage-collected tombstones that it never received. Later calls fail with `error`, and the
   * data directory is quarantined at the next start.
   */
  async outdate(error: EngineError): Promise<void> {
    await this.#commit.stop(error, put(this.#crc32, 'outdated', Uint8Array.of(1)));
  }

  /** Stops the store until the next start, leaving its data unchanged. Later calls fail with `error`. */
  async suspend(error: EngineError): Promise<void> {
    await this.#commit.stop(error, put(this.#crc32, 'ended-clean', Uint8Array.of(0)));
  }

  /** Records that this process may send dots to peers before fsyncing them. Await this before sending the first such dot. */
  markBufferedDots(): Promise<void> {
    this.#bufferedDots ??= this.#commit.write(put(this.#crc32, 'buffered-dots', Uint8Array.of(1)), {
      sync: true,
    });
    return this.#bufferedDots;
  }

  /** Drains the queue, rejects later writes and records that everything was synced. Call this before closing the engine. */
  async endCleanly(): Promise<void> {
    this.#write('running', number64(this.running.now()));
    await this.#commit.end(put(this.#crc32, 'ended-clean', Uint8Array.of(1)));
  }

  #saveText(name: IdentityName, text: string): Promise<void> {
    return this.#commit.write(putText(this.#crc32, name, text), { sync: true });
  }

  /** Queues a write without waiting for it. If it fails, all later writes fail too. */
  #write(name: IdentityName, payload: Uint8Array): void {
    this.#commit.write(put(this.#crc32, name, payload), { sync: false }).catch(() => undefined);
  }
}
