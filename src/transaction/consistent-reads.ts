/**
 * Reads several keys at a single instant, without writing anything. If two consecutive passes return the same revisions, all keys had
 * those revisions between the passes (Afek et al., 1993). If the keys keep changing, their leaders are asked to delay writers.
 */

import type { Attempt } from '../linearizable/core/linearizable-record.ts';
import type { KeySteps, StepScope } from './key-steps.ts';

export interface ConsistentRead<State> extends StepScope {
  /** No key appears twice. */
  readonly recordKeys: readonly Uint8Array[];
  /** Reads all keys, in the order of `recordKeys`. It must reject after the deadline. */
  readonly pass: () => Promise<readonly State[]>;
  /** If set, the instant of the read comes after this promise resolves. The first pass doesn't wait for it. */
  readonly after?: Promise<unknown> | undefined;
}

export interface Revised {
  readonly revision?: number | undefined;
}

/** Limits the memory that the values of one pass use. */
export const concurrentReadsMax = 32;
const passesBeforeHolds = 3;

/** `release` is called at the end if any keys were held. Rejects with OperationError. */
export async function readConsistently<State extends Revised>(
  steps: Pick<KeySteps, 'hold'>,
  read: ConsistentRead<State>,
  attempt: Attempt,
  release: () => void,
): Promise<readonly State[]> {
  let before: readonly State[] = [];
  let isHolding = false;
  try {
    for (let passes = 0; ; passes++) {
      // Renew the holds before each pair of passes, because they expire and a new leader doesn't have them.
      if (passes >= passesBeforeHolds && (passes - passesBeforeHolds) % 2 === 0) {
        isHolding = true;
        await Promise.all(read.recordKeys.map((recordKey) => steps.hold(read, recordKey, attempt)));
      }
      const after = passes === 0 ? read.after : undefined;
      const [found] = await Promise.all([read.pass(), after]);
      const isAtomic = after === undefined && found.length <= 1;
      if (isAtomic || found.every(({ revision }, at) => revision === before[at]?.revision)) return found;
      before = found;
    }
  } finally {
    if (isHolding) release();
  }
}
