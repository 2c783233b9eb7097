/**
 * Writes at level ANY, or with sloppy hand-off, while no home replica is up. This node makes the version itself, under an epoch
 * of its own, and keeps it as a durable hint for every home. The hints are merged into the homes when they are back (Dynamo,
 * section 4.6).
 *
 * The actor of the dot is this node's data store, which is not a replica of the key. Its hints are all that it remembers of its
 * own dots, and each of them may be gone (delivered, or there was no room). So it continues an epoch only while every target has
 * the same latest hint and all of it was made here. Otherwise it opens a new epoch. The price is a longer clock.
 */

import { equalBytes } from '../../core/bytes.ts';
import type { HybridClock, OwnReplica } from '../../core/causality/clocks.ts';
import { type ClientIntent, decide } from '../../core/causality/coordinated-update.ts';
import { exceedsBounds } from '../../core/causality/coordinated-write.ts';
import { mergeRecords, type VersionedRecord } from '../../core/causality/record.ts';
import { decodeRecord, encodedLength, encodeRecord } from '../../core/causality/record-codec.ts';
import type { HintedWrite } from '../../core/coordinator/write-outcome.ts';
import type { NodeId } from '../../core/identity.ts';
import type { Bucket } from '../../core/layout/bucket.ts';
import { type HintOutcome, isLeaving } from '../../core/repair/hint.ts';
import { crc32 } from '../../env/crc32.ts';
import type { Env } from '../../env/env.ts';
import type { ClusterLayout } from '../../layout/cluster-layout.ts';
import { EngineError } from '../../storage/engine.ts';
import type { HintStore } from '../../storage/stores/hint-store.ts';
import type { HintTargets } from './hint-keeper.ts';

export interface HintedWriterDependencies {
  readonly hints: HintStore;
  readonly identity: OwnReplica & { readonly epochsLeft: number; ensureEpochs(): Promise<void> };
  readonly clock: HybridClock;
  readonly env: Pick<Env, 'clock'>;
  readonly layout: Pick<ClusterLayout, 'self' | 'map'>;
  readonly peers: Pick<HintTargets, 'storedMarkOf'>;
}

export interface HintedWriterOptions {
  /** The largest record in bytes, as on a replica. A hint that cannot be sent to any peer would block those after it. */
  readonly recordBytesMax: number;
  /** As at a replica. */
  readonly membersMax: number;
}

interface WrittenKey {
  readonly recordKey: Uint8Array;
  readonly bucket: Bucket;
}

export class HintedWriter {
  readonly #deps: HintedWriterDependencies;
  readonly #options: HintedWriterOptions;
  /** Writes are made one at a time, because this path is used only while every home of a key is down. */
  #last: Promise<unknown> = Promise.resolve();

  constructor(dependencies: HintedWriterDependencies, options: HintedWriterOptions) {
    this.#deps = dependencies;
    this.#options = options;
  }

  /**
   * Resolves when the hint is on stable storage for every target that has room for it. `mayBegin` is asked when it is this
   * write's turn. It returns false if nobody waits for the write any more.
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
    const { identity, clock, env, layout } = this.#deps;
    let begun = false;
    try {
      while (identity.epochsLeft === 0) await identity.ensureEpochs();
      const { record: local, complete, unsent } = this.#known(key, targets);
      if (isLeaving(layout.map, layout.self.id) || !mayBegin()) return { kind: 'abandoned' };
      const decision = decide(local, intent, {
        bucket: key.bucket,
        own: {
          replica: identity.replica,
          epochFloor: complete ? identity.epochFloor : Number.POSITIVE_INFINITY,
          nextEpoch: () => identity.nextEpoch(),
        },
        nowMicros: env.clock.wallMicros(),
        tick: (after) => clock.tick(after),
        // No home is there to say which writes the closed epochs of the context stand for. A version that does not name them
        // would not replace them.
        needsClosed: true,
        membersMax: this.#options.membersMax,
      });
      if (decision.kind === 'refused') return { kind: 'refused', why: decision.why, record: local };
      const bytes = encodeRecord(decision.record, crc32);
      const before = local === undefined ? 0 : encodedLength(local);
      const why = exceedsBounds(decision.record, bytes.length, before, this.#options.recordBytesMax);
      if (decision.kind === 'write' && why !== undefined) return { kind: 'refused', why, record: local };
      // After this, a failure leaves open what was stored.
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
   * What this node's hints for the key know together. `complete`: every target has a hint, they are all the same, and this node
   * made all of it. Hints that another node asked for may lack writes that this node made.
   */
  #known(
    key: WrittenKey,
    targets: readonly NodeId[],
  ): {
    readonly record: VersionedRecord | undefined;
    readonly complete: boolean;
    /** No part of the record has been sent to anybody. */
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
