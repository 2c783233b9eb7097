/**
 * The identity of this store, kept inside it, so that a copied, emptied or restored directory cannot pass for another: format
 * version, cluster, node, number of partitions, the layout under which the data were written, replica id, the epochs handed out,
 * the hybrid clock's high-water mark, and how the last run ended. `identity-format.ts` defines the bytes.
 *
 * A damaged or missing value is fatal. The worst mistake would be a new identity over old data, because a replica that forgets
 * which dots it has handed out hands them out again.
 */

import type { NodeId, ReplicaId } from '../../core/identity.ts';
import { firstFormat } from '../../core/membership/storage-format.ts';
import { RunningTime } from '../../core/running-time.ts';
import type { Env } from '../../env/env.ts';
import type { EngineError, EngineOperation } from '../engine.ts';
import { GroupCommit } from '../engines/group-commit.ts';
import { number64 } from '../number64.ts';
import type { Crc32 } from '../value-envelope.ts';
import { EpochLease, nextLease, type StoredEpochs } from './epoch-lease.ts';
import {
  corruptIdentity,
  hasRecordsOrHints,
  IdentityError,
  type IdentityName,
  type IdentityOptions,
  linearizableFormat,
  put,
  putEpochs,
  putText,
  readIdentity,
  type StoredIdentity,
  valueFilesFormat,
} from './identity-format.ts';
import type { StoreDependencies } from './store-dependencies.ts';

/** The most changes of the layout that a refusal lists. The rest are counted. */
const changesShownMax = 5;

/** Another store whose data this store holds. */
export interface FormerStore {
  readonly replicaId: number;
  /** The mark that the store had under that id. */
  readonly mark: number;
}

/** Opens the identity of a store, or creates one in an empty store. Throws IdentityError or EngineError. */
export async function openIdentityStore(
  deps: StoreDependencies,
  options: IdentityOptions,
): Promise<IdentityStore> {
  const stored = await readIdentity(deps, options);
  // From map 2 on, the map says who owns what, and not the configuration file.
  const layout =
    stored?.clusterMap === undefined
      ? layoutToServe(stored?.layout, options, await hasRecordsOrHints(deps.engine))
      : undefined;
  const former: StoredIdentity = stored ?? {
    ...newId(deps.env),
    format: firstFormat,
    hasValueFiles: false,
    writtenFormat: 0,
    highWaterMicros: 0,
    endedClean: true,
    bufferedDots: false,
    mark: undefined,
    setBack: false,
    runningMs: 0,
    formerReplicaId: 0,
    formerMark: 0,
    bornMark: 0,
    layout: undefined,
    clusterMap: undefined,
    mapVotes: undefined,
    peerAddresses: undefined,
  };
  const { mark } = deps.engine;
  const moved = former.mark !== undefined && mark !== undefined && !mark.found.includes(former.mark);
  const hasForgotten = former.format >= linearizableFormat && (await options.hasForgotten?.()) === true;
  const copied = moved || former.setBack || hasForgotten;
  // The directory from which this one was copied may have handed out dots since. They are its own: a store with another replica
  // id can never hand out the same ones, and does not need to know them.
  const previous = copied ? { ...former, ...newIdOver(former, deps.env) } : former;
  // Dots may have left the last run that are no longer on the disk. Then no earlier actor may be continued, neither in this run
  // nor in a later one, so the floor is stored. It is the first epoch of a new block, and greater than all that were used.
  const forgotten = deps.engine.tailDropped || (!previous.endedClean && previous.bufferedDots);
  const before = forgotten ? { ...previous.epochs, floor: previous.epochs.lease } : previous.epochs;
  const epochs = nextLease(before, previous.replicaId, deps.env);
  const operations: EngineOperation[] = [
    ...putEpochs(deps.crc32, epochs),
    put(deps.crc32, 'ended-clean', Uint8Array.of(0)),
    put(deps.crc32, 'buffered-dots', Uint8Array.of(0)),
  ];
  if (mark !== undefined) {
    operations.push(putText(deps.crc32, 'mark', await mark.make()));
  }
  if (copied) {
    operations.push(
      put(deps.crc32, 'replica', number64(previous.replicaId)),
      put(deps.crc32, 'former-replica', number64(previous.formerReplicaId)),
      put(deps.crc32, 'former-mark', number64(previous.formerMark)),
    );
  }
  if (former.setBack) operations.push(put(deps.crc32, 'set-back', Uint8Array.of(0)));
  if (layout !== undefined && layout.witnesses.length === 0 && layout.remember !== former.layout) {
    operations.push(putText(deps.crc32, 'layout', layout.remember));
  }
  if (stored === undefined) {
    operations.push(
      put(deps.crc32, 'format', number64(previous.format)),
      putText(deps.crc32, 'cluster', options.clusterId),
      putText(deps.crc32, 'node', options.nodeId),
      put(deps.crc32, 'partitions', number64(options.partitionCount)),
      put(deps.crc32, 'replica', number64(previous.replicaId)),
      put(deps.crc32, 'high-water', number64(previous.highWaterMicros)),
    );
  }
  await deps.engine.write(operations, { sync: true });
  await mark?.settle().catch(() => {
    // What remains is found and removed at the next opening.
  });
  return new IdentityStore(deps, {
    stored: { ...previous, epochs },
    epochsBefore: before,
    formerReplicaId: copied ? (former.replicaId as ReplicaId) : undefined,
    isNew: stored === undefined,
    layout,
  });
}

