/**
 * Executes writes at ANY or with sloppy handoff when none of the key's replicas is up. This node assigns the dot under its own
 * epoch, and stores the version as a durable hint for every replica (Dynamo, section 4.6).
 *
 * This node isn't a replica of the key, so its hints are its only record of the dots that it has issued. Any
 * of those hints may be missing, because it was delivered or didn't fit. The node therefore reuses an epoch
 * only under two conditions: every target must have the same hint, and that hint must contain only this
 * node's writes. Otherwise it opens a new epoch, at the cost of a longer vector clock.
 */

import type { NodeContext } from '../../context/node-context.ts';
import { equalBytes } from '../../core/bytes.ts';
import type { HybridClock } from '../../core/causality/clocks.ts';
import { exceedsBounds } from '../../core/causality/coordinated-write.ts';
import { mergeRecords, type VersionedRecord } from '../../core/causality/record.ts';
import { decodeRecord, encodedLength, encodeRecord } from '../../core/causality/record-codec.ts';
import { decide } from '../../core/causality/write-decision.ts';
import type { ClientIntent } from '../../core/causality/write-intent.ts';
import type { NodeId } from '../../core/identity.ts';
import type { Bucket } from '../../core/layout/bucket.ts';
import { crc32 } from '../../env/crc32.ts';
import type { Peers } from '../../membership/peers.ts';
import type { HintedWrite } from '../../replica/core/write-outcome.ts';
import type { Identity, ReplicaOptions } from '../../replica/replica.ts';
import { EngineError } from '../../storage/engine.ts';
import type { HintOutcome, HintStore } from '../../storage/stores/hint-store.ts';
import { isLeaving, isResident } from '../core/hint.ts';

export interface HintedWriterDependencies extends Pick<NodeContext, 'env' | 'clusterTime' | 'layout'> {
  readonly hints: HintStore;
  readonly identity: Omit<Identity, 'markBufferedDots'>;
  readonly clock: HybridClock;
  readonly peers: Peers;
}

interface WrittenKey {
  readonly recordKey: Uint8Array;
  readonly bucket: Bucket;
}

export class HintedWriter {
  readonly #deps: HintedWriterDependencies;
  readonly #options: ReplicaOptions;
  /** Serializes writes. That's acceptable because this path runs only while all replicas of a key are down. */
  #last: Promise<unknown> = Promise.resolve();

  constructor(dependencies: HintedWriterDependencies, options: ReplicaOptions) {
    this.#deps = dependencies;
    this.#options = options;
  }

  /**
   * Resolves once the hint is durable for every target that has room. `mayBegin` is called when the write reaches the front of the
   * queue, and returns false if the client has stopped waiting.
   */
  write(
    key: WrittenKey,
    targets: readonly NodeId[],
    intent: ClientIntent,
    mayBegin: () => boolean,
  ): Promise<HintedWrite> {
    const done = this.#last.then(() => this.#write(key, targets, intent, mayBegin));
    this.#last = done.catch(() => undefined);
    return done;
  }

  async #write(
    key: WrittenKey,
    targets: readonly NodeId[],
    intent: ClientIntent,
    mayBegin: () => boolean,
  ): Promise<HintedWrite> {
    const { identity, clock, layout } = this.#deps;
    let begun = false;
    try {
      while (identity.epochsLeft === 0) await identity.ensureEpochs();
      const { record: local, complete, unsent } = this.#known(key, targets);
      // The cluster map may have changed while the write was queued.
      if (isLeaving(layout.map, layout.self.id) || !isResident(layout, key.recordKey) || !mayBegin())
        return { kind: 'abandoned' };
      const decision = decide(local, intent, {
        bucket: key.bucket,
        own: {
          replica: identity.replica,
          epochFloor: complete ? identity.epochFloor : Number.POSITIVE_INFINITY,
          nextEpoch: () => identity.nextEpoch(),
        },
        nowMicros: this.#deps.clusterTime.nowMicros(),
        tick: (after) => clock.tick(after),
        isUpgraded: identity.isUpgraded,
        peers: 'unreachable',
        ...this.#options,
      });
      if (decision.kind === 'rejected') return { kind: 'rejected', why: decision.why, record: local };
      const bytes = encodeRecord(decision.record, crc32);
      const before = local === undefined ? 0 : encodedLength(local);
      const why = exceedsBounds(decision.record, bytes.length, before, this.#options.recordBytesMax);
      if (decision.kind === 'write' && why !== undefined) return { kind: 'rejected', why, record: local };
      // From here on, a failure leaves the write's outcome unknown.
      begun = true;
      const outcomes = await Promise.all(targets.map((target) => this.#keep(target, key, bytes, unsent)));
      const hinted = outcomes.filter((outcome) => outcome.kind === 'stored').length;
      if (hinted === 0) return { kind: 'full' };
      const { dot, context, record } = decision;
      const replayed = decision.kind === 'replayed';
      return { kind: 'written', dot, context, record, bytes, replayed, hinted };
    } catch (error) {
      if (error instanceof EngineError) return { kind: 'storage-failed', begun, error };
      throw error;
    }
  }

  #keep(
    target: NodeId,
    { recordKey, bucket }: WrittenKey,
    bytes: Uint8Array,
    unsent: boolean,
  ): Promise<HintOutcome> {
    return this.#deps.hints.keep(target, recordKey, bytes, {
      policy: bucket.conflictPolicy,
      receiverMark: this.#deps.peers.storedMarkOf(target),
      counted: true,
      madeHere: true,
      unsent,
      sync: true,
    });
  }

  /**
   * Merges this node's hints for the key. `complete` is true if every target has the same hint and this node coordinated all the
   * writes in it. The second condition is needed because a hint stored for another coordinator may lack this node's own writes.
   */
  #known(
    key: WrittenKey,
    targets: readonly NodeId[],
  ): {
    readonly record: VersionedRecord | undefined;
    readonly complete: boolean;
    /** True if no part of the record has been sent to another node. */
    readonly unsent: boolean;
  } {
    const hints = targets.map((target) => this.#deps.hints.get(target, key.recordKey));
    const first = hints[0];
    const complete =
      first !== undefined &&
      hints.every((hint) => hint?.madeHere === true && equalBytes(hint.record, first.record));
    let record: VersionedRecord | undefined;
    for (const hint of complete ? [first] : hints) {
      if (hint === undefined) continue;
      const known = decodeRecord(hint.record, crc32);
      record = record === undefined ? known : mergeRecords(record, known, key.bucket.conflictPolicy);
    }
    return { record, complete, unsent: hints.every((hint) => hint === undefined || hint.unsent) };
  }
}
