/** Replaces the values that expiry-sweep.ts finds due with tombstones. The rules are in core/causality/reclaimed-record.ts. */

import type { NodeContext } from '../../context/node-context.ts';
import type { Coordination } from '../../coordinator/operation.ts';
import { equalBytes } from '../../core/bytes.ts';
import { descends, emptyClock, type VectorClock } from '../../core/causality/clocks.ts';
import { onlyReclaims, reclaimedRecord, reclaimSecondOf } from '../../core/causality/reclaimed-record.ts';
import { decodeRecord, encodeRecord } from '../../core/causality/record-codec.ts';
import type { Strength } from '../../core/consistency-level.ts';
import { OperationError } from '../../core/failure.ts';
import type { NodeId } from '../../core/identity.ts';
import { stableClassOf } from '../../core/layout/owner-class.ts';
import { expires, remainingMicros } from '../../core/linearizable/expiry.ts';
import {
  decodeLinearizableRecord,
  isLinearizableRecord,
} from '../../core/linearizable/linearizable-record-codec.ts';
import { crc32 } from '../../env/crc32.ts';
import type { Peers } from '../../membership/peers.ts';
import type { PlacedRecords } from '../../replica/placed-records.ts';
import type { PlacedKey, Replica } from '../../replica/replica.ts';
import type { ExpiryEntry } from '../../storage/stores/expiry-store.ts';
import type { TombstonePolicy } from '../tombstones/tombstone-policy.ts';

export interface ExpiredValuesDependencies
  extends Pick<NodeContext, 'self' | 'env' | 'clusterTime' | 'layout' | 'store'> {
  readonly replica: Pick<Replica, 'pending' | 'store'>;
  readonly records: Pick<PlacedRecords, 'place'>;
  readonly peers: Pick<Peers, 'isUp'>;
  readonly tombstones: Pick<TombstonePolicy, 'hasLivedOut' | 'ageMs'>;
  readonly coordinator: Pick<Coordination, 'read'>;
  /** Reads a linearizable key through its leader, which deletes an expired value. Also resolves if the key is unavailable. */
  readonly askLeader: (place: PlacedKey, deadlineMs: number) => Promise<unknown>;
  readonly onError: (error: unknown) => void;
}

const readMsMax = 2_000;

export class ExpiredValues {
  readonly #deps: ExpiredValuesDependencies;

  constructor(dependencies: ExpiredValuesDependencies) {
    this.#deps = dependencies;
  }

  /** Resolves with false if the entry may need another visit. Rejects with EngineError. */
  async visit(entry: ExpiryEntry, isRetry: boolean): Promise<boolean> {
    const { self, layout, records, replica, peers, tombstones, askLeader } = this.#deps;
    if (layout.bucketOf(entry.recordKey) === undefined) return await this.#dismiss(entry);
    const place = records.place(entry.recordKey);
    let held = replica.pending.newest(place, true);
    if (held.kind !== 'found' || reclaimSecondOf(held.bytes) !== entry.second)
      return await this.#dismiss(entry);
    const { bytes } = held;
    const mapVersion = layout.version;
    const replicas = this.#replicasOf(place);
    if (!replicas.includes(self)) return false;
    if (isLinearizableRecord(bytes)) {
      // The likely leader goes first. Its deletion removes the other replicas' entries before they retry.
      const hasTurn = isRetry
        ? this.#hasHeldLongEnough(place, bytes)
        : replicas.find((node) => peers.isUp(node)) === self;
      if (hasTurn) await askLeader(place, this.#deadlineMs);
      return false;
    }
    const reclaimed = reclaimedRecord(decodeRecord(bytes));
    if (reclaimed === undefined) return await this.#dismiss(entry);
    if (!tombstones.hasLivedOut(place, bytes)) return false;
    if (
      reclaimed.state !== undefined ||
      reclaimed.versions.some(({ keptSince }) => keptSince !== undefined)
    ) {
      if (!(await this.#isUpToDate(place, reclaimed.clock))) return false;
      held = replica.pending.newest(place, true);
      if (held.kind !== 'found' || !equalBytes(held.bytes, bytes)) return false;
    }
    if (layout.serving !== mapVersion) return false;
    await replica.store(place, held, reclaimed, encodeRecord(reclaimed, crc32), {
      sync: false,
      unread: true,
    });
    return true;
  }

  /** Must be called for each record change. Drops a reclaimed value from the key's hints too, whichever replica reclaimed it first. */
  changed(
    { recordKey }: Pick<PlacedKey, 'recordKey'>,
    before: Uint8Array | 'corrupt' | undefined,
    after: Uint8Array | undefined,
  ): void {
    const { store, layout, onError } = this.#deps;
    if (store.hints.bytes === 0 || after === undefined || !onlyReclaims(before, after)) return;
    const policy = layout.bucketOf(recordKey)?.conflictPolicy;
    if (policy !== undefined) store.hints.supersede(recordKey, after, policy).catch(onError);
  }

  async #dismiss(entry: ExpiryEntry): Promise<true> {
    await this.#deps.store.expiries.remove(entry);
    return true;
  }

  /** The leader uses the greatest age of a linearizable value, so only the replica that knows that age needs to ask again. */
  #hasHeldLongEnough(place: PlacedKey, bytes: Uint8Array): boolean {
    const { tombstones } = this.#deps;
    const record = decodeLinearizableRecord(bytes);
    return (
      expires(record) &&
      remainingMicros(record, this.#deps.clusterTime.nowMicros(), tombstones.ageMs(place, bytes)) <= 0
    );
  }

  #replicasOf({ bucket, partition }: PlacedKey): readonly NodeId[] {
    const { layout } = this.#deps;
    const ownerClass = stableClassOf(bucket);
    const isLed = bucket.conflictPolicy === 'linearizable';
    return (isLed ? layout.leadersFor(ownerClass) : layout.placementFor(ownerClass)).replicas(partition);
  }

  /** Returns true if a quorum knows of no further write. The touch of a CRDT reaches a quorum in every region, so the local one will do. */
  async #isUpToDate({ bucket, recordKey }: PlacedKey, clock: VectorClock): Promise<boolean> {
    const { coordinator, layout } = this.#deps;
    const { region } = layout;
    const strength: Strength =
      region === undefined
        ? { kind: 'level', level: 'quorum' }
        : { kind: 'level', level: 'local-quorum', region };
    try {
      const read = { bucket, recordKey, strength, fallback: [], minContext: undefined };
      const { record } = await coordinator.read({ ...read, deadlineMs: this.#deadlineMs });
      return descends(clock, record?.clock ?? emptyClock);
    } catch (error) {
      if (error instanceof OperationError) return false;
      throw error;
    }
  }

  get #deadlineMs(): number {
    return this.#deps.env.clock.monotonicMs() + readMsMax;
  }
}
