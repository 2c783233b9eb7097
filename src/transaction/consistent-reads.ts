/**
 * Reads several keys at a single instant, without writing anything. If two consecutive passes return the same revisions, all keys had
 * those revisions between the passes (Afek et al., 1993). If the keys keep changing, their leaders are asked to delay writers.
 *
 * A joint read (linearizable/core/joint-read.ts) takes only one round trip, so it is tried first.
 */

import type { Attempt } from '../core/linearizable/linearizable-record.ts';
import { sleep } from '../env/async.ts';
import type { Env } from '../env/env.ts';
import { abandonedMs } from '../linearizable/core/intent.ts';
import type { JointReads, JointResult } from '../linearizable/joint-reads.ts';
import type { KeySteps, StepScope } from './key-steps.ts';

export interface ConsistentRead<State> extends StepScope {
  /** No key appears twice. */
  readonly recordKeys: readonly Uint8Array[];
  /** Reads all keys, in the order of `recordKeys`. It must reject after the deadline. */
  readonly pass: () => Promise<readonly State[]>;
  /** If set, the instant of the read comes after this promise resolves. The first pass doesn't wait for it. */
  readonly after?: Promise<unknown> | undefined;
  /** If set, a joint read is tried first, and this function converts its result. It must not be combined with `after`. */
  readonly ofJointRead?: (result: JointResult) => readonly State[];
}

export interface ConsistentReadDependencies {
  readonly env: Pick<Env, 'clock' | 'timers'>;
  readonly steps: Pick<KeySteps, 'hold'>;
  readonly jointReads: Pick<JointReads, 'read'>;
}

export interface Revised {
  readonly revision?: number | undefined;
}

/** Limits the memory that the values of one pass use. */
export const concurrentReadsMax = 32;
const passesBeforeHolds = 3;
/** A hold lasts at least `abandonedMs`, which can be less than two passes take. A new leader also lacks the old leader's holds. */
const renewalMs = abandonedMs / 2;

/** `release` is called at the end if any keys were held. Rejects with OperationError. */
export async function readConsistently<State extends Revised>(
  { env, steps, jointReads }: ConsistentReadDependencies,
  read: ConsistentRead<State>,
  attempt: Attempt,
  release: () => void,
): Promise<readonly State[]> {
  const startedMs = env.clock.monotonicMs();
  if (read.ofJointRead !== undefined) {
    const result = await jointReads.read(read);
    if (result !== undefined) return read.ofJointRead(result);
  }
  let before: readonly State[] = [];
  let isHolding = false;
  let renewalError: unknown;
  const hold = (recordKey: Uint8Array): Promise<void> => steps.hold(read, recordKey, attempt);
  const renew = async (recordKey: Uint8Array, first: Promise<void>): Promise<void> => {
    await Promise.all([first, sleep(env.timers, renewalMs)]);
    while (isHolding) await Promise.all([hold(recordKey), sleep(env.timers, renewalMs)]);
  };
  try {
    for (let passes = 0; ; passes++) {
      if (renewalError !== undefined) throw renewalError;
      // Slow passes would use up the deadline, so such a read asks for holds after its first mismatch.
      const isSlow = passes >= 2 && env.clock.monotonicMs() - startedMs > abandonedMs;
      if (!isHolding && (passes === passesBeforeHolds || isSlow)) {
        isHolding = true;
        const holds = read.recordKeys.map((recordKey) => {
          const first = hold(recordKey);
          renew(recordKey, first).catch((error) => {
            renewalError = error;
          });
          return first;
        });
        await Promise.all(holds);
      }
      const after = passes === 0 ? read.after : undefined;
      const [found] = await Promise.all([read.pass(), after]);
      const isAtomic = after === undefined && found.length <= 1;
      if (isAtomic || found.every(({ revision }, at) => revision === before[at]?.revision)) return found;
      before = found;
    }
  } finally {
    if (isHolding) release();
    isHolding = false;
  }
}
