/**
 * Compares what an acknowledgement claims with the disks, at the moment a client hears of it: "acked 2, synced 2" must be
 * true then, whatever becomes of the nodes later. Only somebody who sees every disk can tell; a history cannot.
 *
 * `acknowledgement-claims`: at least `acked` homes hold the version in what a restart of their processes would find, at least
 * `synced` in what a loss of power would leave, and at least `hinted` homes have a hint that is fsynced (or hold the version
 * fsynced themselves, because the hint was delivered). A record holds a version whose dot its clock covers: what superseded
 * it has seen it. Each set of nodes that decides about the key holds it as often as the level asks.
 *
 * `copies-at-heal`: when the faults end, before anybody reads or repairs, each acknowledged write is still on as many homes as
 * `copies-left.ts` counts. A damaged record counts as one that holds it: it says that it is damaged.
 *
 * `next-owners-filled`: when the next owners of a key begin to decide alone, each of them holds every write that was acknowledged before
 * both sets of owners began to decide together, if one home is certain to have it.
 *
 * A home that lost memory since the call began may have lost this; power takes only what was not fsynced. A node that
 * lost its disk lost the hints it kept, and nothing is claimed for them.
 */

import { crc32 } from 'node:zlib';
import type { VersionedRecord } from '../../../src/core/causality/record.ts';
import { decodeHint } from '../../../src/storage/stores/hint-format.ts';
import { openValue } from '../../../src/storage/value-envelope.ts';
import { attemptText } from '../../checkers/attempt-text.ts';
import { copiesLeft, copiesOf, lossesOfReplicas, responsesOf } from '../../checkers/copies-left.ts';
import type { MemoryLoss, Violation, WriteAttempt } from '../../checkers/history.ts';
import { allWrites } from '../../checkers/history.ts';
import type { DoneWrite } from '../../checkers/known-versions.ts';
import { openedRecord } from './disk-observer.ts';
import { keyPrefix } from './simulated-disk.ts';

/** What is on a node's disk under an engine key; `durable`: what would be there after a loss of power now. */
export interface ObservedDisk {
  entryNow(key: Uint8Array): Uint8Array | undefined;
  durableNow(key: Uint8Array): Uint8Array | undefined;
}

/** Where a key's records are. */
export interface KeyPlace {
  readonly homes: readonly string[];
  /** See `KeyHistory.formerReplicas`. What they have handed over is on one of the homes. */
  readonly formerReplicas?: readonly string[] | undefined;
  readonly replicasLeast?: number | undefined;
  readonly engineKey: Uint8Array;
  readonly recordKey: Uint8Array;
}

export interface AcknowledgementObserverDependencies {
  readonly disks: ReadonlyMap<string, ObservedDisk>;
  readonly placeOf: (bucket: string, key: string) => KeyPlace;
  /** See `MapObserver.groupsOf`. */
  readonly groupsOf: (recordKey: Uint8Array, mapNumber: number) => readonly (readonly string[])[] | undefined;
  /** Grows while the run goes on. */
  readonly memoryLosses: readonly MemoryLoss[];
  /** True when a tombstone that had seen the write may be gone by then: nobody has to know of the write any more. */
  readonly mayBeCollected: (write: DoneWrite, nowMs: number) => boolean;
  readonly nowMs: () => number;
}

/** What a disk knows of a dot. */
type Holding = 'holds' | 'lacks' | 'damaged';

export class AcknowledgementObserver {
  readonly violations: Violation[] = [];
  readonly #deps: AcknowledgementObserverDependencies;
  /** All that clients have heard of, in this order. */
  readonly writes: DoneWrite[] = [];

  constructor(dependencies: AcknowledgementObserverDependencies) {
    this.#deps = dependencies;
  }

  /** A client hears that its write succeeded. Call it in the event in which it does. */
  writeDone(attempt: WriteAttempt): void {
    if (attempt.outcome.kind !== 'done' || attempt.outcome.dot === undefined) return;
    const write = attempt as DoneWrite;
    this.writes.push(write);
    const { hinted, coordinator } = write.outcome;
    const place = this.#deps.placeOf(write.bucket, write.key);
    const { acked, synced } = copiesOf(place, write);
    const owners = ownersOf(place);
    const losses = this.#lossesOf(write, place).filter(({ atMs }) => atMs >= write.invokedMs);
    const lost = new Set(losses.map(({ node }) => node)).size;
    const ofFsynced = losses.filter((loss) => loss.lost !== 'unsynced');
    const lostFsynced = new Set(ofFsynced.map(({ node }) => node)).size;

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

  /** Nodes that own the key no more may count among `acked` and `synced`, but not here. */
  #checkGroups(write: DoneWrite, place: KeyPlace, losses: readonly MemoryLoss[]): void {
    const { level, durability, outcome } = write;
    const { mapNumber, hinted, replayed } = outcome;
    if (mapNumber === undefined || level === 'any') return;
    // It tells of one replica only.
    if (write.action === 'touch' && replayed) return;
    const groups = this.#deps.groupsOf(place.recordKey, mapNumber) ?? [];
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
    for (const group of groups)
      expect(
        group,
        Math.min(responsesOf(level, group.length), group.length) - hinted,
        durability === 'sync-quorum' ? 'durableNow' : 'entryNow',
      );
    if (durability === 'sync-one' && groups.length > 0)
      expect([...new Set(groups.flat())], 1 - hinted, 'durableNow');
  }