/** The layout under which a store is opened. */
interface OpenedLayout {
  /** The text to store. */
  readonly remember: string;
  /** Nodes that have to be up under the same layout before it may be stored. Usually there are none. */
  readonly witnesses: readonly NodeId[];
}

/**
 * The layout to remember. Throws IdentityError if the data belong to nodes that do not have them. A node without data may take
 * any layout, but only together with the nodes of the former one. They may have data, and then they do not start under the new
 * layout.
 */
function layoutToServe(
  written: string | undefined,
  options: IdentityOptions,
  hasData: boolean,
): OpenedLayout | undefined {
  const decision = options.decideLayout?.(written);
  if (decision === undefined) return undefined;
  switch (decision.kind) {
    case 'serve':
      return { remember: decision.remember, witnesses: [] };
    case 'damaged':
      throw corruptIdentity('layout', options);
    case 'refuse': {
      const { changes, partitions, remember, remaining } = decision;
      if (!hasData) return { remember, witnesses: remaining.filter((node) => node !== options.nodeId) };
      const shown = changes.slice(0, changesShownMax).join(', ');
      const more = changes.length > changesShownMax ? `, and ${changes.length - changesShownMax} more` : '';
      throw new IdentityError(
        'other-layout',
        `the data in ${options.path} were written under another layout: ${shown}${more}. ${partitions} of ` +
          `${options.partitionCount} partitions would belong to other nodes, and nothing moves their data, so acknowledged keys ` +
          'would be missing and deleted keys would return. The data were not touched. Stop all nodes, undo the change on each, and start ' +
          'them again. Members are changed while the cluster runs: see kindred cluster plan --help',
      );
    }
  }
}

function newId(env: Env): Pick<StoredIdentity, 'replicaId' | 'epochs'> {
  const replicaId = env.random.id53();
  return { replicaId, epochs: { replicaId, lease: 1, floor: 0 } };
}

/**
 * Creates a new id over the data of another store. Until every peer has judged these data (`forgetFormer`), the node serves
 * nobody. So if this happens twice in a row, nobody has heard of the ids in between.
 */
function newIdOver(
  { replicaId, epochs, highWaterMicros, formerReplicaId, formerMark }: StoredIdentity,
  env: Env,
): Pick<StoredIdentity, 'replicaId' | 'epochs' | 'formerReplicaId' | 'formerMark'> {
  const former =
    formerReplicaId === 0
      ? { formerReplicaId: replicaId, formerMark: highWaterMicros }
      : { formerReplicaId, formerMark };
  const id = env.random.id53();
  return { replicaId: id, epochs: { ...epochs, replicaId: id }, ...former };
}

export class IdentityStore {
  readonly replicaId: ReplicaId;
  /** The id with which the directory came, if it was found to be a copy and got another id. */
  readonly formerReplicaId: ReplicaId | undefined;
  /** The clock's mark that the store held when it was opened. */
  readonly openedAtMark: number;
  /** The names that this store gives to its writes. */
  readonly epochs: EpochLease;
  /** How long this store has been served, over all processes. Stored together with the clock's mark. */
  readonly running: RunningTime;
  /** The text of the last `savePeerAddresses` before this store was opened. */
  readonly peerAddresses: string | undefined;
  readonly #crc32: Crc32;
  readonly #commit: GroupCommit;
  #highWaterMicros: number;
  #storedMark: number;
  #bufferedDots: Promise<void> | undefined;
  #former: FormerStore | undefined;
  #bornMark: number;
  /** The first mark has not been stored yet. */
  #isUnborn: boolean;
  #layout: OpenedLayout | undefined;
  readonly #formatListeners: ((format: number) => void)[] = [];
  #format: number;
  #hasValueFiles: boolean;
  #writtenFormat: number;
  #clusterMap: string | undefined;
  #mapVotes: string | undefined;

