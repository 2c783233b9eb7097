/**
 * Checks that an abandoned attempt at a write never takes effect after its resend. It makes no assumption about clocks.
 *
 * - In a last-write-wins bucket, the attempt's version has a lower timestamp than the resend's version.
 * - In a bucket with siblings, the attempt's version doesn't supersede the resend's version.
 * - In a linearizable bucket, no read returns the attempt's value after the resend was acknowledged.
 *
 * Not checked: whether the attempt leaves a sibling, and writes by other clients that never saw the resend.
 */

import { clockCovers, type Violation, type WitnessedVersion } from './history.ts';

/** Every attempt has its own request ID, which is also its value, so only the start deadline can protect the resend. */
export interface Resend {
  readonly id: string;
  readonly abandonedId: string;
  /** Infinity if the resend was never acknowledged. */
  readonly acknowledgedMs: number;
}

export interface ResendHistory {
  readonly bucket: string;
  readonly key: string;
  readonly resends: Resend[];
  /** Empty unless the key is linearizable. */
  readonly reads: { readonly invokedMs: number; readonly value: string }[];
}

type StoredVersion = Pick<WitnessedVersion, 'requestId' | 'dot' | 'clock' | 'writtenAtMicros' | 'atMs'>;

export function noLateWrite(
  { bucket, key, resends, reads }: ResendHistory,
  versions: readonly StoredVersion[],
): readonly Violation[] {
  const versionsOf = Map.groupBy(versions, ({ requestId }) => requestId);
  return resends.flatMap(({ id, abandonedId, acknowledgedMs }) => {
    const resent = versionsOf.get(id) ?? [];
    const winner = versionsOf
      .get(abandonedId)
      ?.find((late) =>
        resent.some(
          ({ dot, writtenAtMicros }) =>
            late.writtenAtMicros >= writtenAtMicros || clockCovers(late.clock, dot),
        ),
      );
    const read = reads.find(({ invokedMs, value }) => invokedMs > acknowledgedMs && value === abandonedId);
    const atMs = winner?.atMs ?? read?.invokedMs;
    if (atMs === undefined) return [];
    const message = `the abandoned attempt ${abandonedId} took effect after its resend ${id}`;
    return { checker: 'no-late-write', message, bucket, key, attempts: [], atMs };
  });
}