  /** The faults are over, and nothing was repaired since. */
  faultsOver(): void {
    const nowMs = this.#deps.nowMs();
    for (const write of this.writes) {
      if (write.outcome.acked === 0 || this.#deps.mayBeCollected(write, nowMs)) continue;
      const place = this.#deps.placeOf(write.bucket, write.key);
      const { acked, synced } = copiesOf(place, write);
      const losses = this.#lossesOf(write, place);
      const left = copiesLeft(losses, place.homes.length, { acked, synced }, write.invokedMs, nowMs);
      const holding = ownersOf(place).filter(
        (node) => this.#replica(node, place, write, 'entryNow') !== 'lacks',
      );
      if (holding.length >= left) continue;
      const claim = `${acked} acknowledged (${synced} fsynced), of which ${left} must be left`;
      this.#violate('copies-at-heal', write, claim, 'hold it when the faults end', holding, 0);
    }
  }

  /**
   * New owners decide alone from now on, but no node serves by their map yet. Both sets decided since `togetherMs`. `newOwnersOf`: none
   * where the owners are the same as before.
   */
  ownersReplaced(togetherMs: number, newOwnersOf: (recordKey: Uint8Array) => readonly string[]): void {
    const nowMs = this.#deps.nowMs();
    for (const write of this.writes) {
      if (write.outcome.acked === 0 || write.returnedMs >= togetherMs) continue;
      const place = this.#deps.placeOf(write.bucket, write.key);
      const owners = newOwnersOf(place.recordKey);
      if (owners.length === 0 || this.#deps.mayBeCollected(write, nowMs)) continue;
      const copies = copiesOf(place, write);
      const left = copiesLeft(
        this.#lossesOf(write, place),
        place.homes.length,
        copies,
        write.invokedMs,
        nowMs,
      );
      if (left === 0) continue;
      const lacking = owners.filter(
        (node) =>
          this.#replica(node, place, write, 'entryNow') === 'lacks' && !this.#lostItsDisk(node, togetherMs),
      );
      if (lacking.length === 0) continue;
      const { bucket, key, id, outcome } = write;
      const message = `${attemptText(write)} was answered as ${outcome.dot}: ${lacking.join(', ')} decides about the key from now on, and lacks it`;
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
    { bucket, key }: DoneWrite,
    { homes: replicas, formerReplicas }: KeyPlace,
  ): readonly MemoryLoss[] {
    return lossesOfReplicas(
      { bucket, key, homes: replicas, formerReplicas },
      { memoryLosses: this.#deps.memoryLosses },
    );
  }

  /** Nodes that are no homes, and lost the hints that they kept for others. */
  #fallbacksLost({ homes: replicas }: KeyPlace, sinceMs: number): number {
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
    return holdingOf(engineKey, sealed, write);
  }

  #isHinted(replica: string, { recordKey }: KeyPlace, write: DoneWrite): boolean {
    const id = new TextEncoder().encode(replica);
    const hintKey = new Uint8Array(2 + id.length + recordKey.length);
    hintKey.set([keyPrefix.hint, id.length]);
    hintKey.set(id, 2);
    hintKey.set(recordKey, 2 + id.length);
    for (const disk of this.#deps.disks.values()) {
      const sealed = disk.durableNow(hintKey);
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
    const who = nodes.length === 0 ? 'no home' : `only ${nodes.join(', ')}`;
    const excused = lost === 0 ? '' : `, though only ${lost} lost memory since`;
    const message = `${attemptText(write)} was answered as ${outcome.dot}: ${claim}, and ${who} of its homes ${what}${excused}`;
    this.violations.push({ checker, message, bucket, key, attempts: [id], atMs: this.#deps.nowMs() });
  }
}

function ownersOf({ homes: replicas, formerReplicas = [] }: KeyPlace): readonly string[] {
  return formerReplicas.length === 0 ? replicas : [...replicas, ...formerReplicas];
}

function holdingOf(engineKey: Uint8Array, sealed: Uint8Array | undefined, write: DoneWrite): Holding {
  if (sealed === undefined) return 'lacks';
  const bytes = openValue(crc32, engineKey, sealed);
  const record = bytes === undefined ? undefined : openedRecord(bytes);
  if (record === undefined) return 'damaged';
  return knows(record, write.outcome.dot as string) ? 'holds' : 'lacks';
}

/** Whether the record has seen what has this dot. */
export function knows({ clock, versions }: VersionedRecord, name: string): boolean {
  const [replica, epoch, counter] = name.split('/').map(Number) as [number, number, number];
  return (
    clock.some(
      (entry) =>
        entry.replica === replica &&
        // A closed entry stands for the earlier epochs of its replica, too.
        (entry.epoch === epoch || (entry.epoch > epoch && entry.counter === allWrites)) &&
        entry.counter >= counter,
    ) || versions.some(({ dot }) => dot.replica === replica && dot.epoch === epoch && dot.counter === counter)
  );
}