  /** Use `openIdentityStore`. */
  constructor(
    deps: StoreDependencies,
    opened: {
      readonly stored: StoredIdentity;
      readonly epochsBefore: StoredEpochs;
      readonly formerReplicaId: ReplicaId | undefined;
      readonly isNew: boolean;
      readonly layout: OpenedLayout | undefined;
    },
  ) {
    const { stored } = opened;
    this.#layout = opened.layout;
    this.#format = stored.format;
    this.#hasValueFiles = stored.hasValueFiles;
    this.#writtenFormat = stored.writtenFormat;
    this.#clusterMap = stored.clusterMap;
    this.#mapVotes = stored.mapVotes;
    this.peerAddresses = stored.peerAddresses;
    this.#crc32 = deps.crc32;
    this.#commit = deps.commit ?? new GroupCommit({ engine: deps.engine, env: deps.env });
    this.replicaId = stored.replicaId as ReplicaId;
    this.formerReplicaId = opened.formerReplicaId;
    this.epochs = new EpochLease(
      deps.env,
      { firstId: stored.replicaId, before: opened.epochsBefore, stored: stored.epochs },
      async (epochs) => {
        // In this order, with the lease last, so that no part of it can make a used epoch look free. Each write is synced,
        // because a later synced write does not guarantee an earlier batch.
        const writes = putEpochs(deps.crc32, epochs).map((operation) =>
          this.#commit.write(operation, { sync: true }),
        );
        await Promise.all(writes);
      },
    );
    this.#highWaterMicros = stored.highWaterMicros;
    this.openedAtMark = stored.highWaterMicros;
    this.#storedMark = stored.highWaterMicros;
    this.running = new RunningTime(() => deps.env.clock.monotonicMs(), stored.runningMs);
    this.#bornMark = stored.bornMark;
    this.#isUnborn = opened.isNew;
    this.#former =
      stored.formerReplicaId === 0
        ? undefined
        : { replicaId: stored.formerReplicaId, mark: stored.formerMark };
  }

  /** The other store whose data it holds, until every peer that might know more about them has judged them. */
  get former(): FormerStore | undefined {
    return this.#former;
  }

  /**
   * The first mark of this store. What was meant for the former store of this node has smaller marks. 0: not known. Infinity:
   * there is none yet, so any known mark belongs to another store.
   */
  get bornMark(): number {
    return this.#isUnborn ? Number.POSITIVE_INFINITY : this.#bornMark;
  }

