/**
 * Keeps a durable hint for every home that a write did not reach, and for homes for which this node stands in (Dynamo, section
 * 4.6). Nobody waits for the first kind, so the hints on their way to the disk are limited. Beyond the limit a hint is dropped
 * and counted, and anti-entropy repairs the home.
 */

import type { NodeId } from '../../core/identity.ts';
import type { Bucket } from '../../core/layout/bucket.ts';
import type { HintOutcome } from '../../core/repair/hint.ts';
import { EngineError } from '../../storage/engine.ts';
import type { HintStore } from '../../storage/stores/hint-store.ts';

/** Why a hint is dropped. Anti-entropy then has to repair its target. */
export type DroppedHint =
  /** The limit for the bytes of hints is reached. */
  | 'full'
  /** Too many hints are already waiting for the disk. */
  | 'too-many-waiting'
  /** The hint has waited longer than hints may. */
  | 'too-old'
  /** The target has collected deletions that may be newer. */
  | 'outdated'
  /** The bucket no longer exists. */
  | 'no-bucket';

/** A key and the bucket it is in. */
export interface HintedKey {
  readonly recordKey: Uint8Array;
  readonly bucket: Pick<Bucket, 'conflictPolicy'>;
}

export interface HintKeeperDependencies {
  readonly hints: HintStore;
  /** The newest known mark of a node's store. 0: none is known. */
  readonly markOf: (node: NodeId) => number;
  /** Whether this node is leaving the cluster. It would take its hints along. */
  readonly isLeaving: () => boolean;
  readonly onDropped: (target: NodeId, why: DroppedHint) => void;
  /** Called with errors that only a bug can cause. If the disk fails, the store tells its own listeners. */
  readonly onUnexpected: (error: unknown) => void;
}

export interface HintKeeperOptions {
  /** The maximum bytes of hints that nobody waits for and that are on their way to the disk. */
  readonly bytesWaitingMax: number;
}

export class HintKeeper {
  readonly #deps: HintKeeperDependencies;
  readonly #options: HintKeeperOptions;
  #bytesWaiting = 0;

  constructor(dependencies: HintKeeperDependencies, options: HintKeeperOptions) {
    this.#deps = dependencies;
    this.#options = options;
  }

  /**
   * Keeps in the background what a home missed. `sync`: on stable storage. Otherwise the hint survives only the end of the
   * process.
   */
  missed(target: NodeId, { recordKey, bucket }: HintedKey, record: Uint8Array, sync: boolean): void {
    const { hints, markOf, onDropped, onUnexpected } = this.#deps;
    if (this.#bytesWaiting > 0 && this.#bytesWaiting + record.length > this.#options.bytesWaitingMax) {
      onDropped(target, 'too-many-waiting');
      return;
    }
    this.#bytesWaiting += record.length;
    const receiverMark = markOf(target);
    const policy = bucket.conflictPolicy;
    hints
      .keep(target, recordKey, record, {
        policy,
        receiverMark,
        counted: false,
        madeHere: false,
        unsent: false,
        sync,
      })
      .then(
        ({ kind }) => {
          if (kind === 'full') onDropped(target, 'full');
        },
        (error: unknown) => {
          if (!(error instanceof EngineError)) onUnexpected(error);
        },
      )
      .finally(() => {
        this.#bytesWaiting -= record.length;
      });
  }

  /**
   * Keeps a record for a home that another node could not reach. A node that is leaving has no room. Rejects with EngineError.
   */
  fallbackNode(
    target: NodeId,
    { recordKey, bucket }: HintedKey,
    record: Uint8Array,
    targetMark: number,
  ): Promise<HintOutcome> {
    const { hints, isLeaving } = this.#deps;
    if (isLeaving()) return Promise.resolve({ kind: 'full' });
    return hints.keep(target, recordKey, record, {
      policy: bucket.conflictPolicy,
      receiverMark: targetMark,
      counted: true,
      madeHere: false,
      unsent: false,
      sync: true,
    });
  }
}
