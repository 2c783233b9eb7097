/**
 * While nothing fails, a write's record crosses into each other region once. So no record may cross twice, and no more records may
 * cross than there were writes. The runs that this checker applies to have no retries, which would send a record again. A
 * last-write-wins write that a replica has reported as outranked may replicate a second time (ADR 4).
 *
 * Not counted: repairs, and a request that a region without copies forwards.
 */

import { violationOf } from './attempt-text.ts';
import { withExemptions } from './exemptions.ts';
import type { KeyHistory, Violation } from './history.ts';

export interface SentRecord {
  readonly bucket: string;
  readonly key: string;
  /** In hexadecimal. */
  readonly record: string;
}

/** A record that a node sent to another region to replicate a write. */
export interface WanCopy extends SentRecord {
  readonly toRegion: string;
  readonly atMs: number;
}

const name = 'one-wan-copy';

export function oneWanCopy(
  key: KeyHistory,
  copies: readonly WanCopy[],
  outranked: readonly SentRecord[] = [],
): readonly Violation[] {
  const isOwn = (sent: SentRecord): boolean => sent.bucket === key.bucket && sent.key === key.key;
  const own = copies.filter(isOwn);
  const secondRounds = new Set(outranked.filter(isOwn).map(({ record }) => record)).size;
  return withExemptions(['second-stamp'], (allowed) =>
    extraCopies(key, own, allowed.has('second-stamp') ? secondRounds : 0),
  );
}

function extraCopies(key: KeyHistory, own: readonly WanCopy[], secondRounds: number): readonly Violation[] {
  const writes = key.attempts.filter(
    ({ kind, outcome }) => kind === 'write' && outcome.kind !== 'not-applied',
  );
  return [...Map.groupBy(own, ({ toRegion }) => toRegion)].flatMap(([region, sent]) => {
    const again = sent.filter(({ record }, at) => sent.findIndex((copy) => copy.record === record) < at)[
      secondRounds
    ];
    if (again !== undefined)
      return [violationOf(name, key, [], again.atMs, `the same record was sent to ${region} twice`)];
    if (sent.length <= writes.length + secondRounds) return [];
    const message = `${sent.length} records were sent to ${region} for ${writes.length} writes`;
    return [violationOf(name, key, [], (sent.at(-1) as WanCopy).atMs, message)];
  });
}
