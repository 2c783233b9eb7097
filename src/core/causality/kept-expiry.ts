/**
 * Decides the expiry of a put that keeps it. Such a put joins the lifetime of the value whose expiry it takes, so a touch of that value
 * applies to the new one too, whichever of the two a replica receives first (ADR 37).
 */

import { emptyClock } from './clocks.ts';
import {
  type CausalContext,
  clockReaches,
  contextCovers,
  expiryOf,
  expirySetAt,
  isLive,
  type Version,
  type VersionedRecord,
} from './record.ts';
import type { WriteIntent, WriteRules } from './write-intent.ts';

/** `version` has the expiry that applies if there is none to keep. Returns that same object if the write keeps nothing. */
export function withKeptExpiry(
  version: Version,
  intent: WriteIntent,
  local: VersionedRecord | undefined,
  seen: CausalContext,
  rules: WriteRules,
): Version | 'conflict' | 'time-in-doubt' {
  const { expiry, inheritsExpiry = false } = intent;
  if (!inheritsExpiry && expiry.kind !== 'keep' && !(expiry.kind === 'at' && expiry.mayBeKept))
    return version;
  const kept = lastToExpire(valuesToKeep(intent, local, seen, rules.nowMicros));
  if (kept !== undefined) return inLifetimeOf(kept, version, rules);
  if (expiry.kind !== 'keep') return version;
  if (!inheritsExpiry) {
    // The writer may have read the value before it ended, so the new one must not become permanent.
    const held = local?.versions ?? [];
    const expired = lastToExpire(held.filter((one) => (one.expiresAt ?? 0) > expirySetAt(one)));
    if (expired !== undefined)
      return { ...version, expiresAt: rules.nowMicros + (expiryOf(expired) - expirySetAt(expired)) };
    if (version.expiresAt === undefined && held.some(({ expiresAt }) => expiresAt !== undefined))
      return 'conflict';
    if (intent.causality.kind === 'context' && hasChangedSince(intent.causality.context, local))
      return 'conflict';
  }
  return rules.isTimeInDoubt === true && version.expiresAt !== undefined ? 'time-in-doubt' : version;
}

/** Uses the context as the client sent it, which may also name a value whose tombstone has been collected. */
function hasChangedSince(read: CausalContext, local: VersionedRecord | undefined): boolean {
  if (read.clock.length + read.dots.length === 0) return false;
  if (local === undefined || !clockReaches(local.clock, read)) return true;
  return local.versions.some(({ dot }) => !contextCovers(read, dot));
}

function valuesToKeep(
  { expiry, inheritsExpiry }: WriteIntent,
  local: VersionedRecord | undefined,
  seen: CausalContext,
  nowMicros: number,
): readonly Version[] {
  const held = local?.versions ?? [];
  const live = held.filter((version) => isLive(version, nowMicros));
  const wasRead = ({ dot }: Version): boolean => contextCovers(seen, dot);
  const isTouchedSince = (version: Version): boolean =>
    version.touch !== undefined && wasRead(version) && !contextCovers(seen, version.touch.dot);
  // A replica that lacks what the client has read may hold an older value, whose expiry is obsolete.
  if (inheritsExpiry === true && clockReaches(local?.clock ?? emptyClock, seen))
    return [...live, ...held.filter(isTouchedSince)];
  if (expiry.kind === 'keep') return live.some(wasRead) ? live.filter(wasRead) : live;
  if (expiry.kind === 'never' || expiry.mayBeKept !== true) return [];
  return live.filter((version) => isTouchedSince(version) && expiryOf(version) > expiry.micros);
}

function lastToExpire(versions: readonly Version[]): Version | undefined {
  let last = versions[0];
  for (const version of versions) if (expiryOf(version) > expiryOf(last as Version)) last = version;
  return last;
}

function inLifetimeOf(kept: Version, version: Version, { isUpgraded }: WriteRules): Version {
  const { expiresAt, touch, keptSince = kept.writtenAt } = kept;
  if (isUpgraded !== true && kept.keptSince === undefined) return { ...version, expiresAt };
  return { ...version, expiresAt, keptSince, touch, expirySum: (touch ? kept : version).expirySum };
}
