/**
 * Compares each acknowledgment with the disks at the moment that the client receives it. A client history alone can't check this.
 *
 * `acknowledgement-claims`: at least `acked` replicas would keep the version through a process restart, and at least `synced`
 * through a power failure. At least `hinted` replicas have an fsynced hint, or have already received and fsynced it. A record
 * counts as holding a version if its clock covers the dot. Each replica set of the key must meet the level, in the
 * regions that the level names. With regions, the same applies to the result of a read at a quorum level, which repairs first.
 *
 * With shards, a write that counted hints is on as many machines as its level requires, as a record or as a hint.
 *
 * `copies-at-heal`: when the faults end, before any read or repair, each acknowledged write is on as many replicas as
 * `copies-left.ts` requires. A corrupt record counts as a copy, because the corruption is detectable.
 *
 * `next-owners-filled`: when the joint phase ends, each new replica holds every write acknowledged before that phase, provided that
 * at least one copy must have survived. A remaining replica with a low disk may lack the write, but another replica must then hold
 * it, and every read quorum must still include a quorum write.
 *
 * Replicas that lost data since the call started are exempt, though a power failure excuses only unsynced data. Hints on a lost
 * disk are exempt too.
 */

import { crc32 } from 'node:zlib';
import type { VersionedRecord } from '../../../src/core/causality/record.ts';
import { decodeHint } from '../../../src/storage/stores/hint-format.ts';
import { openValue } from '../../../src/storage/value-envelope.ts';
import { attemptText, violationOf } from '../../checkers/attempt-text.ts';
import { copiesOf, lossesOfReplicas, quorumOf } from '../../checkers/copies-left.ts';
import type {
  KeyPlacement,
  MemoryLoss,
  ReadAttempt,
  Violation,
  WriteAttempt,
} from '../../checkers/history.ts';
import { allWrites } from '../../checkers/history.ts';
import type { DoneWrite } from '../../checkers/known-versions.ts';
import { byRegion, copiesKept, isQuorum, levelGroups } from '../../checkers/regional-quorums.ts';
import { machineOf } from '../plan/seed-plan.ts';
import { openedRecord } from './disk-observer.ts';
import { keyPrefix } from './simulated-disk.ts';

/** Looks up an engine key on a node's disk, either as it is or as it would be after a power failure. */
export interface ObservedDisk {
  entryNow(key: Uint8Array): Uint8Array | undefined;
  durableNow(key: Uint8Array): Uint8Array | undefined;
}

/** The location of a key's records. */
export interface KeyPlace {
  readonly currentReplicas: readonly string[];
  /** See `KeyHistory.formerReplicas`. Records that they transferred are on a current replica. */
  readonly formerReplicas?: readonly string[] | undefined;
  readonly replicasLeast?: number | undefined;
  readonly placements?: readonly KeyPlacement[] | undefined;
  readonly engineKey: Uint8Array;
  readonly recordKey: Uint8Array;
}

export interface AcknowledgementObserverDependencies {
  readonly disks: ReadonlyMap<string, ObservedDisk>;
  readonly placeOf: (bucket: string, key: string) => KeyPlace;
  /** See `MapObserver.groupsOf`. */
  readonly groupsOf: (
    recordKey: Uint8Array,
    mapVersion: number,
  ) => readonly (readonly string[])[] | undefined;
  /** Absent if the cluster has no regions. */
  readonly regionOf?: ((node: string) => string) | undefined;
  /** Appended to during the run. */
  readonly memoryLosses: readonly MemoryLoss[];
  /** Returns true if a tombstone that covered the write may have been collected by `nowMs`. */
  readonly mayBeCollected: (write: DoneWrite, nowMs: number) => boolean;
  /** Returns true if any of the key's records may have been collected. Absent without regions. */
  readonly isCollecting?: (bucket: string, key: string) => boolean;
  readonly nowMs: () => number;
}

/** Whether a disk holds a dot. */
type Holding = 'holds' | 'lacks' | 'corrupt';

export class AcknowledgementObserver {
  readonly violations: Violation[] = [];
  readonly #deps: AcknowledgementObserverDependencies;
  /** All acknowledged writes, in order of acknowledgment. */
  readonly writes: DoneWrite[] = [];

  constructor(dependencies: AcknowledgementObserverDependencies) {
    this.#deps = dependencies;
  }

