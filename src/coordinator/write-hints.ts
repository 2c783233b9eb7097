/** The hints of one write. Each replica that misses the write gets one, either on a fallback node or on this node. */

import type { NodeId } from '../core/identity.ts';
import type { FallbackNode } from './core/write-core.ts';
import type { WriteOperation } from './operation.ts';
import type { WriteParts } from './write-parts.ts';
import type { SentVersion } from './write-plan.ts';

export class WriteHints {
  readonly #deps: Pick<WriteParts, 'clientOf' | 'hints'>;
  readonly #operation: WriteOperation;
  readonly #bytes: Uint8Array;
  /** The replicas whose hint has been sent to a fallback node. */
  readonly #fallbackTargets = new Set<NodeId>();
  /** The replicas for which this node has stored a hint. */
  readonly #left = new Set<NodeId>();

  constructor(
    dependencies: Pick<WriteParts, 'clientOf' | 'hints'>,
    operation: WriteOperation,
    bytes: Uint8Array,
  ) {
    this.#deps = dependencies;
    this.#operation = operation;
    this.#bytes = bytes;
  }

  /** Calls `responded` once `core` has the fallback node's response. */
  sendToFallback(
    { core, timeoutMs }: SentVersion,
    { fallback, target }: FallbackNode,
    responded: () => void,
  ): void {
    const { clientOf, hints } = this.#deps;
    this.#fallbackTargets.add(target);
    const { recordKey } = this.#operation;
    clientOf(fallback).keepHint(
      target,
      recordKey,
      this.#bytes,
      hints.markOf(target),
      timeoutMs,
      (response) => {
        if (response.kind === 'stored') core.fallbackStored(fallback);
        else {
          core.fallbackFailed(fallback, response.kind === 'full' ? 'overloaded' : response.reason);
          this.#fallbackTargets.delete(target);
        }
        responded();
        // If the fallback node failed, store the hint locally. This is harmless even if the replica did receive the write.
        if (response.kind !== 'stored') this.missed(target);
      },
    );
  }

  /** Stores a hint for a replica that may have missed the write, unless this node or a fallback node already has that hint. */
  missed(replica: NodeId): void {
    if (this.#fallbackTargets.has(replica) || this.#left.has(replica)) return;
    this.#left.add(replica);
    const { recordKey, bucket, durability } = this.#operation;
    this.#deps.hints.missed(replica, { recordKey, bucket }, this.#bytes, durability !== 'buffered');
  }
}
