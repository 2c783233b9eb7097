/**
 * This node as a home whose changes are followed. It keeps a log of changes while somebody follows it, and tells followers what
 * has changed after their position. Followers keep their positions themselves, so nothing is queued here. Values are read when
 * they are sent.
 */

import { type NodeId, type PartitionId, partitionId } from '../core/identity.ts';
import type { OwnerClass } from '../core/layout/owner-class.ts';
import { ChangeLog } from '../core/watch/change-log.ts';
import { type ComparedReplica, ComparedReplicas } from '../core/watch/compared-replicas.ts';
import type { LogPlace } from '../core/watch/resume-point.ts';
import { ChangeWaits, isWatched, type WatchedKeys } from '../core/watch/watched-keys.ts';
import { yieldToEventLoop } from '../env/async.ts';
import type { BackgroundService } from '../env/background-service.ts';
import type { Env, Timer } from '../env/env.ts';
import { nameOf } from '../env/key-name.ts';
import type { RangeEntry } from '../gen/kindred/peer/v1/peer.ts';
import type { ClusterLayout } from '../layout/cluster-layout.ts';
import type { StoredRead } from '../storage/stores/record-store.ts';
import type { FollowedShare, WatchedLayout } from './followed-share.ts';

/** Where a record belongs. */
export interface ChangedPlace {
  readonly recordKey: Uint8Array;
  readonly partition: PartitionId;
}

/**
 * The record in the form that a client may see. `damaged`: it will change again when it is repaired. `forgotten`: it was deleted,
 * and the deletion has been collected since. Throws EngineError.
 */
export type ShowRecord = (recordKey: Uint8Array) => Uint8Array | 'damaged' | 'forgotten';

/** Followers get no record of a linearizable key, because only its leader knows its state. */
export function showRecords(
  layout: Pick<ClusterLayout, 'bucketOf'>,
  records: { read(recordKey: Uint8Array): StoredRead },
): ShowRecord {
  return (recordKey) => {
    const bucket = layout.bucketOf(recordKey);
    if (bucket === undefined || bucket.conflictPolicy === 'linearizable') return noRecord;
    const read = records.read(recordKey);
    if (read.kind === 'damaged') return 'damaged';
    return read.kind === 'found' ? read.record : 'forgotten';
  };
}

/** A successful anti-entropy exchange. */
export interface EndedExchange extends Pick<ComparedReplica, 'place'> {
  readonly peer: NodeId;
  readonly replication: OwnerClass;
}

export interface ChangeFeedDependencies {
  readonly env: Env;
  readonly layout: WatchedLayout;
  readonly shown: ShowRecord;
  /** Resolves when the newest change of the record is on the disk. `undefined`: it is. */
  readonly storing: (recordKey: Uint8Array) => Promise<void> | undefined;
  /** Resolves when everything that was queued before is on the disk, synced or not. Rejects with EngineError. */
  readonly written: () => Promise<void>;
  /** Returns a greater number each time, even after a restart. */
  readonly nextName: () => number;
  /** Called with whether `changed` has to be called. At first nobody follows. */
  readonly onKept: (isKept: boolean) => void;
}

export interface ChangeFeedOptions {
  /** See `watch.log_bytes`. */
  readonly logBytes: number;
  /** See `watch.keep_ms`. */
  readonly keepMs: number;
}

/** What a follower asks for. */
export interface ChangesQuery {
  readonly keys: WatchedKeys;
  readonly share: FollowedShare;
  /** The name of the log, and the position in it. */
  readonly log: number;
  readonly position: number;
}

/** A place in this node's log. */
export type LogPlaceHere = Pick<LogPlace, 'log' | 'position'>;

/** What has changed, and up to where the log was read. */
export interface FoundChanges {
  readonly position: number;
  /** The end of the log when the records were read. */
  readonly end: number;
  readonly entries: readonly RangeEntry[];
}

/**
 * The approximate size of the records that are sent at once. A single larger record is sent alone. A client that stops reading
 * holds some of these pieces.
 */
export const pieceBytes: number = 32 * 1024;
const keysPerPiece = 1_000;
/** The number of changes that are checked before the rest of the process gets a turn. */
const changesPerTick = 5_000;
const entryBytes = 64;
const lookMs = 1_000;
/** Partition and key of the mark where a watch begins. No record has them. */
const noPartition = partitionId(0);
const noKey = new Uint8Array(0);
const noRecord = new Uint8Array(0);

export class ChangeFeed implements BackgroundService {
  readonly #deps: ChangeFeedDependencies;
  readonly #options: ChangeFeedOptions;
  readonly #waits = new ChangeWaits(nameOf);
  readonly #compared = new Map<OwnerClass, ComparedReplicas>();
  #log: ChangeLog | undefined;
  /** All changes up to here are on the disk. `undefined`: changes that are older than the log may still be on their way. */
  #writtenTo: number | undefined;
  #askedAtMs = 0;
  #timer: Timer | undefined;
  /** Wakes readers that wait, without a change. */
  readonly #sleepers = new Set<() => void>();
  #isStopped = false;