  /** Checks a successful write. Call it in the same event in which the client receives the response. */
  writeDone(attempt: WriteAttempt): void {
    if (attempt.outcome.kind !== 'done' || attempt.outcome.dot === undefined) return;
    const write = attempt as DoneWrite;
    this.writes.push(write);
    const { hinted, coordinator } = write.outcome;
    const place = this.#deps.placeOf(write.bucket, write.key);
    const { acked, synced } = copiesOf(place, write);
    const owners = ownersOf(place);
    const losses = this.#lossesOf(write, place).filter(({ atMs }) => atMs >= write.invokedMs);
    const cleaned = this.#cleanedUp(write, place);
    const lost = new Set([...cleaned, ...losses.map(({ node }) => node)]).size;
    const ofFsynced = losses.filter((loss) => loss.lost !== 'unsynced');
    const lostFsynced = new Set([...cleaned, ...ofFsynced.map(({ node }) => node)]).size;

    const holding = owners.filter((node) => this.#replica(node, place, write, 'entryNow') === 'holds');
    if (holding.length < acked - lost) {
      this.#violate('acknowledgement-claims', write, `${acked} acknowledged`, 'hold it', holding, lost);
    }
    this.#checkGroups(write, place, losses);
    const isDurable = (node: string): boolean => this.#replica(node, place, write, 'durableNow') === 'holds';
    const durable = synced + hinted === 0 ? [] : owners.filter(isDurable);
    if (durable.length < synced - lostFsynced) {
      this.#violate(
        'acknowledgement-claims',
        write,
        `${synced} had fsynced`,
        'would keep it',
        durable,
        lostFsynced,
      );
    }
    if (hinted === 0 || this.#lostItsDisk(coordinator, write.invokedMs)) return;
    this.#checkMachines(write, place);
    const reached = owners.filter(
      (replica) => durable.includes(replica) || this.#isHinted(replica, place, write),
    );
    const excused = lostFsynced + this.#fallbacksLost(place, write.invokedMs);
    if (reached.length < hinted - excused) {
      this.#violate(
        'acknowledgement-claims',
        write,
        `${hinted} hints were kept`,
        'have one',
        reached,
        excused,
      );
    }
  }