  /** Every peer has judged the data that this store had under its former id, so nobody has to be told about it any more. */
  async forgetFormer(): Promise<void> {
    if (this.#former === undefined) return;
    await this.#commit.write(put(this.#crc32, 'former-replica', number64(0)), { sync: true });
    this.#former = undefined;
  }

  /**
   * Nodes that have to be up under the same configuration before this node serves anybody. This node has no data and starts under
   * another layout than before. The others may have data, which they refuse to serve under this layout.
   */
  get layoutWitnesses(): readonly NodeId[] {
    return this.#layout?.witnesses ?? [];
  }

  /** All witnesses are up, so no node has data of the former layout. From now on the store belongs to the present one. */
  async acceptLayout(): Promise<void> {
    if (this.#layout === undefined || this.#layout.witnesses.length === 0) return;
    await this.#commit.write(putText(this.#crc32, 'layout', this.#layout.remember), { sync: true });
    this.#layout = undefined;
  }

  /** Nothing that the store shares with other nodes has a newer format. */
  get format(): number {
    return this.#format;
  }

  /** The newest format that may be written, as far as this store knows. */
  get writtenFormat(): number {
    return this.#writtenFormat;
  }

  /** From now on the store may contain this format, and releases that cannot read it refuse the directory. */
  async raiseFormat(format: number): Promise<void> {
    this.#format = format;
    // Synced before anything of the new format, because batches reach the disk in the order of the queue.
    await this.#storeFormat();
    for (const listener of this.#formatListeners) listener(format);
  }

  /** From now on large values may be stored in files of their own, and releases that cannot read them refuse the directory. */
  takeValueFiles(): void {
    if (this.#hasValueFiles) return;
    this.#hasValueFiles = true;
    // If this fails, the large value that is queued after it fails, too.
    this.#storeFormat().catch(() => undefined);
  }

  async #storeFormat(): Promise<void> {
    const write = (name: IdentityName, format: number): Promise<void> =>
      this.#commit.write(put(this.#crc32, name, number64(format)), { sync: true });
    if (!this.#hasValueFiles) return await write('format', this.#format);
    // In this order, because the first entry counts only when the second is stored.
    const shared = write('shared-format', this.#format);
    await Promise.all([shared, write('format', Math.max(this.#format, valueFilesFormat))]);
  }

  /**
   * Calls the listener with each format that the store switches to, once that is on the disk. Cluster maps may also bring a new
   * format.
   */
  onFormatStored(listener: (format: number) => void): void {
    this.#formatListeners.push(listener);
  }

  /** Notes that the stores of all members have this format. */
  async noteWrittenFormat(format: number): Promise<void> {
    this.#writtenFormat = format;
    await this.#commit.write(put(this.#crc32, 'written-format', number64(format)), { sync: true });
  }

  /** The newest cluster map, as text. `undefined`: map 1, which comes from the configuration file. */
  get clusterMap(): string | undefined {
    return this.#clusterMap;
  }

  /**
   * Stores the map after everything that was queued before this call, so that what was accepted under the former map comes first.
   * `format`: releases that cannot read it must refuse the store from now on (core/layout/map-format.ts).
   */
  async saveClusterMap(text: string, format: number): Promise<void> {
    await this.#saveOfMaps('cluster-map', text, format);
    this.#clusterMap = text;
  }

  /** What this store has voted for, as text, as far as it is stored. */
  get mapVotes(): string | undefined {
    return this.#mapVotes;
  }

  /** `format`: that of the map in the votes. `undefined`: they contain none. */
  async saveMapVotes(text: string, format: number | undefined): Promise<void> {
    await this.#saveOfMaps('map-votes', text, format ?? firstFormat);
    this.#mapVotes = text;
  }

  /** Stores the addresses of members that have moved. Earlier releases ignore the entry, so it needs no new format. */
  savePeerAddresses(text: string): Promise<void> {
    return this.#commit.write(putText(this.#crc32, 'peer-addresses', text), { sync: true });
  }

  /** The greatest hybrid time that was stored, in microseconds; 0 in a new store. */
  get highWaterMicros(): number {
    return this.#highWaterMicros;
  }

  /** Brings the hybrid clock's mark to stable storage. A mark that is smaller than the stored one is ignored. */
  async saveHighWater(micros: number): Promise<void> {
    if (micros <= this.#highWaterMicros) return;
    this.#highWaterMicros = micros;
    // Queued before the mark, so that they share its fsync. If this fails, the mark fails, too.
    this.#write('running', number64(this.running.now()));
    if (this.#isUnborn) {
      this.#isUnborn = false;
      this.#bornMark = micros;
      this.#write('born', number64(micros));
    }
    await this.#commit.write(put(this.#crc32, 'high-water', number64(micros)), { sync: true });
    if (micros > this.#storedMark) this.#storedMark = micros;
  }

  /**
   * The clock's mark that is certainly on stable storage. Peers remember it, because no later state of this store has a smaller
   * one.
   */
  get storedMark(): number {
    return this.#storedMark;
  }

  /**
   * Stops the store for good, because its peers know a later state of it. Everything is refused with `error` from now on, and the
   * next start takes a new replica id.
   */
  async retire(error: EngineError): Promise<void> {
    await this.#commit.stop(error, put(this.#crc32, 'set-back', Uint8Array.of(1)));
  }

  /**
   * Stops the store for good, because its peers have collected deletions of which it knows nothing. Everything is refused with
   * `error` from now on, and the next start sets the data directory aside.
   */
  async outdate(error: EngineError): Promise<void> {
    await this.#commit.stop(error, put(this.#crc32, 'outdated', Uint8Array.of(1)));
  }

  /** Stops the store until the next start, which finds it unchanged. Everything is refused with `error` from now on. */
  async suspend(error: EngineError): Promise<void> {
    await this.#commit.stop(error, put(this.#crc32, 'ended-clean', Uint8Array.of(0)));
  }

  /** Must resolve before this replica sends a dot that is not fsynced. Costs one fsync per run. */
  markBufferedDots(): Promise<void> {
    this.#bufferedDots ??= this.#commit.write(put(this.#crc32, 'buffered-dots', Uint8Array.of(1)), {
      sync: true,
    });
    return this.#bufferedDots;
  }

  /**
   * Called before the engine is closed. Stores what waits, refuses what comes later, and notes that this run left nothing
   * unsynced.
   */
  async endCleanly(): Promise<void> {
    this.#write('running', number64(this.running.now()));
    await this.#commit.end(put(this.#crc32, 'ended-clean', Uint8Array.of(1)));
  }

  async #saveOfMaps(name: IdentityName, text: string, format: number): Promise<void> {
    const raised = this.#format < format ? this.raiseFormat(format) : undefined;
    await Promise.all([raised, this.#commit.write(putText(this.#crc32, name, text), { sync: true })]);
  }

  /** Queues a value that nobody waits for. If it fails, everything after it in the queue fails, too. */
  #write(name: IdentityName, payload: Uint8Array): void {
    this.#commit.write(put(this.#crc32, name, payload), { sync: false }).catch(() => undefined);
  }
}