  constructor(dependencies: ChangeFeedDependencies, options: ChangeFeedOptions) {
    this.#deps = dependencies;
    this.#options = options;
  }

  /** The memory that the log takes now. */
  get logBytes(): number {
    return this.#log?.bytes ?? 0;
  }

  /** Returns the log, which is kept from now on. `undefined`: the node is stopping. */
  begin(): ChangeLog | undefined {
    const { env, nextName, onKept } = this.#deps;
    if (this.#isStopped) return undefined;
    this.#askedAtMs = env.clock.monotonicMs();
    if (this.#log === undefined) {
      this.#log = new ChangeLog(nextName(), this.#options.logBytes);
      this.#compared.clear();
      this.#writtenTo = undefined;
      this.#timer = env.timers.every(lookMs, () => this.#look());
      onKept(true);
    }
    return this.#log;
  }

  /**
   * Marks in the log where a watch begins. Comparisons that began earlier say nothing about this place, so a later one has to
   * settle it.
   */
  mark(): LogPlaceHere | undefined {
    const log = this.begin();
    return log && { log: log.name, position: log.append(noPartition, noKey) };
  }

  /** The log, if it is that of the question and reaches back to its position. */
  logOf({ log: name, position }: Pick<ChangesQuery, 'log' | 'position'>): ChangeLog | undefined {
    const log = this.logNamed(name);
    return log?.reachesBackTo(position) === true ? log : undefined;
  }

  /** The log, if it has this name. */
  logNamed(name: number): ChangeLog | undefined {
    const log = this.#log;
    if (log?.name !== name) return undefined;
    this.#askedAtMs = this.#deps.env.clock.monotonicMs();
    return log;
  }

  /**
   * Must be called for every change of a record while the log is kept, before the change is queued for the disk and in one piece
   * with that.
   */
  changed({ partition, recordKey }: ChangedPlace): void {
    const log = this.#log;
    if (log === undefined) return;
    this.#waits.changed(partition, recordKey, log.append(partition, recordKey));
  }

  /**
   * A comparison with another home has ended well. A reader that continues from here knows everything that the other home held
   * when the comparison began.
   */
  comparedWith({ peer: node, replication: ownerClass, place }: EndedExchange, begunAgoMs: number): void {
    const log = this.#log;
    if (log === undefined) return;
    const begunAtMicros = Math.round(this.#deps.env.clock.wallMicros() - begunAgoMs * 1_000);
    this.compared(ownerClass).add({ node, begunAtMicros, heldTo: undefined, endedAt: log.end, place });
  }

  /** What another home is told when it begins a comparison: see `TreeHashes`. */
  get writtenPlace(): LogPlaceHere | undefined {
    if (this.#log === undefined || this.#writtenTo === undefined) return undefined;
    return { log: this.#log.name, position: this.#writtenTo };
  }

  /** Where a reader at this position could continue at other homes. */
  others({ ownerClass, others }: FollowedShare, position: number): readonly LogPlace[] {
    return this.#compared.get(ownerClass)?.placesAt(others, position) ?? [];
  }

  /** What comparisons have told about the other homes. */
  compared(ownerClass: OwnerClass): ComparedReplicas {
    let compared = this.#compared.get(ownerClass);
    if (compared === undefined) {
      compared = new ComparedReplicas();
      this.#compared.set(ownerClass, compared);
    }
    return compared;
  }

  /**
   * The time until which a reader at this position knows everything that any home of its partitions held, in microseconds since
   * 1970. 0: not known, as during a change of owners.
   */
  knownUntil({ ownerClass, others }: FollowedShare, position: number): number {
    if (others.size === 0) return position >= (this.#log?.end ?? 0) ? this.#deps.env.clock.wallMicros() : 0;
    return this.#compared.get(ownerClass)?.knownUntil(others, position) ?? 0;
  }

  /** The cluster map has changed. Readers that wait have to ask again, and comparisons may be about other owners. */
  layoutChanged(): void {
    this.#compared.clear();
    this.#wakeAll();
  }

  /** Ends all waiting. */
  stop(): void {
    this.#isStopped = true;
    this.#drop();
  }

  /**
   * What has changed behind the position. Waits for the first change until `untilMs`, on the monotonic clock. `undefined`: the log does not reach
   * back there, or a record that has changed since is forgotten. Rejects with EngineError.
   */
  async read(query: ChangesQuery, untilMs: number): Promise<FoundChanges | undefined> {
    const { env, layout } = this.#deps;
    const { version } = layout;
    let { position } = query;
    for (;;) {
      const log = this.logOf({ ...query, position });
      if (log === undefined) return undefined;
      // Rare path, safe: followers then ask for what comes after this piece, as they do after a full one.
      const keysMax = env.rarePath('watch-piece-of-one') ? 1 : keysPerPiece;
      const found = findChanges(log, position, query, keysMax);
      if (found.places.size > 0) {
        const read = await this.#told(log, found);
        // Under a newer map this node may have dropped the requested records.
        return layout.version === version ? read : { position, end: log.end, entries: [] };
      }
      position = found.position;
      if (position < log.end) {
        await yieldToEventLoop(env.timers);
        continue;
      }
      const waited = await this.#nextChange(log, query, untilMs);
      position = waited.position;
      if (!waited.isChanged) return { position, end: position, entries: [] };
    }
  }

  /**
   * Waits until the changes are on the disk, because readers of this node see nothing else, and then reads the records.
   * `undefined`: one is forgotten. Without its context, nobody could tell that its absence is newer than a value that the client
   * has.
   */
  async #told(log: ChangeLog, { places, position }: ChangesFound): Promise<FoundChanges | undefined> {
    const { shown, storing } = this.#deps;
    /** Changes of one batch share a promise. */
    const stored = new Set<Promise<void>>();
    for (const place of places.values()) {
      const wait = storing(place.recordKey);
      if (wait !== undefined) stored.add(wait);
    }
    if (stored.size > 0) await Promise.all(stored);
    const { end } = log;
    const entries: RangeEntry[] = [];
    let bytes = 0;
    for (const place of places.values()) {
      // The other keys are sent next time, and some of these once more.
      if (bytes >= pieceBytes) return { position: place.position - 1, end, entries };
      const record = shown(place.recordKey);
      if (record === 'forgotten') return undefined;
      if (record === 'damaged') continue;
      entries.push({ key: place.recordKey, record });
      bytes += entryBytes + place.recordKey.length + record.length;
    }
    return { position, end, entries };
  }

  /**
   * Waits for the next change of a watched key. None has changed up to the position, which is that before the change, or the end
   * of the log if there was none in time.
   */
  #nextChange(
    log: ChangeLog,
    { keys, share }: ChangesQuery,
    untilMs: number,
  ): Promise<{ readonly isChanged: boolean; readonly position: number }> {
    const { clock, timers } = this.#deps.env;
    return new Promise((resolve) => {
      const end = (isChanged: boolean, position: number): void => {
        timer.cancel();
        this.#sleepers.delete(wake);
        resolve({ isChanged, position });
      };
      const wait = {
        keys,
        changed: (partition: PartitionId, position: number): boolean => {
          if (!share.has(partition)) return false;
          end(true, position - 1);
          return true;
        },
      };
      const wake = (): void => {
        this.#waits.delete(wait);
        // Read here, because a watched key may change before the reader gets its turn.
        end(false, log.end);
      };
      const timer = timers.after(Math.max(0, untilMs - clock.monotonicMs()), wake);
      this.#waits.add(wait);
      this.#sleepers.add(wake);
    });
  }

  #look(): void {
    if (this.#deps.env.clock.monotonicMs() - this.#askedAtMs >= this.#options.keepMs) {
      this.#drop();
      return;
    }
    const log = this.#log;
    const end = log?.end ?? 0;
    if (end === this.#writtenTo) return;
    this.#deps.written().then(
      () => {
        if (log === this.#log) this.#writtenTo = Math.max(this.#writtenTo ?? 0, end);
      },
      // The store's own listeners stop the node.
      () => undefined,
    );
  }

  #drop(): void {
    this.#timer?.cancel();
    this.#timer = undefined;
    if (this.#log !== undefined) this.#deps.onKept(false);
    this.#log = undefined;
    this.#compared.clear();
    this.#wakeAll();
  }

  #wakeAll(): void {
    for (const wake of [...this.#sleepers]) wake();
  }
}

interface ChangesFound {
  readonly position: number;
  /** By key, in the order of their first changes. */
  readonly places: ReadonlyMap<string, ChangedPlace & { readonly position: number }>;
}

/** Reads a part of the log. Each key is returned once, however often it has changed. */
function findChanges(
  log: ChangeLog,
  after: number,
  { keys, share }: Pick<ChangesQuery, 'keys' | 'share'>,
  keysMax: number,
): ChangesFound {
  const places = new Map<string, ChangedPlace & { readonly position: number }>();
  let through: number | undefined;
  const end = log.readBehind(after, changesPerTick, (partition, recordKey, position) => {
    if (through !== undefined || !share.has(partition) || !isWatched(keys, recordKey)) return;
    const name = nameOf(recordKey);
    if (places.has(name)) return;
    // The next piece continues from here.
    if (places.size === keysMax) through = position - 1;
    else places.set(name, { partition, recordKey: recordKey.slice(), position });
  });
  return { position: through ?? end, places };
}