  /** Lists the former replicas that may have dropped the key while the response was in flight. Without regions, `copiesOf` covers this. */
  #cleanedUp({ outcome: { mapVersion } }: DoneWrite, place: KeyPlace): readonly string[] {
    const { groupsOf, disks } = this.#deps;
    const isOutdated = mapVersion !== undefined && groupsOf(place.recordKey, mapVersion) === undefined;
    if (!isOutdated || place.placements === undefined) return [];
    return (place.formerReplicas ?? []).filter(
      (node) => disks.get(node)?.entryNow(place.engineKey) === undefined,
    );
  }

  /** Checks a successful read. Call it in the same event in which the client receives the response. */
  readDone(read: ReadAttempt): void {
    const { placeOf, groupsOf, regionOf, isCollecting, disks, nowMs } = this.#deps;
    const { bucket, key, outcome } = read;
    if (regionOf === undefined || outcome.kind !== 'done' || outcome.mapVersion === undefined) return;
    const place = placeOf(bucket, key);
    if (!isQuorum(place, read) || isCollecting?.(bucket, key) === true) return;
    const losses = this.#lossesOf(read, place).filter(({ atMs }) => atMs >= read.invokedMs);
    const dots = outcome.context.clock.map((entry) => entry.join('/'));
    const mayHold = (node: string): boolean => {
      const sealed = disks.get(node)?.entryNow(place.engineKey);
      const holding = holdingOf(place.engineKey, sealed, dots);
      return holding !== 'lacks' || losses.some((loss) => loss.node === node);
    };
    const sets = dots.length === 0 ? [] : (groupsOf(place.recordKey, outcome.mapVersion) ?? []);
    for (const { nodes, responses } of sets.flatMap((set) => levelGroups(read, byRegion(set, regionOf)))) {
      const holding = nodes.filter(mayHold).length;
      if (holding >= responses) continue;
      const message = `${attemptText(read)} returned {${dots.join(' ')}}, which ${responses} of ${nodes.join(', ')} must hold, but only ${holding} do`;
      this.violations.push(violationOf('acknowledgement-claims', read, [read], nowMs(), message));
    }
  }

  /** Checks each replica set. Former replicas may count toward `acked` and `synced`, but not here. */
  #checkGroups(write: DoneWrite, place: KeyPlace, losses: readonly MemoryLoss[]): void {
    const { level, durability, outcome } = write;
    const { mapVersion, hinted, replayed } = outcome;
    if (mapVersion === undefined || level === 'any') return;
    // A replayed touch reports only one replica.
    if (write.action === 'touch' && replayed) return;
    const groups = this.#deps.groupsOf(place.recordKey, mapVersion) ?? [];
    const expect = (group: readonly string[], needed: number, view: keyof ObservedDisk): void => {
      const holding = group.filter((node) => this.#replica(node, place, write, view) === 'holds');
      const counted = losses.filter(({ lost }) => view === 'entryNow' || lost !== 'unsynced');
      const excused = group.filter((replica) => counted.some(({ node }) => node === replica)).length;
      if (holding.length >= needed - excused) return;
      const [did, what] =
        view === 'entryNow' ? ['acknowledged', 'hold it'] : ['had fsynced', 'would keep it'];
      const claim = `${needed} of ${group.join(', ')} ${did}`;
      this.#violate('acknowledgement-claims', write, claim, what, holding, excused);
    };
    const { regionOf = () => '' } = this.#deps;
    for (const { nodes, responses } of groups.flatMap((group) =>
      levelGroups(write, byRegion(group, regionOf)),
    ))
      expect(nodes, responses - hinted, durability === 'sync-quorum' ? 'durableNow' : 'entryNow');
    if (durability === 'sync-one' && groups.length > 0)
      expect([...new Set(groups.flat())], 1 - hinted, 'durableNow');
  }

  /** Checks that a sloppy quorum counted no machine twice. */
  #checkMachines(write: DoneWrite, place: KeyPlace): void {
    const { disks, groupsOf, memoryLosses, regionOf = () => '', nowMs } = this.#deps;
    const { mapVersion } = write.outcome;
    const nodes = [...disks.keys()];
    if (mapVersion === undefined || write.level === 'any' || nodes.every((node) => machineOf(node) === node))
      return;
    const needed = Math.max(
      ...(groupsOf(place.recordKey, mapVersion) ?? [])
        .flatMap((set) => levelGroups(write, byRegion(set, regionOf)))
        .map(({ responses }) => responses),
    );
    const mayHold = (node: string): boolean =>
      this.#replica(node, place, write, 'entryNow') !== 'lacks' ||
      ownersOf(place).some((replica) => this.#isHinted(replica, place, write, [node])) ||
      memoryLosses.some((loss) => loss.node === node && loss.atMs >= write.invokedMs);
    const machines = new Set(nodes.filter(mayHold).map(machineOf));
    if (machines.size >= needed) return;
    const message = `${attemptText(write)} needs ${needed} machines, but is only on {${[...machines].join(' ')}}`;
    this.violations.push(violationOf('acknowledgement-claims', write, [write], nowMs(), message));
  }

  /** Checks `copies-at-heal`. Call it when the faults end, before any repair. */
  faultsOver(): void {
    const nowMs = this.#deps.nowMs();
    for (const write of this.writes) {
      if (write.outcome.acked === 0 || this.#deps.mayBeCollected(write, nowMs)) continue;
      const place = this.#deps.placeOf(write.bucket, write.key);
      const { acked, synced } = copiesOf(place, write);
      const losses = this.#lossesOf(write, place);
      const left = copiesKept(place, losses, { attempt: write, copies: { acked, synced } }, nowMs);
      const holding = ownersOf(place).filter(
        (node) => this.#replica(node, place, write, 'entryNow') !== 'lacks',
      );
      if (holding.length >= left) continue;
      const claim = `${acked} acknowledged (${synced} fsynced), of which ${left} must be left`;
      this.#violate('copies-at-heal', write, claim, 'hold it when the faults end', holding, 0);
    }
  }

  /**
   * Checks `next-owners-filled` at the end of a joint phase that began at `togetherMs`, before any node uses the new map.
   * `newOwnersOf` returns nothing for keys whose replicas are unchanged. `lowOwnersOf` returns the remaining replicas with low disks.
   */
  ownersReplaced(
    togetherMs: number,
    newOwnersOf: (recordKey: Uint8Array) => readonly string[],
    lowOwnersOf: (recordKey: Uint8Array) => readonly string[] = () => [],
  ): void {
    const nowMs = this.#deps.nowMs();
    for (const write of this.writes) {
      if (write.outcome.acked === 0 || write.returnedMs >= togetherMs) continue;
      const place = this.#deps.placeOf(write.bucket, write.key);
      const owners = newOwnersOf(place.recordKey);
      if (owners.length === 0 || this.#deps.mayBeCollected(write, nowMs)) continue;
      const copies = copiesOf(place, write);
      const losses = this.#lossesOf(write, place);
      if (copiesKept(place, losses, { attempt: write, copies }, nowMs) === 0) continue;
      const lacking = owners.filter(
        (node) =>
          this.#replica(node, place, write, 'entryNow') === 'lacks' && !this.#lostItsDisk(node, togetherMs),
      );
      const isOnQuorum =
        ['quorum', 'all'].includes(write.level) && write.outcome.hinted === 0 && losses.length === 0;
      const lackingMax = isOnQuorum ? quorumOf(owners.length) - 1 : owners.length - 1;
      const low = lowOwnersOf(place.recordKey);
      if (lacking.length <= lackingMax && lacking.every((node) => low.includes(node))) continue;
      const { bucket, key, id, outcome } = write;
      const message = `${attemptText(write)} was acknowledged as ${outcome.dot}: ${lacking.join(', ')} became a replica of the key, but lacks it`;
      this.violations.push({
        checker: 'next-owners-filled',
        message,
        bucket,
        key,
        attempts: [id],
        atMs: nowMs,
      });
    }
  }

  #lossesOf(
    { bucket, key }: Pick<DoneWrite, 'bucket' | 'key'>,
    { currentReplicas: replicas, formerReplicas }: KeyPlace,
  ): readonly MemoryLoss[] {
    return lossesOfReplicas(
      { bucket, key, currentReplicas: replicas, formerReplicas },
      { memoryLosses: this.#deps.memoryLosses },
    );
  }

  /** Counts the fallback nodes that lost their hints. */
  #fallbacksLost({ currentReplicas: replicas }: KeyPlace, sinceMs: number): number {
    const lost = this.#deps.memoryLosses.filter(
      (loss) => !replicas.includes(loss.node) && loss.lost !== 'unsynced' && loss.atMs >= sinceMs,
    );
    return new Set(lost.map(({ node }) => node)).size;
  }

  #lostItsDisk(holder: string, sinceMs: number): boolean {
    return this.#deps.memoryLosses.some(
      ({ node, atMs, lost }) => node === holder && lost !== 'unsynced' && atMs >= sinceMs,
    );
  }

  #replica(node: string, { engineKey }: KeyPlace, write: DoneWrite, view: keyof ObservedDisk): Holding {
    const sealed = this.#deps.disks.get(node)?.[view](engineKey);
    return holdingOf(engineKey, sealed, [write.outcome.dot as string]);
  }

  #isHinted(
    replica: string,
    { recordKey }: KeyPlace,
    write: DoneWrite,
    holders: Iterable<string> = this.#deps.disks.keys(),
  ): boolean {
    const id = new TextEncoder().encode(replica);
    const hintKey = new Uint8Array(2 + id.length + recordKey.length);
    hintKey.set([keyPrefix.hint, id.length]);
    hintKey.set(id, 2);
    hintKey.set(recordKey, 2 + id.length);
    for (const holder of holders) {
      const sealed = this.#deps.disks.get(holder)?.durableNow(hintKey);
      const payload = sealed === undefined ? undefined : openValue(crc32, hintKey, sealed);
      const hint = payload === undefined ? undefined : decodeHint(payload);
      const record = hint === undefined ? undefined : openedRecord(hint.record);
      if (record !== undefined && knows(record, write.outcome.dot as string)) return true;
    }
    return false;
  }

  #violate(
    checker: string,
    write: DoneWrite,
    claim: string,
    what: string,
    nodes: readonly string[],
    lost: number,
  ): void {
    const { bucket, key, id, outcome } = write;
    const who = nodes.length === 0 ? 'none' : `only ${nodes.join(', ')}`;
    const excused = lost === 0 ? '' : `, though only ${lost} lost data since`;
    const message = `${attemptText(write)} was acknowledged as ${outcome.dot}: ${claim}, but ${who} of its replicas ${what}${excused}`;
    this.violations.push({ checker, message, bucket, key, attempts: [id], atMs: this.#deps.nowMs() });
  }
}

function ownersOf({ currentReplicas: replicas, formerReplicas = [] }: KeyPlace): readonly string[] {
  return formerReplicas.length === 0 ? replicas : [...replicas, ...formerReplicas];
}

function holdingOf(engineKey: Uint8Array, sealed: Uint8Array | undefined, dots: readonly string[]): Holding {
  if (sealed === undefined) return 'lacks';
  const bytes = openValue(crc32, engineKey, sealed);
  const record = bytes === undefined ? undefined : openedRecord(bytes);
  if (record === undefined) return 'corrupt';
  return dots.every((dot) => knows(record, dot)) ? 'holds' : 'lacks';
}

/** Returns true if the record covers the dot. */
export function knows({ clock, versions }: VersionedRecord, name: string): boolean {
  const [replica, epoch, counter] = name.split('/').map(Number) as [number, number, number];
  return (
    clock.some(
      (entry) =>
        entry.replica === replica &&
        // A compacted entry also covers the replica's earlier epochs.
        (entry.epoch === epoch || (entry.epoch > epoch && entry.counter === allWrites)) &&
        entry.counter >= counter,
    ) || versions.some(({ dot }) => dot.replica === replica && dot.epoch === epoch && dot.counter === counter)
  );
}
